import FHIRSearch
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import SpineClient

/// The holds and marks for the records that a revert writes. A record that it keeps loses no protection.
package final class RevertHolds {
    private let selected: ExternalSorter
    private let workspace: Workspace
    package private(set) var bases: Set<KeyspaceID> = []
    package private(set) var marks = 0
    /// Without the marks.
    package var count: Int { selected.count - marks }

    /// - Parameter holds: for the period's transactions.
    package init(_ holds: LaterHolds, undoneBy plan: RevertPlan, workspace: Workspace) async throws
    {
        (selected, self.workspace) = (ExternalSorter(scratch: workspace.scratch), workspace)
        // By record: first what the plan leaves of it, if it writes it, and then its holds.
        let joined = ExternalSorter(scratch: workspace.scratch)
        try await plan.forEach { step in
            guard step.isWrite, step.keyspace.isFHIR else { return }
            var value = ByteWriter()
            value.writeLengthPrefixed(Bytes())
            value.write(step.action == .restore ? step.earlier?.modRevision.rawValue ?? 0 : 0)
            value.write(step.action == .restore || step.action == .delete)
            try joined.add(
                key: LaterHolds.place(step.keyspace, step.key)[...], value: value.bytes[...])
        }
        try holds.forEach { group, hold in
            let merged = hold.reasons == [.mergeTarget] ? hold.linked.first : nil
            let changed: Bytes =
                merged.map { Bytes("Patient/\($0)".utf8) } ?? hold.markedRecord ?? hold.resourceKey
            var value = ByteWriter()
            value.writeLengthPrefixed(LaterHolds.place(group, hold.key))
            value.writeLengthPrefixed(hold.value)
            try joined.add(key: LaterHolds.place(group, changed)[...], value: value.bytes[...])
        }
        let cursor = try joined.cursor()
        var written: ArraySlice<UInt8>?
        var (restored, isReplaced): (Revision, Bool) = (.none, false)
        while let (record, entry) = try cursor.next() {
            var reader = ByteReader(entry)
            let place = try reader.readLengthPrefixed("key")
            if place.isEmpty {
                restored = Revision(try reader.read(Int64.self, "revision"))
                (written, isReplaced) = (record, try reader.readBool("replaced"))
                continue
            }
            guard record == written else { continue }
            let value = try reader.readLengthPrefixed("value")
            let (group, hold) = try LaterHolds.decode(place, value)
            // The restored version has the earlier writes, and an amended record has all the honest ones.
            guard hold.revision > restored, isReplaced || hold.mark == nil else { continue }
            bases.insert(group.whole)
            if hold.mark != nil { marks += 1 }
            try selected.add(key: place, value: value)
        }
    }

    /// Call it before the plan is applied.
    ///
    /// - Parameter clients: one for each of `bases`.
    package func place(through clients: [KeyspaceID: SpineClient]) async throws {
        var (batch, group, done) = ([RecoveryHold](), KeyspaceID.fhir, 0)
        func flush() async throws {
            guard !batch.isEmpty else { return }
            guard let client = clients[group.whole] else {
                preconditionFailure("no client for \(group)")
            }
            try await client.placeHolds(
                batch, in: group.isShard ? Chain.shardNumber(of: group.name) : 1)
            (done, batch) = (done + batch.count, [])
            workspace.progress("placing holds", done, of: selected.count)
        }
        let cursor = try selected.cursor()
        while let (place, value) = try cursor.next() {
            let (next, hold) = try LaterHolds.decode(place, value)
            if next != group || batch.count == RecoveryHold.batchMax { try await flush() }
            group = next
            batch.append(hold)
        }
        try await flush()
    }
}
