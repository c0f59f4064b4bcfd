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
        /// The last of each keyspace that has existed in the span, by `Part.identity`.
        package var revisions: [String: Int64]

        /// No record changed, and no keyspace was deleted, between this time and the point's cut.
        package var start: UTCTime
    }

    /// One for each point, oldest first.
    package var spans: [Span] {
        entries.filter { $0.kind == .point }.map { point in
            var span = Span(
                point: point, following: 0..<0, end: max(point.covered, point.lastWrite),
                revisions: Dictionary(
                    point.parts.map { ($0.identity, $0.revisions.upperBound) },
                    uniquingKeysWith: max), start: start(of: point))
            guard let from = point.archiveFrom,
                let first = entries.firstIndex(where: { $0.sequence >= from })
            else { return span }
            // A cluster that is created again with the same flags has the same ID, but another key.
            var signer = point.origin == .scheduled ? point.signer : nil
            for index in first..<entries.count {
                let entry = entries[index]
                if entry.followsBreak, entry.sequence > from { break }
                guard entry.kind == .segment else { continue }
                // Only a point has the records that a new shard has copied.
                let shards = entry.parts.filter { $0.name.utf8.contains(UInt8(ascii: ".")) }
                if entry.covered > point.covered,
                    shards.contains(where: { point.part($0.identity) == nil })
                {
                    break
                }
                // A hole before the cut, in a keyspace that the point lacks, is in one that has been deleted.
                for part in entry.parts
                where entry.covered <= point.covered && point.part(part.identity) == nil
                    && part.revisions.lowerBound > span.revisions[part.identity] ?? .max
                {
                    span.revisions[part.identity] = nil
                }
                // A keyspace that is created after the point starts empty. One that was deleted before the point is
                // still in the segments from that time.
                let parts = entry.parts.filter {
                    span.revisions[$0.identity] != nil || $0.revisions.lowerBound <= 1
                        || entry.sequence > point.sequence
                }
                guard entry.cluster == point.cluster, entry.signer == signer ?? entry.signer,
                    parts.allSatisfy({ $0.revisions.lowerBound <= span.revisions[$0.identity] ?? 1 }
                    )
                else { break }
                for part in parts {
                    span.revisions[part.identity] = max(
                        part.revisions.upperBound, span.revisions[part.identity] ?? 1)
                }
                span.end = max(span.end, entry.covered)
                signer = entry.signer
                span.following = first..<index + 1
            }
            return span
        }
    }

    /// A deletion leaves no write in the point, and may have happened just before its cut.
    private func start(of point: Entry) -> UTCTime {
        let before = entries.last { $0.origin.isCurrent && $0.covered < point.covered }
        guard point.origin.isCurrent, let before else { return point.lastWrite }
        func lastShard(of keyspace: String, in entry: Entry) -> Int {
            entry.parts.filter { $0.keyspaceName == keyspace }
                .compactMap { Int($0.name.dropFirst(keyspace.count + 1)) }.max() ?? 0
        }
        let hasDeletion = before.parts.contains { part in
            // A split or merge replaces shards by others with higher numbers.
            let name = part.keyspaceName
            let isReplaced =
                part.name != name
                && lastShard(of: name, in: point) > lastShard(of: name, in: before)
            return point.part(part.identity) == nil && !isReplaced
        }
        return hasDeletion ? max(point.lastWrite, point.covered) : point.lastWrite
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
