import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

/// Counts the changes of each keyspace along an `ArchiveWalk`, for a `Timeline`.
///
/// A recovery point holds the history that its keyspaces retain, which usually includes the changes of the gap before
/// it. Where it does not, the records on both sides of the gap are compared.
final class DamageScan {
    struct Findings {
        var series: [Timeline.Series] = []
        var outliers: [Outlier] = []
        var gaps: [Timeline.Gap] = []
        var notes: [String] = []
    }

    /// One incarnation, as of the last span that has it.
    private struct Followed {
        var counter: ChangeCounter
        var keyspace: WholeKeyspace
        /// The revision at which its last restore resumed; `Revision.none` without one.
        var resumed: Revision
        /// When the last manifest with the keyspace was cut.
        var lastSeen: UTCTime
        /// When the first complete manifest without it was made.
        var goneBy: UTCTime?

        /// Whether it was restored from a backup of `other`, was only read, and was deleted while `other` remained.
        func isInspectionCopy(of other: Followed) -> Bool {
            counter.lastClientWrite <= resumed && other.resumed < resumed
                && (other.goneBy == nil || lastSeen < other.lastSeen)
                && counter.sample.isMostly(in: other.counter.sample)
        }
    }

    private let chain: Chain
    private let grid: Timeline.Grid
    private let selection: RecordScope
    private let identities: [AgeIdentity]
    private let workspace: Workspace
    private var followed: [String: Followed] = [:]
    private var gaps: [Timeline.Gap] = []
    private var retention: RetentionScan

    init(
        _ chain: Chain, _ grid: Timeline.Grid, _ selection: RecordScope,
        _ identities: [AgeIdentity], _ workspace: Workspace
    ) {
        self.chain = chain
        self.grid = grid
        self.selection = selection
        self.identities = identities
        self.workspace = workspace
        retention = RetentionScan(grid, selection)
    }

    /// - Parameter route: from `Chain.route`.
    func read(_ route: [Chain.Span]) async throws {
        let walk = ArchiveWalk(keepsRows: true, identities, workspace)
        try await walk.follow(route, of: chain) { try await read($0, $1) }
    }

    private func read(_ leg: ArchiveWalk.Leg, _ keyspaces: [ArchiveWalk.Keyspace]) async throws {
        let (span, manifests) = (leg.span, leg.plan.manifests)
        let gapStart = leg.previous?.end ?? grid.from.adding(microseconds: -1)
        let isSameCluster = span.point.cluster == leg.previous?.point.cluster ?? span.point.cluster
        let isPruned = isSameCluster && gapStart < span.start && leg.followsPruning
        var unexamined: Set<String> = []
        var present: Set<String> = []
        for one in keyspaces where selection.includes(one.whole.id) {
            let (keyspace, identity, source) = (one.whole, one.identity, one.source)
            let counter =
                followed[identity]?.counter ?? ChangeCounter(keyspace.id, grid, selection.actors)
            for part in one.parts {
                let isComplete =
                    isSameCluster && part.continues(part.earlier, hasGap: gapStart < span.start)
                if !isComplete { unexamined.insert(keyspace.id.name) }
                var beforeGap: (rows: RowCursor, time: UTCTime)?
                if let old = part.earlierRows, !isComplete, span.point.origin.isCurrent,
                    grid.mayInclude(after: gapStart, by: span.point.covered)
                {
                    beforeGap = (old.cursor(), gapStart)
                }
                try await counter.count(
                    part.rows.cursor(), of: part.rows.layout.id, after: part.earlier,
                    restoredThrough: part.rows.restoredThrough, comparingWith: beforeGap,
                    prunedThrough: isPruned && beforeGap != nil ? span.start : nil,
                    workspace)
            }
            let resumed = keyspace.shards.map {
                source.keyspaces[$0.index].point.skippedRevisions.end
            }
            let family = source.parts[keyspace.shards[0].index].family
            let last = manifests.lastIndex { !$0.parts(of: family).isEmpty } ?? 0
            followed[identity] = Followed(
                counter: counter, keyspace: keyspace, resumed: resumed.min() ?? .none,
                lastSeen: manifests[last].parts(of: family).map(\.covered).min()
                    ?? manifests[last].covered,
                goneBy: manifests.dropFirst(last + 1).first?.created)
            present.insert(identity)
        }
        for (identity, absent) in followed where !present.contains(identity) && absent.goneBy == nil
        {
            if span.point.origin.isCurrent {
                followed[identity]?.goneBy = span.point.created
            } else {
                unexamined.insert(absent.keyspace.id.name)
            }
        }
        if gapStart < span.start || !unexamined.isEmpty {
            let end = gapStart < span.start ? span.start : max(gapStart, span.point.covered)
            if grid.mayInclude(after: gapStart, by: end) {
                gaps.append(
                    Timeline.Gap(
                        from: gapStart, to: end, unexamined: unexamined.sorted(),
                        pruned: isPruned ? true : nil))
            }
        }
        try await retention.read(leg.plan, chain, identities, workspace)
    }

    /// - Parameter isAtEnd: whether the period reaches to the end of the archive.
    func finish(isAtEnd: Bool) throws(BackupProblem) -> Findings {
        if let named = selection.keyspace, followed.isEmpty {
            throw BackupProblem(.missing, "the backup holds no keyspace \(named) at that time")
        }
        var found = Findings(gaps: gaps)
        var events = retention.outliers
        for (_, one) in followed.sorted(by: { $0.key < $1.key }) {
            let (groups, total) = one.counter.series
            found.series += [total] + groups
            found.outliers += Outlier.find(in: groups, total: total)
            found.notes += one.counter.notes
            guard let goneBy = one.goneBy, one.counter.hasVersions,
                grid.mayInclude(after: one.lastSeen, by: goneBy)
            else { continue }
            if let original = followed.values.filter(one.isInspectionCopy).map(\.keyspace.id).min()
            {
                found.notes.append(
                    "keyspace \(one.keyspace.id), an unchanged restored copy of \(original), was deleted after \(one.lastSeen)"
                )
                continue
            }
            events.append(
                Outlier(
                    .keyspaceDeletion, of: one.keyspace.id, after: one.lastSeen,
                    count: one.counter.liveRecords, grid))
        }
        found.notes += retention.notes
        for event in events {
            guard selection.actors.includes(nil) else {
                found.notes.append("\(event), by a user whom the archive does not name")
                continue
            }
            var cell = Timeline.Cell()
            cell.add(.init(count: event.count, first: event.onset.microseconds), as: event.kind)
            found.series.append(
                .init(keyspace: event.keyspace, group: event.group, cells: [event.interval: cell]))
            found.outliers.append(event)
        }
        if isAtEnd, let end = chain.entries.map(\.covered).max(), grid.to < end {
            let names = Set(followed.values.filter { $0.goneBy == nil }.map(\.keyspace.id.name))
            found.gaps.append(Timeline.Gap(from: grid.to, to: end, unexamined: names.sorted()))
        }
        return found
    }
}
