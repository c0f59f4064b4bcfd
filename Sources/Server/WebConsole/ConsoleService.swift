import AccessControl
import AccessModel
import AdminAPI
import FHIRAPI
import FHIRServer
import JSON
import NIOCore
import RPC
import RecordModel
import Routing
import StoreAPI
import WireProtocol

/// The read-only web console at `/console/` (docs/operations/console.md): public assets, and data under `api/`.
package struct ConsoleService: Sendable {
    private static let mount = "/console/"
    private static let api = mount + "api/"
    private static let fhirMount = api + "fhir"

    private let access: AccessController
    let store: SecuredStore
    let backups: BackupScheduler
    /// nil if the console is off.
    private let enabled: (origins: OriginPolicy, fhir: FHIRReader)?

    /// - Parameters:
    ///   - settings: nil turns the console off.
    ///   - direct: the store without access control, for FHIR's `metadata`.
    package init(
        _ settings: ConsoleSettings?, access: AccessController, direct: any Store,
        backups: BackupScheduler
    ) {
        let store = SecuredStore(access)
        self.access = access
        self.store = store
        self.backups = backups
        enabled = settings.map { settings in
            let reader = FHIRReader(
                records: StoreRecordService(store: store, publicStore: direct),
                settings: settings.fhir,
                gatekeeper: AccessGatekeeper(access: access, verifier: settings.verifier),
                base: Self.fhirMount)
            return (settings.fhir.origins, reader)
        }
    }

    /// - Parameter next: serves the other paths.
    package func handler(before next: @escaping HTTP1Handler) -> HTTP1Handler {
        { request, respond in
            guard request.path == "/console" || request.path.hasPrefix(Self.mount) else {
                return next(request, respond)
            }
            let task = Task { respond(await response(to: request).hardened) }
            request.disconnection.onDisconnect { task.cancel() }
        }
    }

    private func response(to request: HTTP1Request) async -> HTTP1Response {
        guard let (origins, fhir) = enabled else {
            return .failure(404, "the console is turned off on this member (--disable-console)")
        }
        guard request.method == "GET" || request.method == "HEAD" else {
            return .failure(405, "the console is read-only").adding("allow", "GET, HEAD")
        }
        // Relative, so that it also works below a proxy's prefix.
        if request.path == "/console" {
            return HTTP1Response(status: 308, headers: [("location", "console/")])
        }
        guard request.path.hasPrefix(Self.api) else {
            return Asset.named(String(request.path.dropFirst(Self.mount.count)))?.response
                ?? .failure(404, "the console has no such file")
        }
        if let objection = origins.consoleObjection(to: OriginPolicy.Request(request)) {
            return .failure(403, objection)
        }
        switch request.path.dropFirst(Self.api.count) {
        case "cluster":
            return await admitted(request, like: MethodPath.Zones.get, "cluster", cluster)
        case "metrics":
            return await admitted(request, like: MethodPath.Maintenance.status, "metrics", metrics)
        case "backups":
            return await admitted(request, like: MethodPath.Backup.status, "backups", backupStatus)
        case let path where path.hasPrefix("fhir/"):
            guard store.location(of: .fhir) == .here else {
                return .failure(
                    404,
                    "this storage member has no replica of keyspace fhir; open a voter's console")
            }
            let target =
                String(path.dropFirst("fhir/".count)) + (request.query.map { "?\($0)" } ?? "")
            return HTTP1Response(
                await fhir.get(
                    target, authorization: request.header("authorization"), peer: request.peer))
        default: return .failure(404, "the console has no such route")
        }
    }

    /// Runs `route` if the caller may call the gRPC method `method`.
    private func admitted(
        _ request: HTTP1Request, like method: String, _ name: String,
        _ route: (RequestContext) async throws -> HTTP1Response
    ) async -> HTTP1Response {
        // Not a client certificate, which a browser would present on behalf of any page.
        let credentials = request.header("authorization").map(Credentials.init(header:)) ?? .missing
        let anonymous = RequestContext(request.origin, keyspace: .system)
        do {
            let admission = try await access.admit(
                credentials, like: method, named: "Console/\(name)", anonymous)
            defer { admission?.responded(.ok) }
            let origin = HTTPRequestOrigin(
                peer: request.peer, requestID: anonymous.requestID, ticket: admission)
            return try await route(RequestContext(origin, keyspace: .system))
        } catch let denial as AccessDenial {
            return HTTP1Response(denial)
        } catch NodeError.denied(let denial) {
            return HTTP1Response(denial)
        } catch let error as NodeError {
            return .failure(503, EtcdError(error).message)
        } catch {
            return .failure(500, "\(error)")
        }
    }

    /// The lines of `/metrics` that the page uses.
    private func metrics(_ context: RequestContext) -> HTTP1Response {
        let names = [
            "spine_kv_operation_duration_seconds", "spine_fhir_request_duration_seconds",
            "spine_backup_alarm",
        ]
        let lines = store.metrics(context).split(separator: "\n").filter { line in
            names.contains { line.hasPrefix($0) }
        }
        return HTTP1Response(
            status: 200, contentType: "text/plain; charset=utf-8",
            lines.map { "\($0)\n" }.joined())
    }
}
