import FHIRCore
import JSON
import Primitives
import RecordModel

/// Finds the steps of a revert in one keyspace of a backup, in key order. `RevertPlan` then checks them against
/// the cluster.
///
/// A revert undoes a key's last unbroken run of selected versions. It therefore returns to another author's version
/// that precedes the run, and keeps one that follows it. If the run has put the key under a lease, the deletion that
/// ends it belongs to the run, whenever it comes and whoever revokes the lease.
struct RevertScan {
    private let cursor: RowCursor
    private let keyspace: KeyspaceID
    private let period: ClosedRange<UTCTime>
    private let selection: RecordScope
    private let restoredThrough: (ArraySlice<UInt8>) -> Revision

    init(
        _ source: any RestoreSource, _ keyspace: KeyspaceID, undoing period: ClosedRange<UTCTime>,
        _ selection: RecordScope
    ) throws {
        cursor = try RowCursor.whole(keyspace, of: source)
        self.keyspace = keyspace
        self.period = period
        restoredThrough = source.restoredThrough(
            in: try WholeKeyspace.part(keyspace, of: source))
        self.selection = selection
    }

    /// nil after the last step.
    func next() async throws -> RevertPlan.Step? {
        while true {
            var (previous, before, last): (RowView?, RowView?, RowView?)
            var isInRun = false
            var leasedPut: Revision?
            let newest = try await cursor.nextKey { row in
                let endsLease =
                    isInRun && row.isDeletion && !row.isExpunge && previous?.lease != LeaseID.none
                let isSelected =
                    period.contains(UTCTime(microseconds: row.microseconds))
                    && selection.actors.includes(row.actor)
                    && row.modRevision > restoredThrough(row.key)
                if isSelected, !isInRun { before = previous }
                if isSelected || endsLease {
                    last = row
                    let put = endsLease ? previous : row
                    leasedPut = put?.lease == LeaseID.none ? nil : put?.modRevision
                }
                (previous, isInRun) = (row, isSelected || endsLease)
            }
            guard let newest else { return nil }
            // Keys that start with `$` are the FHIR layer's own: delivery positions and export jobs.
            // Unique parameters are in force only while `$unique` exists.
            guard let last, last.key.starts(with: selection.prefix),
                !keyspace.isFHIR || last.key.first != UInt8(ascii: "$")
                    || last.isDeletion && last.key.elementsEqual("$unique".utf8)
            else { continue }
            guard var step = try step(from: last, to: before, newest: newest) else { continue }
            step.leasedPut = leasedPut?.rawValue
            return step
        }
    }

    /// - Parameters:
    ///   - last: the run's last version.
    ///   - before: the version before the run.
    private func step(from last: RowView, to before: RowView?, newest: RowView) throws -> RevertPlan
        .Step?
    {
        let earlier = try before?.record().map {
            keyspace.isFHIR ? Self.asNewFHIRVersion($0) : $0
        }
        var action: RevertPlan.Action = earlier == nil ? .delete : .restore
        if newest.modRevision != last.modRevision { action = .keepChangedLater }
        if (earlier == nil ? last.lease : before?.lease) != LeaseID.none { action = .keepLeased }
        if last.isExpunge { action = .keepExpunged }
        // Created and deleted within the run, and not seen since.
        if last.isDeletion, action == .delete { return nil }
        return RevertPlan.Step(
            keyspace: keyspace, key: Bytes(last.key), action: action,
            expected: last.isDeletion ? 0 : last.modRevision.rawValue, earlier: earlier,
            deletion: last.isDeletion ? last.modRevision.rawValue : nil,
            undone: try last.record()?.value)
    }

    /// A reference to a version from the same transaction is stored relative to the record's own revision
    /// (docs/formats/fhir-records.md).
    private static func asNewFHIRVersion(_ record: Record) -> Record {
        guard let resource = ResourceKey(record.key) else { return record }
        var record = record
        record.terms.removeAll { $0.name == fhirMethodTerm }
        // Release 0.1.0 let the key-value APIs put a resource.
        record.contentType = []
        if record.terms.isEmpty {
            record.terms = [
                IndexTerm(name: Bytes("\(resource.type)._id".utf8), value: Bytes(resource.id.utf8))
            ]
        }
        if ReferenceResolver.mayHaveOwnVersion(record.value),
            var tree = (try? JSONParser.parse(record.value))?.object
        {
            ReferenceResolver.fillOwnVersion(&tree, "\(record.modRevision)")
            record.value = JSONValue.object(tree).serialized()
        }
        return record
    }
}
