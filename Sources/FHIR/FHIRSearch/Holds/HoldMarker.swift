import Primitives
import RecordModel
import RecordStore

/// A group's record `$holds` (docs/formats/fhir-records.md). Each write of a hold or mark makes its value empty.
///
/// Reviews of merges are routine, and must not slow down everybody's reads. So the leader *settles* the marker of a group
/// that has nothing else: the value then says which keys are marked, and other reads go on as if there were no marker.
package struct HoldMarker: Sendable {
    /// With more marks than this in a group, the marker concerns every key.
    package static let marksMax = 8_192
    private static let (allKeys, someKeys): (UInt8, UInt8) = (0, 1)

    package let revision: Revision
    private let value: Bytes

    /// The base has no marks of a recovery and no `mergePending` mark, and the group has no holds.
    package var isSettled: Bool { !value.isEmpty }

    /// Whether the resource, or the patient of a Patient's key, may have a hold or mark.
    package func concerns(_ key: Bytes) -> Bool {
        guard value.first == Self.someKeys else { return true }
        let wanted: UInt32 = Self.hash(key)
        var (low, high): (Int, Int) = (0, (value.count - 1) / 4)
        while low < high {
            let middle: Int = (low + high) / 2
            let found: UInt32 = value[(1 + 4 * middle)...].prefix(4).reduce(0) {
                $0 << 8 | UInt32($1)
            }
            if found == wanted { return true }
            if found < wanted { low = middle + 1 } else { high = middle }
        }
        return false
    }

    /// The value of a settled marker.
    ///
    /// - Parameter keys: of the group's marks.
    package static func settledValue(for keys: [Bytes]) -> Bytes {
        guard keys.count <= marksMax else { return [allKeys] }
        let marked: [Bytes] = keys.compactMap { RecoveryHold(key: $0, value: [])?.resourceKey }
        return [someKeys]
            + Set(marked.map(hash)).sorted().flatMap { hash -> Bytes in
                [24, 16, 8, 0].map { UInt8(truncatingIfNeeded: hash >> $0) }
            }
    }

    private static func hash(_ key: Bytes) -> UInt32 {
        UInt32(truncatingIfNeeded: fingerprint(key))
    }

    package init?(in reader: RecordReader) throws(RecordReadFailure) {
        if try reader.hasNoRecords(under: RecoveryHold.marker) { return nil }
        guard let record = try reader.record(RecoveryHold.marker) else { return nil }
        (revision, value) = (record.modRevision, record.value)
    }

    /// Whether a partition's reply must tell the view to look for holds and marks.
    package func concerns(_ lookup: Lookup, _ reply: Lookup.Reply) -> Bool {
        switch lookup {
        case .record(let key), .version(let key, _): if concerns(key) { return true }
        default: break
        }
        return value.first != Self.someKeys || reply.versions.contains { concerns($0.key) }
    }
}
