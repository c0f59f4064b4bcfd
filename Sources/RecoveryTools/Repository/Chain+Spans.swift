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
        /// At `end`, in the order of `keyspaces`.
        package var revisions: [Int64]

        /// No record changed between this time and the point's cut.
        package var start: UTCTime { point.lastWrite }
    }

    /// One for each point, oldest first.
    package var spans: [Span] {
        entries.filter { $0.kind == .point }.map { point in
            var span = Span(
                point: point, following: 0..<0, end: max(point.covered, point.lastWrite),
                revisions: point.revisions.map(\.upperBound))
            guard let from = point.archiveFrom,
                let first = entries.firstIndex(where: { $0.sequence >= from })
            else { return span }
            // A cluster that is created again with the same flags has the same ID, but another key.
            var signer = point.origin == .scheduled ? point.signer : nil
            for index in first..<entries.count {
                let entry = entries[index]
                if entry.followsBreak, entry.sequence > from { break }
                guard entry.kind == .segment else { continue }
                guard entry.cluster == point.cluster, entry.signer == signer ?? entry.signer,
                    zip(entry.revisions, span.revisions).allSatisfy({ $0.lowerBound <= $1 })
                else { break }
                span.revisions = zip(entry.revisions, span.revisions).map { max($0.upperBound, $1) }
                span.end = max(span.end, entry.covered)
                signer = entry.signer
                span.following = first..<index + 1
            }
            return span
        }
    }

    func segments(of span: Span) -> [Entry] {
        entries[span.following].filter { $0.kind == .segment }
    }

    /// The periods that can be restored, in order and apart.
    package var restorable: [ClosedRange<UTCTime>] {
        var periods: [ClosedRange<UTCTime>] = []
        for span in spans.sorted(by: { $0.start < $1.start }) {
            if let last = periods.last, span.start <= last.upperBound {
                periods[periods.count - 1] = last.lowerBound...max(last.upperBound, span.end)
            } else {
                periods.append(span.start...span.end)
            }
        }
        return periods
    }
}
