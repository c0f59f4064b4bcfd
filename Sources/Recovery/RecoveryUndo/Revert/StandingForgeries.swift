import BackupRepository
import FHIRSearch
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import SpineClient

/// The marks for the selected versions whose effects outlast a revert, so that readers of those records are warned.
final class StandingForgeries {
    private var marks: [KeyspaceID: ExternalSorter] = [:]
    private let scratch: String

    init(scratch: String) { self.scratch = scratch }

    /// Takes a step that has been compared with the cluster.
    func add(_ step: RevertPlan.Step) throws {
        try add(try step.marks(), in: step.keyspace.whole)
    }

    func add(_ found: [RecoveryHold], in base: KeyspaceID) throws {
        for mark in found {
            let sorter: ExternalSorter = marks[base] ?? ExternalSorter(scratch: scratch)
            try sorter.add(key: mark.key[...], value: mark.value[...])
            marks[base] = sorter
        }
    }

    /// It may be repeated.
    func placeMarks(on cluster: any ClusterAccess) async throws {
        for base in marks.keys {
            try await cluster.run(keyspace: base.name) { client in
                do {
                    try await forEachBatch(in: base) { try await client.place(marks: $0) }
                } catch let error as SpineError where error.cause == .permissionDenied {
                    throw BackupProblem(
                        .refused,
                        "the patients of the kept records in \(base) cannot be marked (\(error.message)), so no record was changed; have read and write permission on all of \(base) granted, or add --no-holds"
                    )
                }
            }
        }
    }

    /// Each mark comes once.
    func forEachBatch(in base: KeyspaceID, _ body: ([RecoveryHold]) async throws -> Void)
        async throws
    {
        guard let cursor = try marks[base]?.cursor() else { return }
        var (batch, last): ([RecoveryHold], ArraySlice<UInt8>) = ([], [])
        while let (key, value) = try cursor.next() {
            guard key != last, let mark = RecoveryHold(key: Bytes(key), value: Bytes(value)) else {
                continue
            }
            if batch.count == RecoveryHold.batchMax {
                try await body(batch)
                batch = []
            }
            batch.append(mark)
            last = key
        }
        try await body(batch)
    }
}

extension RevertPlan.Step {
    /// On the patients before and after each selected version that stays in effect, and on those of the newest version.
    ///
    /// They stand for the selected versions, because a replay lifts the marks of the honest ones.
    func marks() throws -> [RecoveryHold] {
        guard keyspace.isFHIR, !isOutside, !isErased, isKept || doubt != nil else { return [] }
        // A run that ends the archived history stays if its record is kept.
        let staying: [Bytes] = isKept && archived.lowerBound == archived.upperBound ? run : []
        var latest: ArraySlice<UInt8> = newest[...]
        let current: RecordVersion? = latest.isEmpty ? nil : try RowView(taking: &latest).decoded()
        var found: Set<RecoveryHold> = []
        for pair in newest.isEmpty ? staying : builtOn + staying {
            var rows: ArraySlice<UInt8> = pair[...]
            let after: RecordVersion = try RowView(taking: &rows).decoded()
            let before: RecordVersion? = rows.isEmpty ? nil : try RowView(taking: &rows).decoded()
            found.formUnion(RecoveryHold.marks(before: before, after: after))
            found.formUnion(RecoveryHold.marks(before: current, after: after))
        }
        return Array(found)
    }
}
