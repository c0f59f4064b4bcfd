import FHIRDatabase
import RPC

/// What a failed attempt to forward an HTTP request means for the client.
enum ForwardingFailure {
    /// The request had no effect and its body is unread, so another member may be tried.
    case notServed
    /// The request had no effect, but cannot be sent again: its body is spent, or it was cancelled.
    case abandoned
    case outcomeUnknown

    /// - Parameters:
    ///   - hasReadBody: the body was taken from the client for this attempt.
    ///   - isCancellable: the member has reported that the request changes nothing.
    init(
        _ error: RPCClientError, method: FHIRRequest.Method?, hasBody: Bool, hasReadBody: Bool,
        isCancellable: Bool
    ) {
        let isRefused = !error.wasSent || [.notFound, .unimplemented].contains(error.status.code)
        // These methods have no effect before their body has been read.
        let needsBody = hasBody && [.post, .put, .patch].contains(method)
        if isCancellable, hasReadBody || error.status.code == .cancelled {
            self = .abandoned
        } else if !hasReadBody, isRefused || needsBody || method == .get {
            self = .notServed
        } else {
            self = .outcomeUnknown
        }
    }
}
