import NIOCore

/// The HTTP client of a request. A `RecordService` passes it to the store.
package final class FHIRCaller: Sendable {
    /// nil in background work: the indexer and the Subscription dispatcher.
    package static var current: FHIRCaller? { FHIRContext.current?.values.caller }

    package let peer: SocketAddress?
    /// The `X-Request-Id` header.
    package let requestID: String?
    /// nil without a gatekeeper, and for a public endpoint.
    package let admission: FHIRAdmission?

    package init(
        peer: SocketAddress? = nil, requestID: String? = nil, admission: FHIRAdmission? = nil
    ) {
        (self.peer, self.requestID, self.admission) = (peer, requestID, admission)
    }

    package var ticket: (any AnyObject & Sendable)? { admission?.ticket }

    /// Runs `body` with this as the current caller.
    package func run<Value>(_ body: () async throws -> Value) async rethrows -> Value {
        try await FHIRContext { $0.caller = self }.run(body)
    }
}
