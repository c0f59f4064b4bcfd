import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// One watch stream of a `MemoryStore`.
struct MemoryWatchSession: WatchSession {
    let node: MemoryNode
    let keyspace: KeyspaceID
    let id: WatchStreamID

    func send(_ request: WatchStreamRequest) {
        node.run { node in
            let shard = node.shard(keyspace)
            if node.hasLeader { shard.handle(request, on: id) } else { shard.endWatches(.noLeader) }
        }
    }

    func becameWritable() { node.run { $0.shard(keyspace).becameWritable(id) } }

    func close() { node.run { $0.shard(keyspace).close(id) } }
}

/// Runs the server's `WatchHub` without threads.
extension MemoryShard {
    func open(_ id: WatchStreamID, for subscriber: any WatchSubscriber) {
        watchStreams[id] = subscriber
        hub.streamOpened(id)
    }

    fileprivate func handle(_ request: WatchStreamRequest, on id: WatchStreamID) {
        // The stream may have been ended while the request was queued.
        guard let subscriber = watchStreams[id] else { return }
        let current = store.watchableRevision
        switch request {
        case .create(let watch): hub.requested(watch, on: id, current: current)
        case .cancel(let watch): hub.cancelled(watch, on: id, current: current)
        case .progress: hub.progressRequested(on: id)
        }
        subscriber.requestHandled()
    }

    fileprivate func becameWritable(_ id: WatchStreamID) {
        if let subscriber = watchStreams[id] { hub.streamIsWritable(id, subscriber.isWritable) }
    }

    fileprivate func close(_ id: WatchStreamID) {
        if watchStreams.removeValue(forKey: id) != nil { hub.streamClosed(id) }
    }

    func endWatches(_ error: NodeError) {
        for (id, subscriber) in watchStreams {
            subscriber.ended(error)
            close(id)
        }
    }

    func tellWatchers() {
        while true {
            let effects = hub.takeEffects()
            for effect in effects {
                guard let subscriber = watchStreams[effect.stream] else { continue }
                subscriber.deliver(effect, term: Self.term)
                hub.streamIsWritable(effect.stream, subscriber.isWritable)
            }
            if let read = hub.nextRead() {
                let reader = makeReader()
                hub.wasRead(
                    Self.sound { () throws(RecordStoreError) in try reader.read(read) })
            } else if effects.isEmpty {
                return
            }
        }
    }
}

extension WatchEffect {
    fileprivate var stream: WatchStreamID {
        switch self {
        case .created(let id, _, _), .refused(let id, _, _), .cancelled(let id, _, _),
            .compacted(let id, _, _), .progress(let id, _, _):
            id
        case .events(let delivery): delivery.stream
        }
    }
}
