import FHIRServer
import JSON
import Primitives
import RecordModel
import Testing

@testable import FHIRDatabase
@testable import NHSAPI

@Suite struct FailureCauseTests {
    /// A reply without a cause is also what a member of 0.5.0 sends.
    @Test(
        arguments: [nil, .closed, .referredTo(by: "Patient/a"), .onlyAsDraft]
            as [FHIRFailure.Cause?])
    func aPartitionsReplyKeepsTheCause(cause: FHIRFailure.Cause?) throws {
        var (failure, wire) = (FHIRFailure(409, .businessRule, "text"), ByteWriter())
        failure.cause = cause
        failure.write(to: &wire)
        var reader = ByteReader(wire.bytes)
        #expect(try FHIRFailure(from: &reader).cause == cause && reader.remaining == 0)
    }

    /// A member of 0.5.0 sends and expects the status as the first number of a failure.
    @Test func eachKindKeepsItsStatusInResponsesAuditEventsAndCalls() throws {
        let statuses: [FHIRFailure.Kind: Int] = [
            .invalidRequest: 400, .unauthenticated: 401, .denied: 403, .missing: 404,
            .conflicting: 409, .noLongerKept: 410, .unmetCondition: 412, .oversized: 413,
            .brokenRule: 422, .overQuota: 429, .fault: 500, .unavailable: 503,
            .outcomeUnknown: 504, .noSpace: 507, .foreign(405): 405,
        ]
        for (kind, status) in statuses {
            let failure = FHIRFailure(kind, .value, "a")
            #expect(failure.status == status && FHIRFailure(status, .value, "a").kind == kind)
            #expect(FHIROutcome(status: status) == .failed(kind))
            let earlier: Bytes =
                [UInt8(status % 128 + 128), UInt8(status / 128), 5] + Bytes("value".utf8)
                + [1, 0x61, 0, 0, 0, 0, 0]
            #expect(failure.wireBytes == earlier)
            #expect(try FHIRFailure(wireBytes: earlier).kind == kind)
        }
        for status in [200, 201, 304, 403, 415] {
            let event = FHIRAuditEvent(
                interaction: "read", isWrite: false, isDenied: false,
                outcome: FHIROutcome(status: status), resources: [], patients: [])
            #expect(event.status == status && event.outcome.isFailure == (status >= 400))
        }
    }

    /// Partition 2 is at another member.
    @Test(arguments: [2, 3]) func anOutageNamesItsPartitionOnce(number: Int) async throws {
        try await withPartitions { fhir, partitions in
            let path = "Patient/\(partitions.id("p", in: number))"
            try await fhir.store(path)
            partitions.stores[number - 1].fail(.unavailable(reason: "a network partition lasts"))
            let text = try await fhir.get(path).issue.diagnostics
            #expect(
                text
                    == "Not done, try again later: a network partition lasts (partition fhir.\(number))"
            )
        }
    }

    @Test(arguments: [RecordServiceError.unavailable(reason: "r"), .outcomeUnknown(reason: "r")])
    func epsAdvisesARepetitionOnce(cause: RecordServiceError) {
        let response = PrescriptionsAPI.response(for: FHIRFailure(cause))
        let text = response.body["issue"]?.array?.first?["diagnostics"]?.string
        #expect(response.status == 503 && text?.ranges(of: "the same X-Request-ID").count == 1)
    }
}
