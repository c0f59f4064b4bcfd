/// State that a wrapper of a method attaches to a call.
package protocol RPCCallObserver: AnyObject, Sendable {
    /// Identifies the caller to in-process calls that are made on its behalf.
    var identity: String? { get }
    /// The method has responded, or finished its stream. Any thread.
    func responded(_ code: RPCStatusCode)
    /// The call is over, for whatever reason. On the event loop, possibly more than once.
    func callEnded()
}
