import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

/// A restored cluster's backups begin after its restore, but their first point has the history that it brought back or
/// replayed. No moment of that history can be restored. A revert needs only each record's versions, and so can undo it.
extension Chain {
    /// The first span with records, if it is a restored cluster's and begins at or after the time. Backups that were
    /// enabled before the restore have an empty point first.
    package func restoredSpan(after time: UTCTime) async throws -> Span? {
        let spans: [Span] = spans
        // A restored keyspace's revisions resume at the time, in microseconds.
        func resumesLater(_ part: Part) -> Bool {
            part.replicas == nil
                && part.revisions.upperBound >= max(1 << 48, Int64(clamping: time.microseconds))
        }
        let index: Int? = spans.firstIndex {
            $0.point.parts.contains { $0.revisions.upperBound > 1 }
        }
        guard let index else {
            guard entries.last?.parts.contains(where: resumesLater) == true else { return nil }
            throw BackupProblem(
                .unreachable,
                "\(time) precedes this cluster's restore, whose history no recovery point has yet; run `spinectl backup now`, and repeat this command when the point is complete"
            )
        }
        let first: Span = spans[index]
        guard time <= first.start, index == 0 || first.point.parts.contains(where: resumesLater)
        else { return nil }
        let isRestored: Bool = try await manifest(of: first.point).keyspaces.contains {
            $0.created == nil && $0.point?.skippedRevisions.gaps.isEmpty == false
        }
        return isRestored ? first : nil
    }
}

extension ChainSource {
    /// Refuses if a keyspace may have compacted a version that was replaced since the time. A revert would then miss
    /// deletions, and take an overwritten record for a new one.
    ///
    /// - Parameter keyspace: nil for all.
    func requireHistory(since time: UTCTime, of keyspace: KeyspaceID?) async throws {
        var compacted: Set<String> = []
        for (index, group) in groups.enumerated() {
            let whole: KeyspaceID = keyspaces[index].id.whole
            guard keyspace ?? whole == whole, let floor = group.floorInPoint(of: .everything),
                floor > .initial
            else { continue }
            // Revisions rise with time, so any earlier version at or above the floor shows that the floor is earlier too.
            let rows = RowCursor(try rows(at: index))
            var isProved: Bool = false
            while !isProved, let row = try await rows.next() {
                isProved = row.modRevision >= floor && row.microseconds < time.microseconds
            }
            if !isProved { compacted.insert(whole.name) }
        }
        guard !compacted.isEmpty else { return }
        throw BackupProblem(
            .unreachable,
            "the backups begin after \(time), and the history since then is compacted in \(compacted.sorted().joined(separator: ", ")). "
                + "Revert each other keyspace with `spinectl backup revert --keyspace`. For these, add --restored-cluster and the earlier cluster's --repository, or recover from that into a new cluster"
        )
    }
}
