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

    private let access: AccessController
    let store: SecuredStore
    let sources: ConsoleSources
    /// nil if the console is off.
    private let enabled: (settings: ConsoleSettings, fhir: FHIRReader)?

    /// - Parameter settings: nil turns the console off.
    package init(_ settings: ConsoleSettings?, access: AccessController, sources: ConsoleSources) {
        self.access = access
        store = SecuredStore(access)
        self.sources = sources
        enabled = settings.map { ($0, FHIRReader(settings: $0.fhir, mount: Self.api)) }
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
        guard let (settings, fhir) = enabled else {
            return .failure(404, "the console is turned off on this member (--disable-console)")
        }
        guard request.method == "GET" || request.method == "HEAD" else {
            return .failure(405, "the console is read-only").adding("allow", "GET, HEAD")
        }
        let (origins, sender) = (settings.fhir.origins, OriginPolicy.Request(request))
        if let objection = origins.objection(to: sender) {
            return .failure(objection.httpStatus, objection.message)
        }
        // Relative, so that it also works below a proxy's prefix.
        if request.path == "/console" {
            return HTTP1Response(status: 308, headers: [("location", "console/")])
        }
        guard request.path.hasPrefix(Self.api) else {
            return Asset.named(String(request.path.dropFirst(Self.mount.count)))?.response
                ?? .failure(404, "the console has no such file")
        }
        func refusal() -> HTTP1Response? {
            origins.consoleObjection(to: sender).map { .failure($0.httpStatus, $0.message) }
        }
        if let refusal = refusal() { return refusal }
        let response: HTTP1Response = await data(for: request, settings, fhir)
        // Authentication may have been disabled before the credentials were examined.
        return refusal() ?? response
    }

    private func data(for request: HTTP1Request, _ settings: ConsoleSettings, _ fhir: FHIRReader)
        async -> HTTP1Response
    {
        switch request.path.dropFirst(Self.api.count) {
        case "cluster":
            return await admitted(request, like: MethodPath.Zones.get, "cluster", cluster)
        case "findings":
            return await admitted(request, like: MethodPath.Members.get, "findings", findings)
        case "backups":
            return await admitted(request, like: MethodPath.Backup.status, "backups", backupStatus)
        case "traffic":
            return await admitted(request, like: MethodPath.Maintenance.status, "traffic", traffic)
        case "keyspaces":
            return await admitted(request, like: MethodPath.Keyspaces.list, "keyspaces", keyspaces)
        case "capacity":
            return await admitted(request, like: MethodPath.Capacity.get, "capacity", capacity)
        case let path where path.hasPrefix("shards/"):
            return await admitted(request, like: MethodPath.Keyspaces.shards, "shards") {
                try await shards(of: String(path.dropFirst("shards/".count)), $0)
            }
        case let path where path.hasPrefix("fhir") && path.contains("/"):
            let name = String(path.prefix { $0 != "/" })
            guard let keyspace = KeyspaceID(name: name), keyspace.isFHIR else {
                return .failure(404, "a FHIR base is named fhir or fhir-NAME")
            }
            guard let bases = sources.bases() else {
                return .failure(503, "this member is starting or stopping")
            }
            let target =
                String(path.dropFirst(name.count + 1)) + (request.query.map { "?\($0)" } ?? "")
            return HTTP1Response(
                await fhir.get(
                    target, in: name, among: bases,
                    gatekeeper: AccessGatekeeper(
                        access: access, verifier: settings.verifier, keyspace: keyspace),
                    authorization: request.header("authorization"), peer: request.peer))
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
        } catch let error as EtcdError {
            return HTTP1Response(error)
        } catch {
            return .failure(500, "\(error)")
        }
    }
}
