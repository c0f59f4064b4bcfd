import Primitives
import RecoveryAnalysis

/// The writes and deletions of each author over time, small enough for a plan.
package struct AuthorTimeline: Codable, Hashable, Sendable {
    package struct Author: Codable, Hashable, Sendable {
        /// A user, `unnamed` or `others`.
        package var name: String
        /// The changes have the mark of a revert or a replay. The same user's direct changes are another author.
        package var isRecovery: Bool
        /// One count for each interval.
        package var writes: [Int]
        package var deletions: [Int]
    }

    package static let authorsMax = 20
    package static let intervalsMax = 120
    /// Stands for the server's own writes, and for all writes while authentication is off.
    package static let unnamed = "(none)"
    /// Stands for the authors beyond `authorsMax`.
    package static let others = "(others)"

    /// The start of the first interval.
    package var from: UTCTime
    /// Within the last interval.
    package var to: UTCTime
    package var intervalSeconds: Double
    package var authors: [Author]
}

extension AuthorTimeline {
    /// Joins neighbouring intervals and adds their counts, so no change is lost.
    ///
    /// - Parameter preferred: users who get a row of their own however little they wrote, such as the excluded ones.
    ///   The outliers' suspects and the authors of reverts are preferred too.
    package init(_ timeline: Timeline, preferring preferred: [String] = []) {
        let joined: Int = (timeline.intervals + Self.intervalsMax - 1) / Self.intervalsMax
        let zeros: [Int] = Array(repeating: 0, count: (timeline.intervals + joined - 1) / joined)
        let first: Set<String> = Set(preferred + timeline.outliers.flatMap(\.suspects))
        func isPreferred(_ share: ActorTally.Share) -> Bool {
            share.recovery == .revert || share.recovery == nil && first.contains(share.name)
        }
        let shares: [ActorTally.Share] = timeline.actors(since: 0).all
        var authors: [Author] = []
        var rows: [ActorTally.Key: Int] = [:]
        for share in shares.filter(isPreferred) + shares.filter({ !isPreferred($0) }) {
            let author: Author = Author(
                name: share.name.isEmpty ? Self.unnamed : share.name,
                isRecovery: share.recovery != nil, writes: zeros, deletions: zeros)
            // One user's reverts and replayed writes share a row.
            if author.isRecovery, let row = authors.firstIndex(of: author) {
                rows[.init(share)] = row
            } else if authors.count < Self.authorsMax {
                rows[.init(share)] = authors.count
                authors.append(author)
            }
        }
        let rest: Int = authors.count
        authors.append(
            Author(name: Self.others, isRecovery: false, writes: zeros, deletions: zeros))
        for (number, cell) in timeline.totals.flatMap(\.cells) {
            let column: Int = min(number / joined, zeros.count - 1)
            func add(_ share: ActorTally.Share, to row: Int) {
                authors[row].writes[column] += share.writes
                authors[row].deletions[column] += share.deletes
            }
            for share in cell.actors.all { add(share, to: rows[.init(share)] ?? rest) }
            add(cell.actors.others, to: rest)
        }
        if authors[rest].writes == zeros, authors[rest].deletions == zeros { authors.removeLast() }
        self.init(
            from: timeline.start(ofInterval: 0), to: timeline.to,
            intervalSeconds: Double(timeline.intervalSeconds) * Double(joined), authors: authors)
    }
}
