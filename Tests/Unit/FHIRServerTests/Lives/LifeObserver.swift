import FHIRDatabase
import FHIRServer
import Foundation
import HTTPTypes
import JSON
import Logging
import NHSRecords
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
    let layout: LifeLayout
    private(set) var coverage: RouteCoverage
    private(set) var violations: [(kind: String, detail: String)] = []
    /// By the prescriber's events.
    private(set) var announced: Set<LifeModel.Exception> = []
    private let fhir: FHIRClient
    private let gatekeeper: TestGatekeeper
    private let receiver = Receiver()
    private var subscribers: [(worker: SubscriptionWorker, caller: LifeCaller, route: String)] = []

    init(_ fhir: FHIRClient, _ gatekeeper: TestGatekeeper, _ bases: TestBases, _ layout: LifeLayout)
    {
        (self.fhir, self.gatekeeper, self.bases, self.layout) = (fhir, gatekeeper, bases, layout)
        coverage = RouteCoverage(fhir.settings.facades)
    }

    /// The other bases cannot reach PDS's, so they may refuse a request. Clients can still reach it.
    var isPDSLost: Bool {
        get { bases.isPDSLost.withLock { $0 } }
        set { bases.isPDSLost.withLock { $0 = newValue } }
    }

    /// The NHS's APIs refuse with 408.
    func isOutage(_ reply: Reply) -> Bool { isPDSLost && [408, 503].contains(reply.status) }

    /// The first two violations of each kind in each row.
    var summary: [String] {
        var counts: [String: Int] = [:]
        return violations.compactMap { kind, detail in
            let row = kind + detail.drop { $0 != "," }.prefix(16)
            counts[row, default: 0] += 1
            return counts[row, default: 0] <= 2 ? "\(kind): \(detail)" : nil
        }
    }

    func restorePoint() throws -> TestRestorePoint { try TestRestorePoint(fhir, bases) }

    func settleExceptions() async throws { try await bases.settleExceptions(fhir) }

    func letAWeekPass() {
        fhir.exceptionClock(advancedBy: .seconds(9 * 86_400))
        model.isOverdue = true
    }

    func report(_ kind: String, _ detail: String) {
        violations.append((kind, "\(place): \(detail)"))
    }

    func channel(of request: RuleRequest) -> LifeCaller.Channel {
        let first = String(request.path.dropFirst().prefix { $0 != "/" && $0 != "?" })
        return first == "console"
            ? .console
            : ["fhir", layout.eps, layout.scr, layout.nrl, layout.general].contains(first)
                ? .fhir : .service
    }

    func send(_ request: RuleRequest, as caller: LifeCaller) async throws -> Reply {
        let channel = channel(of: request)
        let name = "\(caller.kind) \(request.method) \(request.path)"
        gatekeeper.state.withLock { ($0.events, $0.requests) = ([], []) }
        var reply = try await response(
            to: LifeSigner.shared.get().signing(request), as: caller, on: channel)
        reply.audited = gatekeeper.state.withLock(\.events)
        reply.markers = markers(in: reply.bytes)
        let routes = coverage.routes(of: request, on: channel)
        coverage.note(routes, by: caller.kind, succeeded: reply.isSuccess)
        if routes.isEmpty || reply.status >= 500 && !isOutage(reply) {
            report("failure", "\(name): \(reply.status) \(reply.text.prefix(400))")
        }
        // A response may repeat its request.
        let sent = markers(
            in: Array("\(request.path) \(request.headers.values)".utf8) + (request.body ?? []))
        judge(
            reply.markers.subtracting(sent),
            shownTo: caller,
            on: channel, audited: reply.audited, in: name)
        if request.path.hasPrefix(LifeLists.path) { judge(list: reply, request, caller, in: name) }
        return reply
    }

    func subscribe(_ id: String, by request: RuleRequest, as caller: LifeCaller) {
        let own = (bases.replicas + bases.furtherReplicas).filter {
            request.path.hasPrefix("/\($0.1.database.mount)/")
        }
        let replicas = own.isEmpty ? [(fhir.service, fhir.settings)] : own
        let routes = RouteCoverage.notifications
        let isOfEPS = String(decoding: request.body ?? [], as: UTF8.self).contains("eps-exception")
        let route = channel(of: request) == .fhir ? routes.fhir : isOfEPS ? routes.eps : routes.pds
        for (records, settings) in replicas {
            let worker = SubscriptionWorker(
                id: id, records: records, settings: settings, client: receiver,
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            subscribers.append((worker, caller, route))
        }
    }

    /// A notification is judged by the rules at its delivery, which may be some events after the write.
    func deliverNotifications() async throws {
        place = "notifications"
        gatekeeper.state.withLock { $0.events = [] }
        for index in subscribers.indices {
            var worker = subscribers[index].worker
            do { while try await worker.step() == .proceed {} } catch {
                guard isPDSLost, FHIRFailure(wrapping: error).kind == .unavailable else {
                    throw error
                }
            }
            subscribers[index].worker = worker
            let (_, caller, route) = subscribers[index]
            let audited = gatekeeper.state.withLock { exchange(&$0.events, with: []) }
            for body in receiver.bodies.withLock({ exchange(&$0, with: []) }) {
                coverage.note([route], by: caller.kind, succeeded: true)
                let start = String(decoding: body.prefix(80), as: UTF8.self)
                judge(
                    markers(in: body), shownTo: caller, on: .notification, audited: audited,
                    in: "\(route) for \(caller.kind) \(start)")
                if route == RouteCoverage.notifications.eps { try judge(event: body) }
            }
        }
    }

    private func judge(
        _ shown: Set<LifeModel.Marker>, shownTo caller: LifeCaller, on channel: LifeCaller.Channel,
        audited: [FHIRAuditEvent], in name: String
    ) {
        let reason = caller.kind == .emergency ? LifeCaller.reason : nil
        let overrides = audited.filter { $0.emergencyReason == reason }.flatMap(\.overrides)
        let patients = Set(audited.flatMap(\.patients))
        for marker in shown {
            let detail = "\(name) shows the \(marker.kind) of record \(marker.record)"
            let names = model.person(marker.record).flatMap {
                [model.records[$0].number, model.copyID($0) ?? ""]
            }
            // A new record's number is not known before the response, and an orphan has no patient.
            if marker.kind != .orphan, !model.records[marker.record].number.isEmpty,
                patients.isDisjoint(with: names)
            {
                report("unaudited disclosure", "\(detail), and names \(patients.sorted())")
            }
            for rule in model.rules(against: marker, caller, on: channel) {
                if !caller.mayOverride(rule, on: channel) {
                    report("\(rule.rawValue) in \(channel)", detail)
                } else if !overrides.contains(rule.rawValue),
                    !(isPDSLost && overrides.contains("unchecked"))
                {
                    report("unaudited \(rule.rawValue)", detail)
                }
            }
        }
    }

    /// A restricted patient's pharmacy is shown only to itself, and to callers whose right is audited.
    private func judge(list: Reply, _ request: RuleRequest, _ caller: LifeCaller, in name: String) {
        let isAudited = list.audited.contains { $0.overrides.contains("restriction") }
        for entry in list.body.items("exceptions") {
            guard let pharmacy = entry["pharmacy"]?.string,
                !request.path.contains("organisation=\(pharmacy)"),
                let known = model.prescriptions.first(where: {
                    $0.id == entry["prescriptionId"]?.string
                }), model.label(known.record) != ""
            else { continue }
            let detail = "\(name) shows the pharmacy of record \(known.record)"
            if !caller.mayOverride(.restriction, on: .service) {
                report("restriction in list", detail)
            } else if !isAudited {
                report("unaudited restriction", detail)
            }
        }
    }

    /// The prescriber's events name no patient and no pharmacy.
    private func judge(event bytes: [UInt8]) throws {
        announced.insert(.init(try JSONParser.parse(bytes)["data"] ?? .null))
        let text = String(decoding: bytes, as: UTF8.self)
        for word in LifeModel.pharmacies + model.records.map(\.number)
        where strstr(text, word) != nil {
            report("event", "it names \(word): \(text)")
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
