import AccessModel
import Primitives
import RecordModel
import RecordStore

/// The API's side of a watch stream. The store calls it from its watch thread; no call may block.
package protocol WatchSubscriber: AnyObject, Sendable {
    /// False while the client is not reading: its watchers then fall behind and catch up later.
    var isWritable: Bool { get }
    /// - Parameter term: of the keyspace's group, for the response header.
    func deliver(_ effect: WatchEffect, term: Term)
    /// Access control has refused to create a watcher (nil), or has cancelled one.
    func deny(_ watch: Int64?, _ denial: AccessDenial, revision: Revision, term: Term)
    /// One request of `WatchSession.send` has been handled.
    func requestHandled()
    /// The store has ended the stream. Any thread.
    func ended(_ error: NodeError)
}

/// The store's side of a watch stream.
package protocol WatchSession: Sendable {
    /// Requests are handled in order.
    func send(_ request: WatchStreamRequest)
    func becameWritable()
    func close()
}

package enum WatchStreamRequest: Sendable {
    case create(WatchRequest)
    case cancel(Int64)
    case progress
}

/// A feed, which reads changes itself when it is notified. No call may block.
package protocol ChangeObserver: AnyObject, Sendable {
    /// The keyspace has new changes.
    func applied()
    func ended(_ error: NodeError)
}

/// A stream of requests that must drain before the store stops.
package protocol RequestStream: AnyObject, Sendable {
    /// Accepts no more requests, and ends once the accepted ones have their responses.
    func stop()
}
