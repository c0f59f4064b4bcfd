import NIOCore

/// The HTTP client of the request that the current task serves. A `RecordService` passes it to the store.
package struct FHIRCaller: Sendable {
    @TaskLocal package static var current: FHIRCaller?

    package var peer: SocketAddress?
    /// The `X-Request-Id` header.
    package var requestID: String?
}
