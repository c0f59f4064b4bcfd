import FHIRDatabase
import FHIRServer
import Foundation
import HTTPTypes
import JSON
import Logging
import NIOCore
import Synchronization

/// Sends requests and receives notifications, and compares all that they disclose with the model.
final class LifeObserver {
    struct Reply {
        var status = 200
        var headers = HTTPFields()
        var bytes: [UInt8]
        var audited: [FHIRAuditEvent] = []
        var markers: Set<LifeModel.Marker> = []

        var isSuccess: Bool { status / 100 == 2 }
        var text: String { String(decoding: bytes, as: UTF8.self) }
        var body: JSONValue { (try? JSONParser.parse(bytes)) ?? .null }
    }

    /// Accepts every notification and opens no connection.
    private final class Receiver: HookClient {
        let bodies = Mutex<[[UInt8]]>([])

        func send(_ request: HookRequest) -> HookResponse {
            bodies.withLock { $0.append(request.body) }
            return HookResponse(status: 200)
        }
    }

    var model = LifeModel()
    /// The step and the script's row, for reports.
    var place = ""
    let bases: TestBases
    private(set) var coverage: RouteCoverage
    private(set) var violations: [(kind: String, detail: String)] = []
    private let fhir: FHIRClient
    private let gatekeeper: TestGatekeeper
    private let receiver = Receiver()
    private var subscribers: [(worker: SubscriptionWorker, caller: LifeCaller, route: String)] = []

    init(_ fhir: FHIRClient, _ gatekeeper: TestGatekeeper, _ bases: TestBases) {
        (self.fhir, self.gatekeeper, self.bases) = (fhir, gatekeeper, bases)
        coverage = RouteCoverage(fhir.settings.facades)
    }

    func restorePoint() throws -> TestRestorePoint { try TestRestorePoint(fhir, bases) }

    func report(_ kind: String, _ detail: String) {
        violations.append((kind, "\(place): \(detail)"))
    }

    func channel(of request: RuleRequest) -> LifeCaller.Channel {
        let first = String(request.path.dropFirst().prefix { $0 != "/" && $0 != "?" })
        return first == "console"
            ? .console : ["fhir", bases.name].contains(first) ? .fhir : .service
    }

    func send(_ request: RuleRequest, as caller: LifeCaller) async throws -> Reply {
        let channel = channel(of: request)
        let name = "\(caller.kind) \(request.method) \(request.path)"
        gatekeeper.state.withLock { ($0.events, $0.requests) = ([], []) }
        var reply = try await response(to: request, as: caller, on: channel)
        reply.audited = gatekeeper.state.withLock(\.events)
        reply.markers = markers(in: reply.bytes)
        let routes = coverage.routes(of: request, on: channel)
        coverage.note(routes, by: caller.kind, succeeded: reply.isSuccess)
        if routes.isEmpty || reply.status >= 500 {
            report("failure", "\(name): \(reply.status) \(reply.text.prefix(400))")
        }
        // A response may repeat its request.
        let sent = markers(
            in: Array("\(request.path) \(request.headers.values)".utf8) + (request.body ?? []))
        judge(
            reply.markers.subtracting(sent),
            shownTo: caller,
            on: channel, audited: reply.audited, in: name)
        return reply
    }

    func subscribe(_ id: String, by request: RuleRequest, as caller: LifeCaller) {
        let replicas =
            request.path.hasPrefix("/\(bases.name)/")
            ? bases.replicas : [(fhir.service, fhir.settings)]
        let routes = RouteCoverage.notifications
        for (records, settings) in replicas {
            let worker = SubscriptionWorker(
                id: id, records: records, settings: settings, client: receiver,
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            subscribers.append(
                (worker, caller, channel(of: request) == .fhir ? routes.fhir : routes.pds))
        }
    }

    /// A notification is judged by the rules at its delivery, which may be some events after the write.
    func deliverNotifications() async throws {
        place = "notifications"
        for index in subscribers.indices {
            var worker = subscribers[index].worker
            while try await worker.step() == .proceed {}
            subscribers[index].worker = worker
            let (_, caller, route) = subscribers[index]
            for body in receiver.bodies.withLock({ exchange(&$0, with: []) }) {
                coverage.note([route], by: caller.kind, succeeded: true)
                let start = String(decoding: body.prefix(80), as: UTF8.self)
                judge(
                    markers(in: body), shownTo: caller, on: .notification, audited: [],
                    in: "\(route) for \(caller.kind) \(start)")
            }
        }
    }

    private func judge(
        _ shown: Set<LifeModel.Marker>, shownTo caller: LifeCaller, on channel: LifeCaller.Channel,
        audited: [FHIRAuditEvent], in name: String
    ) {
        let reason = caller.kind == .emergency ? LifeCaller.reason : nil
        let overrides = audited.filter { $0.emergencyReason == reason }.flatMap(\.overrides)
        for marker in shown {
            for rule in model.rules(against: marker, caller, on: channel) {
                let detail = "\(name) shows the \(marker.kind) of record \(marker.record)"
                if !caller.mayOverride(rule, on: channel) {
                    report("\(rule.rawValue) in \(channel)", detail)
                } else if !overrides.contains(rule.rawValue) {
                    report("unaudited \(rule.rawValue)", detail)
                }
            }
        }
    }

    private func response(
        to request: RuleRequest, as caller: LifeCaller, on channel: LifeCaller.Channel
    ) async throws -> Reply {
        let uri = request.path.replacingOccurrences(of: "|", with: "%7C")
        if channel == .console {
            let parts = uri.split(separator: "/", maxSplits: 2).map { String($0) }
            let response = await FHIRReader(settings: fhir.settings, mount: "/console/").get(
                parts[2], in: parts[1], among: bases, gatekeeper: gatekeeper,
                authorization: caller.authorization, peer: nil)
            return Reply(status: response.status, bytes: response.body)
        }
        var headers = ["X-Request-ID": randomResourceID()]
        headers["Authorization"] = caller.authorization
        if request.body != nil { headers["Content-Type"] = "application/fhir+json" }
        if caller.kind == .emergency { headers["X-Emergency-Reason"] = LifeCaller.reason }
        var fields = HTTPFields()
        for (name, value) in headers.merging(request.headers, uniquingKeysWith: { $1 }) {
            fields[HTTPField.Name(name)!] = value
        }
        let response = try await fhir.client.executeRequest(
            uri: uri, method: HTTPRequest.Method(request.method)!, headers: fields,
            body: request.body.map { ByteBuffer(bytes: $0) })
        return Reply(
            status: response.status.code, headers: response.headers,
            bytes: Array(response.body.readableBytesView))
    }

    /// It also looks into attachments, where summaries are stored.
    private func markers(in bytes: [UInt8]) -> Set<LifeModel.Marker> {
        let prefix = LifeModel.Marker.prefix
        var found = Set(
            Self.words(after: prefix, in: bytes).compactMap { model.markers[prefix + $0] })
        for start in ["\"data\":\"", "<data value=\""] {
            for data in Self.words(after: start, in: bytes).compactMap({ Data(base64Encoded: $0) })
            {
                found.formUnion(markers(in: Array(data)))
            }
        }
        return found
    }

    /// The C library's search, because Swift's takes most of the run in a debug build.
    private static func words(after start: String, in bytes: [UInt8]) -> [String] {
        String(decoding: bytes, as: UTF8.self).withCString { text in
            var (rest, words) = (text, [String]())
            while let match = strstr(rest, start) {
                rest = UnsafePointer(match) + start.utf8.count
                let word = UnsafeRawBufferPointer(
                    start: rest, count: strcspn(rest, "\"'<&%,.)]\\ "))
                words.append(String(decoding: word, as: UTF8.self))
            }
            return words
        }
    }
}
