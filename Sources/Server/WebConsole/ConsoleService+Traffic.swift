import AccessControl
import AdminAPI
import JSON
import Primitives
import RPC
import StoreAPI
import WireProtocol

extension ConsoleService {
    /// The last hour of all members' requests. Histograms are not cumulative, and lack their trailing zeros.
    func traffic(_ context: RequestContext) async throws -> HTTP1Response {
        let traffic = try await sources.traffic.traffic(context)
        let length = TrafficRecorder.intervalMicroseconds
        let intervals = traffic.intervals.map { sum, members -> JSONValue in
            [
                "end": .time(microseconds: sum.number * length), "members": .integer(members),
                "keyValue": Self.histogram(sum.keyValue), "fhir": Self.histogram(sum.fhir),
                "fhirFailures": .integer(sum.fhirFailures),
            ]
        }
        let bounds: JSONValue = [
            "keyValue": .array(traffic.keyValueBounds.map { .number("\($0)") }),
            "fhir": .array(traffic.fhirBounds.map { .number("\($0)") }),
        ]
        return .json([
            "intervalSeconds": .integer(length / 1_000_000), "bounds": bounds,
            "members": .array(traffic.members.map(Self.member)), "intervals": .array(intervals),
        ])
    }

    private static func member(_ member: ClusterTraffic.Member) -> JSONValue {
        func total(_ counts: [UInt64]?) -> JSONValue {
            counts.map { .integer($0.reduce(UInt64(0), &+)) } ?? .null
        }
        return [
            "id": .string("\(member.id)"), "status": .string(member.status.rawValue),
            "started": .time(microseconds: member.startedMicroseconds ?? 0),
            "keyValue": total(member.latest?.keyValue), "fhir": total(member.latest?.fhir),
        ]
    }

    private static func histogram(_ counts: [UInt64]) -> JSONValue {
        let end = counts.lastIndex { $0 > 0 }.map { $0 + 1 } ?? 0
        return .array(counts[..<end].map { .integer($0) })
    }

    /// The lines of `/metrics` that the page of release 0.2.0 polls, which may be open during an upgrade.
    func metrics(_ context: RequestContext) -> HTTP1Response {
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
