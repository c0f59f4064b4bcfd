import FHIRSearch
import NHSRecords
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import RecoveryRestore

/// Finds the writes by which an earlier revert brought excluded content back.
///
/// That happens if a reverted write had itself undone an excluded one. The revert's write then fits the restored record,
/// so the cluster would replay it.
final class ReturningForgeries {
    static let reason: String = "it is an earlier revert's, and brings back an excluded version"

    /// Of one record. The reconciliation has the same limit.
    private static let valuesMax: Int = 100_000

    /// The keys are the transactions' indices.
    private let found: ExternalSorter
    private let scratch: String

    init(scratch: String) { (self.scratch, found) = (scratch, ExternalSorter(scratch: scratch)) }

    func find(among later: LaterTransactions, isExcluded: (ArchivedTransaction) -> Bool)
        async throws
    {
        let changes: ExternalSorter = ExternalSorter(scratch: scratch)
        var index: UInt64 = 0
        try await later.forEach { transaction in
            defer { index += 1 }
            let (base, excluded): (KeyspaceID, Bool) = (
                transaction.keyspace.whole, isExcluded(transaction)
            )
            for change in transaction.changes
            where excluded || change.after.authorship.kind == .revert {
                if base.isFHIR, ReplayedRecords.isDerived(change.after.key, .nhs) { continue }
                var writer: ByteWriter = ByteWriter()
                writer.write(index)
                writer.write(UInt8(excluded ? 1 : 0))
                writer.write(Self.hash(of: change.before, in: base))
                writer.write(Self.hash(of: change.after, in: base))
                let name: Bytes = Bytes(base.name.utf8) + [0] + change.after.key
                try changes.add(key: name[...], value: writer.bytes[...])
            }
        }
        try select(from: try changes.cursor())
    }

    /// Returns a function that says whether a transaction was found, by its index. Indices must not decrease.
    func reader() throws -> (UInt64) throws -> Bool {
        let cursor: ExternalSorter.Cursor = try found.cursor()
        var next: ArraySlice<UInt8>? = try cursor.next()?.key
        return { index in
            guard next != nil else { return false }
            let wanted: ArraySlice<UInt8> = ExternalSorter.ordered(index)[...]
            while let key = next, compareBytes(key, wanted) < 0 { next = try cursor.next()?.key }
            return next == wanted
        }
    }

    private func select(from cursor: ExternalSorter.Cursor) throws {
        var current: ArraySlice<UInt8> = []
        var forged: Set<UInt64> = []
        // The content before the last unbroken series of excluded versions, and the content after it.
        var run: (before: UInt64, after: UInt64)?
        while let (name, value) = try cursor.next() {
            if name != current { (current, forged, run) = (name, [], nil) }
            var reader: ByteReader = ByteReader(value)
            let index: UInt64 = try reader.read(UInt64.self, "index")
            let isExcluded: Bool = try reader.read(UInt8.self, "exclusion") == 1
            let before: UInt64 = try reader.read(UInt64.self, "earlier content")
            let after: UInt64 = try reader.read(UInt64.self, "content")
            if isExcluded {
                let clean: UInt64? = run?.after == before ? run?.before : nil
                run = (clean ?? before, after)
                if forged.count < Self.valuesMax { forged.insert(after) }
            } else if forged.contains(after), after != run?.before {
                try found.add(key: ExternalSorter.ordered(index)[...])
            }
        }
    }

    /// Of the value as a revert copies it.
    private static func hash(of version: RecordVersion?, in keyspace: KeyspaceID) -> UInt64 {
        let value: Bytes? = version?.content.map {
            keyspace.isFHIR ? RevertScan.asNewFHIRVersion($0).value : $0.value
        }
        return UInt64(truncatingIfNeeded: value.hashValue)
    }
}
