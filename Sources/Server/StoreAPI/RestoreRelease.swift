import MultiRaft
import Primitives
import RecordModel
import RecordStore

/// A restored cluster may be a drill, or not yet checked. It delivers no FHIR notifications until an operator writes
/// these records of the `system` keyspace (`spinectl backup release`).
package enum RestoreRelease {
    package static let key = Bytes("restore/released".utf8)
    /// For the created FHIR bases, whose members need not have a replica of `fhir`.
    package static let basesKey = Bytes("restore/released-bases".utf8)

    /// Identifies the keyspace's last restore; nil if it was never restored.
    package static func value(for reader: RecordReader) -> Bytes? {
        reader.hasRestoredRecords && !reader.wasLoaded
            ? Bytes("\(reader.skippedRevisions.end)".utf8) : nil
    }

    /// A line of the record under `basesKey`. It releases the restores that had ended at `revision`.
    package static func line(base: KeyspaceID, incarnation: UInt64, revision: Revision) -> Bytes {
        Bytes("\(base.name) \(incarnation) \(revision.rawValue)\n".utf8)
    }

    fileprivate static func revision(of base: KeyspaceID, incarnation: UInt64, in lines: Bytes)
        -> Revision?
    {
        let prefix = "\(base.name) \(incarnation) ".utf8
        return lines.split(separator: 0x0A).first { $0.starts(with: prefix) }
            .flatMap { Int64(String(decoding: $0.dropFirst(prefix.count), as: UTF8.self)) }
            .map { Revision($0) }
    }
}

extension Store {
    /// Whether the base may deliver FHIR notifications, as far as this member has applied. False if that is not known.
    package func isReleased(_ base: KeyspaceID, _ context: RequestContext) async -> Bool {
        let read = await value(.serializable, context.with(base)) {
            (RestoreRelease.value(for: $0), $0.skippedRevisions.end)
        }
        guard case .success((let restore, let resumed)) = read else { return false }
        guard let restore else { return true }
        let key = base.isPlaced ? RestoreRelease.basesKey : RestoreRelease.key
        let record = await value(.serializable, context.with(.system)) {
            try? $0.record(key)?.value
        }
        guard case .success(let released?) = record else { return false }
        guard base.isPlaced else { return released == restore }
        guard case .success(let report) = await keyspaces(linearizable: false, context),
            let placement = report.placements.first(where: { $0.group == base.group }),
            let revision = RestoreRelease.revision(
                of: base, incarnation: placement.incarnation, in: released)
        else { return false }
        return resumed <= revision
    }
}
