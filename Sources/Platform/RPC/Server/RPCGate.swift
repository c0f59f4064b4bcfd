/// Refuses the calls of a method while it is shut, once their headers have come and before anything is done for
/// them: a server that is asked for more than it can do has no time for what it will not do.
///
/// The refusal is all that is said. RFC 9113 §8.1 also allows a reset, so that the client need not send the rest of
/// its request; but clients count resets, and some leave a connection that has many.
package final class RPCGate: Sendable {
    let isOpen: @Sendable () -> Bool
    let status: RPCStatus
    /// The only headers of the answer.
    let refusal: [UInt8]

    /// - Parameter isOpen: called for each call, on its connection's event loop: must not block.
    package init(refusal: RPCStatus, isOpen: @escaping @Sendable () -> Bool) {
        status = refusal
        self.refusal = AnswerHeaders.trailersOnly(refusal)
        self.isOpen = isOpen
    }
}
