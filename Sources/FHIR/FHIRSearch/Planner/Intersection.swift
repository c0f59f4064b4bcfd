import Primitives
import RecordModel
import RecordStore

/// The positions that have a term from each of several lists. Each list in turn skips to the furthest position so far,
/// so the cost follows the sparsest list.
final class Intersection {
    /// Turns without a match before `next` returns anyway, so that its caller can stop at the work limit.
    private static let turnsMax = 64

    private let view: SearchView
    private let lists: [[TermCursor]]
    private let descending: Bool

    /// - Parameter terms: at least one list.
    init(
        _ view: SearchView, of terms: [[Bytes]], in window: Range<VersionPosition>, descending: Bool
    ) throws {
        self.view = view
        self.descending = descending
        lists = try terms.map { list in
            try list.map { term in
                try view.chargeSeek()
                return try view.reader.postings(of: term, in: window, descending: descending)
            }
        }
    }

    /// - Returns: the next match, or a position of some list with no match before it. The latter may be a match too.
    func next() throws -> (position: VersionPosition, isMatch: Bool)? {
        guard var target = head(of: 0) else { return nil }
        var (agreeing, turns, list, steps) = (1, 0, 0, 0)
        while agreeing < lists.count, turns < Self.turnsMax {
            list = list + 1 == lists.count ? 0 : list + 1
            for cursor in lists[list] { steps += try cursor.skip(to: target) }
            guard let found = head(of: list) else {
                try view.charge(steps: steps)
                return nil
            }
            agreeing = found == target ? agreeing + 1 : 1
            target = found
            turns += 1
        }
        for cursor in lists[0] {
            if agreeing < lists.count { steps += try cursor.skip(to: target) }
            if cursor.head == target {
                try cursor.advance()
                steps += 1
            }
        }
        try view.charge(steps: steps)
        return (target, agreeing == lists.count)
    }

    /// In place of `next`. The positions must be asked for in order.
    func contains(_ position: VersionPosition) throws -> Bool {
        try lists.allSatisfy { cursors in
            try cursors.contains { cursor in
                try view.charge(steps: cursor.skip(to: position))
                return cursor.head == position
            }
        }
    }

    private func head(of list: Int) -> VersionPosition? {
        var first: VersionPosition?
        for cursor in lists[list] {
            guard let head = cursor.head else { continue }
            if let known = first, descending ? known > head : known < head { continue }
            first = head
        }
        return first
    }
}
