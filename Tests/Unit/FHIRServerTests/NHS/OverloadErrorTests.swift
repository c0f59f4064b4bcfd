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
}
