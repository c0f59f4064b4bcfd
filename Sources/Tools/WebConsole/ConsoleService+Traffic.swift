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
}
