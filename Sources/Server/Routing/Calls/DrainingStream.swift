import RPC
import WireProtocol

/// A stream of writes. A status that means "no effect" may end it only after those in flight have their own responses.
package protocol DrainingStream: RPCStreamHandler {
    /// Takes no more requests, and ends with `error` once the accepted ones have their responses.
    func stop(with error: EtcdError)
}
