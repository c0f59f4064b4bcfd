import FHIRDatabase
import NHSRecords
import Testing

@testable import NHSAPI

@Suite struct OverloadErrorTests {
    @Test(arguments: [(RecordServiceError.overloadReason, 503), ("no leader is known", 408)])
    func overloadIsNotATimeOut(reason: String, status: Int) {
        let error = ServiceError(FHIRFailure(.unavailable(reason: reason)), invalid: .badRequest)
        #expect(error.status == status)
    }

    @Test func aRefusalOfMemoryIsOverloadHoweverItIsThrown() {
        let refusal = RecordServiceError.noMemory(reason: "the server is overloaded")
        #expect(FHIRFailure(wrapping: refusal).code == .throttled)
        for thrown in [refusal, FHIRFailure(refusal)] as [any Error] {
            #expect(ServiceError(thrown, invalid: .badRequest).status == 503)
        }
    }
}
