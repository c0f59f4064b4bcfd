import BackupRepository
import Cryptography
import Primitives
import RecordModel

extension Chain {
    /// The spans that together cover most of a period, oldest first, and at least one. If an end of the period is in a
    /// gap, they include the span beyond that gap.
    func route(from: UTCTime?, to: UTCTime?) throws(BackupProblem) -> [Span] {
        try requireNoFork()
        let all = spans
        // One member's point may lack keyspaces and writes, so it counts only after the end of the others.
        let currentEnd = all.filter(\.point.origin.isCurrent).map(\.end).max()
        let usable = all.filter { span in
            span.point.origin.isCurrent || currentEnd.map { $0 < span.end } ?? true
        }
        guard let oldest = usable.first else {
            throw problems.first?.problem
                ?? BackupProblem(.unreachable, "the repository has no complete recovery point")
        }
        let begun = usable.filter { span in from.map { span.point.covered <= $0 } ?? false }
        var last = begun.reversed().max { $0.end < $1.end } ?? oldest
        var route = [last]
        while to.map({ last.end < $0 }) ?? true {
            let end = last.end
            let next = usable.filter { $0.end > end }.min {
                (max($0.start, end), $1.end) < (max($1.start, end), $0.end)
            }
            guard let next else { break }
            route.append(next)
            last = next
        }
        if let to, last.end < to { throw unreachable(to, all) }
        return route
    }

    /// Whether manifests between two points are absent, and pruning explains all of them.
    fileprivate func isPruned(between earlier: Entry, and later: Entry) -> Bool {
        let breaks = entries.filter {
            earlier.sequence < $0.sequence && $0.sequence <= later.sequence && $0.followsBreak
        }
        return !breaks.isEmpty && breaks.allSatisfy(\.followsPruning)
    }
}

/// Follows each keyspace through a chain's spans, across new recovery points, splits, merges and gaps.
///
/// A recovery point holds the history that its keyspaces retain, which usually includes the changes of the gap before
/// it. Where it does not, the records on both sides of the gap are compared.
final class ArchiveWalk {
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
        var source: ChainSource
        /// When the last manifest with the keyspace was cut.
        var lastSeen: UTCTime
        /// When the first complete manifest without it was made.
        var goneBy: UTCTime?

        /// The revision at which its last restore resumed; `Revision.none` without one.
        var resumed: Revision {
            keyspace.shards.map { source.keyspaces[$0.index].point.skippedRevisions.end }.min()
                ?? .none
        }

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
    private var previous: Chain.Span?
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

    /// - Parameter span: the next one of `Chain.route`.
    func read(_ span: Chain.Span) async throws {
        var plan = RestorePlan(span, chain)
        (plan.keepsErased, plan.allowsPartialTransactions) = (true, true)
        let source = try await ChainSource(
            plan, in: chain, identities: identities, workspace: workspace)
        let manifests = plan.manifests
        let gapStart = previous?.end ?? grid.from.adding(microseconds: -1)
        let isSameCluster = span.point.cluster == previous?.point.cluster ?? span.point.cluster
        let isPruned =
            isSameCluster && gapStart < span.start
            && previous.map { chain.isPruned(between: $0.point, and: span.point) } == true
        var unexamined: Set<String> = []
        var present: Set<String> = []
        for keyspace in try WholeKeyspace.all(in: source) where selection.includes(keyspace.id) {
            let identity = keyspace.identity(in: source)
            let earlier = followed[identity]
            let counter = earlier?.counter ?? ChangeCounter(keyspace.id, grid, selection.actors)
            for part in keyspace.orderedParts {
                let old = earlier?.keyspace.orderedParts.first { $0.id == part.id }
                let isComplete =
                    isSameCluster
                    && Self.continues(old, part, in: source, hasGap: gapStart < span.start)
                if !isComplete { unexamined.insert(keyspace.id.name) }
                var beforeGap: (rows: RowCursor, time: UTCTime)?
                if let earlier, let old, !isComplete, span.point.origin.isCurrent,
                    grid.mayInclude(after: gapStart, by: span.point.covered)
                {
                    beforeGap = (old.cursor { try earlier.source.rows(at: $0) }, gapStart)
                }
                try await counter.count(
                    part.cursor { try source.rows(at: $0) }, of: part.id, after: old,
                    restoredThrough: source.restoredThrough(in: part), comparingWith: beforeGap,
                    prunedThrough: isPruned && beforeGap != nil ? span.start : nil,
                    workspace)
            }

            let family = source.parts[keyspace.shards[0].index].family
            let last = manifests.lastIndex { !$0.parts(of: family).isEmpty } ?? 0
            followed[identity] = Followed(
                counter: counter, keyspace: keyspace, source: source,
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
        try await retention.read(plan, chain, identities, workspace)
        previous = span
    }

    /// Whether a point has every change of a keyspace since an earlier span's end, or since the keyspace's creation.
    static func continues(
        _ earlier: WholeKeyspace?, _ keyspace: WholeKeyspace, in source: ChainSource,
        hasGap: Bool
    ) -> Bool {
        let reached =
            earlier?.shards ?? [
                WholeKeyspace.Shard(index: 0, keys: .everything, revision: .initial)
            ]
        return keyspace.shards.allSatisfy { shard in
            let group = source.groups[shard.index]
            return reached.allSatisfy { old in
                guard let keys = old.keys.intersection(shard.keys),
                    let floor = group.floorInPoint(of: keys)
                else { return true }
                return old.revision <= shard.revision && (!hasGap || floor <= old.revision)
            }
        }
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

extension ChainManifest.Keyspace {
    /// Versions that were replaced or deleted up to this revision may be gone.
    func floor(in keyspace: KeyspaceID) -> Revision {
        Revision(historyFloor ?? (keyspace.retainsAllVersions ? 0 : compactRevision))
    }
}
