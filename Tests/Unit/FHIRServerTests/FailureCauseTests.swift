import Primitives
import Testing

@testable import FHIRDatabase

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
}
