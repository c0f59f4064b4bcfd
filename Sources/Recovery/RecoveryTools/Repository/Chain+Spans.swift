import BackupRepository
import Cryptography
import Primitives

extension Chain {
    /// A recovery point with the segments that continue it without a gap. Every time from `start` through `end` can
    /// be restored from it.
    package struct Span: Sendable {
        package var point: Entry
        /// Indices of `entries`, which may include other points.
        var following: Range<Int>
        package var end: UTCTime
        /// Later than `end` if the archive of a group is behind the others.
        var lastCut: UTCTime
        /// The last of each keyspace that has existed in the span, by `Part.identity`.
        package var revisions: [String: Int64]

        /// No record changed, and no keyspace was deleted, between this time and the point's cut.
        package var start: UTCTime
        /// The span provably has every write with a timestamp up to this one; nil if no segment states such a time.
        var settled: UTCTime?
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
            // Manifests of release 0.2.0 show a split or merge only by its higher numbers.
            let isReplaced =
                part.isShard
                && (!point.parts(of: part.family).isEmpty
                    || generation(of: name, in: point) > generation(of: name, in: before))
            return point.part(part.identity) == nil && !isReplaced
        }
        return hasDeletion ? max(point.lastWrite, point.covered) : point.lastWrite
    }

    func segments(of span: Span) -> [Entry] {
        entries[span.following].filter { $0.kind == .segment }
    }

    /// The periods that can be restored, in order and apart.
    package var restorable: [ClosedRange<UTCTime>] {
        UTCTime.union(spans.map { $0.start...$0.end })
    }
}
