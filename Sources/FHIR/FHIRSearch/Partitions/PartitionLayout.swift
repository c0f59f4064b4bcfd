import FHIRCore
import Primitives
import RecordModel
import RecordStore

/// Where a partitioned base keeps its records (docs/formats/fhir-records.md). Partitions count from 1.
///
/// Invariants, once the directory is complete:
/// 1. All versions of a key are in one partition: its `directory`, or the one that a claim there names.
/// 2. A resource that has a name (`RoutingNames`) is in that name's `home`, or a marker there names its partition.
/// 3. Claims and markers are written before their resource, and never change.
package struct PartitionLayout: Hashable, Sendable {
    /// Holds the definitions, the Subscriptions and the export jobs.
    package static let first = 1
    /// Its value is `epoch` once the partition has all its claims and markers.
    package static let completionKey = Bytes("$directory".utf8)

    /// The server's records that are at the home of the name in their key.
    private static let prefixesOfNames: [Bytes] = [
        BinaryProtection.prefix, IdentityRecord.prefix, RetentionRecords.spentPrefix,
        BinaryProtection.labelPrefix,
    ]

    package let count: Int

    package init(count: Int) { self.count = count }

    package var all: ClosedRange<Int> { 1...count }

    /// - Parameter name: an id or an NHS number.
    package func home(of name: String) -> Int { home(ofBytes: name.utf8) }

    package func home(ofBytes bytes: some Sequence<UInt8>) -> Int {
        // The low bits of FNV-1a depend only on the low bits of each byte, so MurmurHash3's finalizer follows.
        var hash = fingerprint(bytes)
        hash = (hash ^ (hash >> 33)) &* 0xFF51_AFD7_ED55_8CCD
        hash = (hash ^ (hash >> 33)) &* 0xC4CE_B9FE_1A85_EC53
        return Int((hash ^ (hash >> 33)) % UInt64(count)) + 1
    }

    /// The partition that holds the key or its claim. A fixed key never has a claim.
    package func directory(of key: Bytes) -> (partition: Int, isFixed: Bool) {
        guard let name = ResourceKey(key) else {
            for prefix in Self.prefixesOfNames where key.starts(with: prefix) {
                return (home(ofBytes: key.dropFirst(prefix.count)), true)
            }
            return key.starts(with: "$request/".utf8)
                ? (home(ofBytes: key), false) : (Self.first, true)
        }
        return Self.isInFirst(name.type)
            ? (Self.first, true) : (home(of: name.id), name.type == "Patient")
    }

    package static func isInFirst(_ type: String) -> Bool {
        type == "Subscription" || SharedDefinitions.types.contains(type)
    }

    /// Changes the last four characters of a random id until the partition is its home.
    package func id(like random: String, in partition: Int) -> String {
        var id = Bytes(random.utf8)
        let digits = Bytes("0123456789abcdef".utf8)
        for number in 0..<0x10000 {
            if home(ofBytes: id) == partition { break }
            for place in 0..<4 { id[id.count - 1 - place] = digits[(number >> (4 * place)) & 0xF] }
        }
        return String(decoding: id, as: UTF8.self)
    }

    package static func claimKey(_ key: Bytes) -> Bytes { Bytes("$at/".utf8) + key }

    /// Two names with one hash only make a search ask more partitions.
    static func markerPrefix(_ name: String) -> Bytes {
        Bytes("$also/\(String(fingerprint(name.utf8), radix: 16))/".utf8)
    }

    /// The markers that a resource needs, each with the partition that holds it.
    package func markers(of names: Set<String>, type: String, in partition: Int) -> [(
        partition: Int, key: Bytes
    )] {
        names.filter { home(of: $0) != partition }.map {
            (home(of: $0), Self.markerPrefix($0) + Bytes("\(type)/\(partition)".utf8))
        }
    }

    /// Changes with each restore or move, which may leave a resource without its claim or markers. nil before the first.
    package static func epoch(of reader: RecordReader) -> Bytes? {
        let (restore, transfers) = (reader.restoreProgress.restoreID, reader.transfer.sequence)
        guard !restore.isEmpty || transfers > 0 else { return nil }
        return Bytes("\(restore) \(reader.skippedRevisions.end) \(transfers)".utf8)
    }

    package static func hasCompleteDirectory(_ reader: RecordReader) throws -> Bool {
        // A first load brings its claims and markers.
        if reader.wasLoaded, reader.transfer.sequence == 0 { return true }
        return try epoch(of: reader).map { try reader.record(completionKey)?.value == $0 } ?? true
    }
}

extension RecordVersion {
    package var content: Record? { if case .put(let record) = kind { record } else { nil } }

    package init(_ record: Record, subRevision: UInt32) {
        self.init(
            key: record.key, modRevision: record.modRevision, subRevision: subRevision,
            timestamp: record.timestamp, kind: .put(record))
    }

    /// Stands for its position outside its partition. It orders by timestamp, and is below every real position.
    ///
    /// It packs 53 bits of time, the revision's last 19, the partition's 8 and the sub-revision's last 15.
    package func position(from partition: Int) -> VersionPosition {
        position.foreign(at: timestamp.microseconds, in: partition)
    }
}

extension VersionPosition {
    /// `RecordVersion.position(from:)`.
    func foreign(at microseconds: UInt64, in partition: Int) -> VersionPosition {
        let time = Int64(min(microseconds, (1 << 53) - 1))
        let revision: Int64 = revision.rawValue & 0x7FFFF
        let low: Int64 =
            ((revision & 0x1FF) << 23) | (Int64(partition - 1) << 15) | Int64(subRevision & 0x7FFF)
        return VersionPosition(
            revision: Revision(Int64.min + ((time << 10) | (revision >> 9))),
            subRevision: UInt32(low))
    }

    /// The timestamp in a foreign position.
    var microseconds: UInt64 { UInt64((revision.rawValue & .max) >> 10) }

    /// Whether it stands for a version in another partition.
    var isForeign: Bool { revision < .none }

    /// That partition; nil for a real position.
    package var partition: Int? { isForeign ? Int((subRevision >> 15) & 0xFF) + 1 : nil }

    /// Byte order is the order of positions, or its reverse.
    package func bytes(descending: Bool) -> Bytes {
        let bytes: Bytes = Term.bytes(revision.rawValue) + Term.bytes(UInt64(subRevision))
        return descending ? bytes.map { ~$0 } : bytes
    }
}
