import Primitives
import RecordModel
import RecordStore
import Synchronization
import Threading

/// The record stores of this node's keyspaces. All components of a node share one registry, so each of them
/// finds a store as soon as it is inserted.
final class KeyspaceRegistry: Sendable, Sequence, ExpressibleByDictionaryLiteral {
    private struct State {
        var stores: [GroupID: RecordStore]
        /// Of erased replicas. They are distrusted, so work that was in flight finds a store that refuses it.
        var retired: [GroupID: RecordStore] = [:]
        /// In `enduringNanoseconds`, for a store that has taken a retired one's place.
        var replacedAt: [GroupID: UInt64] = [:]
    }

    private let state: Mutex<State>

    init(dictionaryLiteral elements: (GroupID, RecordStore)...) {
        state = Mutex(State(stores: Dictionary(uniqueKeysWithValues: elements)))
    }

    subscript(group: GroupID) -> RecordStore? {
        state.withLock { $0.stores[group] ?? $0.retired[group] }
    }

    func insert(_ store: RecordStore) {
        let previous = state.withLock { state in
            if state.retired.removeValue(forKey: store.group) != nil {
                state.replacedAt[store.group] = enduringNanoseconds()
            }
            return state.stores.updateValue(store, forKey: store.group)
        }
        precondition(previous == nil, "group \(store.group) has a store already")
    }

    /// The caller distrusts the store.
    func retire(_ group: GroupID) -> RecordStore? {
        state.withLock { state in
            if let store = state.stores.removeValue(forKey: group) { state.retired[group] = store }
            return state.retired[group]
        }
    }

    /// Whether a read that was asked for at this time was meant for a replica that has been erased since.
    func isReplaced(_ group: GroupID, since asked: UInt64) -> Bool {
        group.isPlaced && state.withLock { $0.replacedAt[group] ?? 0 } > asked
    }

    /// In ascending order, like `values`, `keyspaces` and iteration. None of them includes retired stores.
    var keys: [GroupID] { state.withLock(\.stores).keys.sorted() }
    var values: [RecordStore] { map(\.value) }
    var keyspaces: [KeyspaceID] { values.map(\.keyspace) }
    /// The shards and partitions, in no order.
    var shards: [RecordStore] { state.withLock(\.stores).values.filter(\.keyspace.isShard) }
    /// The groups that follow the cluster's membership.
    var builtInGroups: [GroupID] { keys.filter { !$0.isPlaced } }

    /// Iterates over a copy.
    func makeIterator() -> IndexingIterator<[(key: GroupID, value: RecordStore)]> {
        state.withLock(\.stores).sorted { $0.key < $1.key }.makeIterator()
    }
}
