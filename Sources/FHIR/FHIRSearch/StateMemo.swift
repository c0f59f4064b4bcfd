import Primitives
import RecordModel
import RecordStore
import Synchronization

/// The reads with which nearly every view begins, shared by the views of one applied index.
package final class StateMemo: Sendable {
    let indexState: DerivedIndexState?
    private let mark: DigestMark
    private let generation: UInt64
    private let holds = Mutex<HoldMarker??>(.none)
    private let identities = Mutex<Bool?>(nil)
    /// Each is empty, or the prefix of a type.
    private let indexedPrefixes = Mutex<[Bytes]>([])

    init(_ reader: RecordReader) throws {
        indexState = try reader.derivedState()
        mark = DigestMark(index: reader.appliedIndex, digest: reader.effectDigest)
        generation = reader.generation
    }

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

    func hasAllIdentities(_ reader: RecordReader) throws -> Bool {
        let isShared: Bool = reader.cut == nil && describes(reader)
        if isShared, let known = identities.withLock({ $0 }) { return known }
        let found: Bool = try IdentityRecord.areComplete(in: reader)
        if isShared { identities.withLock { $0 = found } }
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
