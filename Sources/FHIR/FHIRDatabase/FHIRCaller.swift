import NIOCore

/// The HTTP client of the request that the current task serves. A `RecordService` passes it to the store.
package struct FHIRCaller: Sendable {
    /// nil in background work: the indexer and the Subscription dispatcher.
    @TaskLocal package static var current: FHIRCaller?

    package var peer: SocketAddress?
    /// The `X-Request-Id` header.
    package var requestID: String?
    /// nil without a gatekeeper, and for a public endpoint.
    package var admission: FHIRAdmission?

    package init(
        peer: SocketAddress? = nil, requestID: String? = nil, admission: FHIRAdmission? = nil
    ) {
        (self.peer, self.requestID, self.admission) = (peer, requestID, admission)
    }

    package var ticket: (any AnyObject & Sendable)? { admission?.ticket }
}
