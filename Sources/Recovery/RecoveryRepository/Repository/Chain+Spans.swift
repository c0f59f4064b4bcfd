import BackupRepository
import Cryptography
import Primitives
import RecordModel

extension Chain {
    /// A recovery point with the segments that continue it without a gap. Every time from `start` through `end` can
    /// be restored from it.
    package struct Span: Sendable {
        package var point: Entry
        /// Indices of `entries`, which may include other points.
        package var following: Range<Int>
        package var end: UTCTime
        /// Later than `end` if the archive of a group is behind the others.
        package var lastCut: UTCTime
        /// The last of each keyspace that has existed in the span, by `Part.identity`.
        package var revisions: [String: Int64]

        /// No record changed, and no keyspace was deleted, between this time and the point's cut.
        package var start: UTCTime
        /// The span provably has every write with a timestamp up to this one; nil if no segment states such a time.
        package var settled: UTCTime?
    }

    /// One for each point that can be restored, oldest first.
    package var spans: [Span] {
        var spans: [Span] = entries.filter {
            $0.kind == .point && $0.sequence >= firstRestorable
                && ($0.base == nil || base(of: $0) != nil)
        }.map { span(of: $0, from: $0.archiveFrom) }
        if let index = idleSegmentBeforeLastPoint, let point = spans.last?.point,
            point.sequence == entries.last?.sequence,
            !spans.contains(where: { $0.following.contains(index) })
        {
            spans[spans.count - 1] = span(of: point, from: entries[index].sequence)
        }
        return spans
    }

    /// The index of a segment that was cut during the upload of the point that ends the chain, and has no later
    /// changes. The point's `archiveFrom` leaves it out, but until the next segment it has the archive's latest time.
    private var idleSegmentBeforeLastPoint: Int? {
        guard entries.count > 1, let point = entries.last, point.archiveFrom == point.sequence,
            !point.followsBreak
        else { return nil }
        let index: Int = entries.count - 2
        return entries[index].kind == .segment && entries[index].covered > point.covered
            ? index : nil
    }

    /// - Parameter from: the first manifest that may continue the point; nil for none.
    private func span(of point: Entry, from: UInt64?) -> Span {
        var reach = Reach(point)
        var span = Span(
            point: point, following: 0..<0, end: max(point.covered, point.lastWrite),
            lastCut: point.covered, revisions: reach.revisions, start: start(of: point))
        guard let from, let first = entries.firstIndex(where: { $0.sequence >= from })
        else { return span }
        // A cluster that is created again with the same flags has the same ID, but another key.
        var signer = point.origin == .scheduled ? point.signer : nil
        for index in first..<entries.count {
            let entry = entries[index]
            if entry.followsBreak, !entry.bridgesBreak, entry.sequence > from { break }
            guard entry.kind == .segment else { continue }
            guard entry.cluster == point.cluster,
                trust.isSameCluster(entry.signer, signer ?? entry.signer),
                reach.advance(over: entry)
            else { break }
            span.end = max(span.end, entry.complete)
            span.lastCut = max(span.lastCut, entry.covered)
            if let settled = entry.settled, entry.complete == entry.covered {
                span.settled = max(span.settled ?? settled, settled)
            }
            signer = entry.signer
            span.following = first..<index + 1
        }
        span.revisions = reach.revisions
        return span
    }

    /// A deletion leaves no write in the point, and may have happened just before its cut.
    private func start(of point: Entry) -> UTCTime {
        let before = entries.last { $0.origin.isCurrent && $0.covered < point.covered }
        guard point.origin.isCurrent, let before else { return point.lastWrite }
        func generation(of keyspace: String, in entry: Entry) -> Int {
            entry.parts.filter { $0.keyspaceName == keyspace }.generation
        }
        let hasDeletion = before.parts.contains { part in
            let name = part.keyspaceName
            // A manifest without families shows a split or merge only by its higher numbers.
            let isReplaced =
                part.isShard
                && (!point.parts(of: part.family).isEmpty
                    || generation(of: name, in: point) > generation(of: name, in: before))
            return point.part(part.identity) == nil && !isReplaced
        }
        return hasDeletion ? max(point.lastWrite, point.covered) : point.lastWrite
    }

    package func segments(of span: Span) -> [Entry] {
        entries[span.following].filter { $0.kind == .segment }
    }

    /// The periods that can be restored, in order and apart.
    package var restorable: [ClosedRange<UTCTime>] {
        UTCTime.union(spans.map { $0.start...$0.end })
    }
}

extension Chain {
    /// The spans that together cover most of a period, oldest first, and at least one. If an end of the period is in a
    /// gap, they include the span beyond that gap.
    package func route(from: UTCTime?, to: UTCTime?) throws(BackupProblem) -> [Span] {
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
    package func isPruned(between earlier: Entry, and later: Entry) -> Bool {
        let breaks = entries.filter {
            earlier.sequence < $0.sequence && $0.sequence <= later.sequence && $0.followsBreak
        }
        return !breaks.isEmpty && breaks.allSatisfy(\.followsPruning)
    }
}

extension Chain {
    package func unreachable(_ target: String, after sequence: UInt64, nearest: String)
        -> BackupProblem
    {
        let cause = problems.first { $0.sequence > sequence }.map { " (\($0.problem))" } ?? ""
        return BackupProblem(.unreachable, "\(target) is unreachable\(cause); \(nearest)")
    }

    package func unreachable(_ target: UTCTime, _ spans: [Span]) -> BackupProblem {
        let before = spans.filter { $0.end < target }.max { $0.end < $1.end }
        let nearest = [before?.end, spans.map(\.start).filter { $0 > target }.min()].compactMap {
            $0?.description
        }
        let lag = before.flatMap { target <= $0.lastCut ? segments(of: $0).last?.lag : nil }
        return unreachable(
            "\(target)", after: before?.point.sequence ?? 0,
            nearest: (lag.map { "\($0); " } ?? "") + "nearest reachable: "
                + nearest.joined(separator: " and "))
    }
}

extension ChainManifest.Keyspace {
    /// Versions that were replaced or deleted up to this revision may be gone.
    package func floor(in keyspace: KeyspaceID) -> Revision {
        Revision(historyFloor ?? (keyspace.retainsAllVersions ? 0 : compactRevision))
    }
}
