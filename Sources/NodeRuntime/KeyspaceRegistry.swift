import Primitives
import RecordModel
import RecordStore
import Synchronization

/// The record stores of this node's keyspaces. All components of a node share one registry, so each of them
/// finds a store as soon as it is inserted.
final class KeyspaceRegistry: Sendable, Sequence, ExpressibleByDictionaryLiteral {
    private let stores: Mutex<[GroupID: RecordStore]>

    init(dictionaryLiteral elements: (GroupID, RecordStore)...) {
        stores = Mutex(Dictionary(uniqueKeysWithValues: elements))
    }

    subscript(group: GroupID) -> RecordStore? { stores.withLock { $0[group] } }

    func insert(_ store: RecordStore) {
        let previous = stores.withLock { $0.updateValue(store, forKey: store.group) }
        precondition(previous == nil, "group \(store.group) has a store already")
    }

    /// In ascending order, like `values`, `keyspaces` and iteration.
    var keys: [GroupID] { stores.withLock { $0.keys.sorted() } }
    var values: [RecordStore] { map(\.value) }
    var keyspaces: [KeyspaceID] { keys.map(KeyspaceID.init(group:)) }

    /// Iterates over a copy.
    func makeIterator() -> IndexingIterator<[(key: GroupID, value: RecordStore)]> {
        stores.withLock { $0.sorted { $0.key < $1.key } }.makeIterator()
    }
}
