import FHIRSearch
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecoveryAnalysis

/// The blocks of NHS numbers that some archived transactions have written.
///
/// A restore closes the blocks that it brings back, and adds these as closed ones. PDS refuses a block that overlaps
/// another, so none of their numbers is issued again. Of a block that only excluded transactions have written, it closes
/// just the issued part, or an intruder could reserve every free number.
struct LaterBlocks {
    /// No restore resumes at this revision, so the block is never active.
    private static let restoreMark: Int64 = -1

    private struct Written {
        var isClosedWhole: Bool
        /// The highest `next` of its versions.
        var next: Int
        /// What a restore adds; nil for nothing.
        var closed: NumberBlock?
    }

    /// By the group of the write, and then by the block's name.
    private var written: [KeyspaceID: [String: Written]] = [:]
    /// By the group of the write: the value for each key.
    private var blocks: [KeyspaceID: [Bytes: Bytes]] {
        written.compactMapValues { own in
            let rows: [(Bytes, Bytes)] = own.values.compactMap(\.closed).map {
                (ReplayedRecords.blockPrefix + $0.name.utf8, $0.stored.serialized())
            }
            return rows.isEmpty ? nil : Dictionary(rows) { $1 }
        }
    }
    /// A base had more than `NumberBlock.countMax`.
    private(set) var isIncomplete = false

    var isEmpty: Bool { written.values.allSatisfy { $0.values.allSatisfy { $0.closed == nil } } }

    /// The same for the same blocks.
    var contents: Bytes {
        blocks.sorted { $0.key < $1.key }.flatMap { group, rows -> Bytes in
            Bytes(group.name.utf8) + rows.keys.sorted { $0.lexicographicallyPrecedes($1) }.joined()
        }
    }

    /// - Returns: whether the transaction closes numbers that no earlier one did.
    mutating func note(_ transaction: ArchivedTransaction, isExcluded: Bool) -> Bool {
        var isNew = false
        for change in transaction.changes
        where change.after.key.starts(with: ReplayedRecords.blockPrefix) {
            guard let value = change.after.content?.value,
                let block = (try? JSONParser.parse(value)).flatMap(NumberBlock.init(stored:))
            else { continue }
            let known: Written? = written[transaction.keyspace]?[block.name]
            guard known != nil || written[transaction.keyspace]?.count ?? 0 < NumberBlock.countMax
            else {
                isIncomplete = true
                continue
            }
            // A block that is older than these transactions is not the intruder's.
            var entry: Written =
                known ?? Written(isClosedWhole: change.before?.content != nil, next: block.next)
            entry.isClosedWhole = entry.isClosedWhole || !isExcluded
            entry.next = max(entry.next, block.next)
            let issued: String = "\(block.name.prefix(10))-\(Self.digits(entry.next - 1))"
            // The initialiser refuses a range without a valid number, such as an empty one.
            entry.closed = try? NumberBlock(
                name: entry.isClosedWhole ? block.name : issued, restoreMark: Self.restoreMark)
            written[transaction.keyspace, default: [:]][block.name] = entry
            isNew = isNew || entry.closed != known?.closed
        }
        return isNew
    }

    private static func digits(_ number: Int) -> String {
        String(repeating: "0", count: max(0, 10 - "\(number)".count)) + "\(number)"
    }

    /// Those that a restored group gets, by key. PDS may have moved to a base that the restore lacks, so every base gets
    /// the blocks of such a one.
    ///
    /// - Parameter restored: the names of all groups.
    func rows(for group: KeyspaceID, among restored: Set<String>) -> [(key: Bytes, value: Bytes)] {
        guard group.isFHIR, !group.isShard || group == group.whole.shard(1) else { return [] }
        var rows: [Bytes: Bytes] = [:]
        for (base, own) in blocks where base == group || !restored.contains(base.name) {
            rows.merge(own) { $1 }
        }
        return rows.sorted { $0.key.lexicographicallyPrecedes($1.key) }
    }
}
