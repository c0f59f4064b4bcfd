import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// One watch stream, as the watch thread holds it.
struct WatchStream: Sendable {
    /// Refers to no subscriber, so that a subscriber can hold it without a reference cycle.
    struct Session: WatchSession {
        let id: WatchStreamID
        let inputs: Mailbox<WatchInput>

        func send(_ request: WatchStreamRequest) { inputs.postRegardless(.requested(id, request)) }
        func becameWritable() { inputs.postRegardless(.becameWritable(id)) }
        func close() { inputs.postRegardless(.closed(id)) }
    }

    let session: Session
    let keyspace: KeyspaceID
    /// The stream ends when there is no leader.
    let needsLeader: Bool
    let subscriber: any WatchSubscriber

    var id: WatchStreamID { session.id }

    /// Any thread.
    func end(_ error: NodeError) {
        subscriber.ended(error)
        session.close()
    }
}

/// What comes to the watching thread.
enum WatchInput: Sendable {
    case opened(WatchStream)
    case requested(WatchStreamID, WatchStreamRequest)
    case becameWritable(WatchStreamID)
    case closed(WatchStreamID)
    /// `WatchFeed` has something.
    case applied
    case read(GroupID, epoch: UInt64, WatchReadResult)
    /// The group's state is not to be shown any more, or its events cannot be read.
    case unreadable(GroupID, NodeError)
    /// Ends every stream: the node stops.
    case stop
}
