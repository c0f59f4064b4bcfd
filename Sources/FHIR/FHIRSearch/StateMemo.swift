import Primitives
import RecordModel
import RecordStore
import Synchronization

/// The reads with which nearly every view begins, shared by the views of one applied index.
package final class StateMemo: Sendable {
    /// A property of the state that is looked up once.
    enum Fact: UInt8 { case hasNoPatients, hasNoIdentityRecords, hasAllIdentities, hasNoHoldMarker }

    package let indexState: DerivedIndexState?
    package let definition: IndexDefinition?
    /// As `SearchView.indexed`.
    let indexed: Set<UInt64>?
    /// Whether a pass is replacing the date terms of another zone.
    let isChangingZone: Bool
    private let mark: DigestMark
    private let generation: UInt64
    private let holds = Mutex<HoldMarker??>(.none)
    /// Two bits for each fact: whether it is known, and whether it holds.
    private let facts = Atomic<UInt8>(0)
    /// Each is empty, or the prefix of a type.
    private let indexedPrefixes = Mutex<[Bytes]>([])

    init(_ reader: RecordReader, definition decode: (DerivedIndexState) throws -> IndexDefinition?)
        throws
    {
        let state: DerivedIndexState? = try reader.derivedState()
        let current: IndexDefinition? = try state.flatMap(decode)
        indexState = state
        definition = current
        indexed = state.flatMap { current?.complete(in: $0) }
        isChangingZone = current?.changesZone == true && state?.cursor != nil
        mark = DigestMark(index: reader.appliedIndex, digest: reader.effectDigest)
        generation = reader.generation
    }

    package var appliedIndex: LogIndex { mark.index }
    package var isIndexed: Bool { indexed != nil }

    func describes(_ reader: RecordReader) -> Bool {
        mark.index == reader.appliedIndex && mark.digest == reader.effectDigest
            && generation == reader.generation
    }

    func holdMarker(_ reader: RecordReader) throws -> HoldMarker? {
        guard reader.cut == nil, !reader.meetsPreparedWrites, describes(reader) else {
            return try HoldMarker(in: reader)
        }
        if let known = holds.withLock({ $0 }) { return known }
        let found = try HoldMarker(in: reader)
        holds.withLock { $0 = .some(found) }
        return found
    }

    fileprivate func recall(_ fact: Fact, or find: () throws -> Bool) rethrows -> Bool {
        let knownBit: UInt8 = 1 << (2 * fact.rawValue)
        let trueBit: UInt8 = knownBit << 1
        let bits: UInt8 = facts.load(ordering: .relaxed)
        if bits & knownBit != 0 { return bits & trueBit != 0 }
        let found: Bool = try find()
        _ = facts.bitwiseOr(found ? knownBit | trueBit : knownBit, ordering: .relaxed)
        return found
    }

    /// Includes the records whose indexing has failed. The memo must describe the reader.
    func unindexedKeys(prefix: Bytes, limit: Int, _ reader: RecordReader) throws -> [Bytes] {
        if try indexedPrefixes.withLock({ $0.contains(prefix) }) || reader.hasNoUnindexedKeys() {
            return []
        }
        let keys = try reader.unindexedKeys(prefix: prefix, failed: true, limit: limit)
        if keys.isEmpty { indexedPrefixes.withLock { $0.append(prefix) } }
        return keys
    }
}

extension SearchView {
    /// - Parameter find: looks the fact up with `ownReader`, unless another view of the same state has done so.
    func recall(_ fact: StateMemo.Fact, or find: () throws -> Bool) rethrows -> Bool {
        guard readsAppliedState, let memo else { return try find() }
        return try memo.recall(fact, or: find)
    }
}
