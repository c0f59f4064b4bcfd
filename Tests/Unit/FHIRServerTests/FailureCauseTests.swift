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
