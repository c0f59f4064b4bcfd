import RPC
import Testing

@testable import FHIRDatabase
@testable import FHIRServer

@Suite struct ForwardingFailureTests {
    struct Row: Sendable {
        var method: FHIRRequest.Method
        var code = RPCStatusCode.unavailable
        var wasSent = true
        var hasBody = false
        var hasReadBody = false
        var isCancellable = false
        var expected: ForwardingFailure
    }

    static let rows: [Row] = [
        Row(method: .get, expected: .notServed),
        Row(method: .get, isCancellable: true, expected: .notServed),
        Row(method: .get, code: .cancelled, isCancellable: true, expected: .abandoned),
        Row(method: .delete, expected: .outcomeUnknown),
        Row(method: .delete, hasBody: true, expected: .outcomeUnknown),
        Row(method: .delete, wasSent: false, expected: .notServed),
        Row(method: .delete, code: .notFound, expected: .notServed),
        Row(method: .delete, code: .unimplemented, expected: .notServed),
        Row(method: .post, expected: .outcomeUnknown),
        Row(method: .post, hasBody: true, expected: .notServed),
        Row(method: .put, hasBody: true, expected: .notServed),
        Row(method: .patch, hasBody: true, expected: .notServed),
        Row(method: .put, hasBody: true, hasReadBody: true, expected: .outcomeUnknown),
        Row(
            method: .post, code: .notFound, hasBody: true, hasReadBody: true,
            expected: .outcomeUnknown),
        Row(
            method: .post, hasBody: true, hasReadBody: true, isCancellable: true,
            expected: .abandoned),
    ]

    @Test(arguments: rows)
    func aRequestGoesElsewhereOnlyIfItHadNoEffect(row: Row) {
        let failure = ForwardingFailure(
            RPCClientError(status: RPCStatus(row.code), wasSent: row.wasSent), method: row.method,
            hasBody: row.hasBody, hasReadBody: row.hasReadBody, isCancellable: row.isCancellable)
        #expect(failure == row.expected)
    }
}
