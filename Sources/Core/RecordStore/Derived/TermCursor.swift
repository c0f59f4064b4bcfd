import Primitives
import RecordModel
import StorageEngine

/// The positions of one term, in either direction. It copies no rows, and can skip ahead.
package final class TermCursor {
    /// A seek costs about as much as this many steps.
    private static let stepsPerSeek = 16

    private let scan: PostingScan
    private let term: Bytes
    private let termEnd: Int
    private let descending: Bool
    /// nil after the last position.
    package private(set) var head: VersionPosition?

    init(_ scan: PostingScan, term: Bytes, descending: Bool)
        throws(RecordReadFailure)
    {
        self.scan = scan
        self.term = term
        self.descending = descending
        termEnd = KeyLayout.posting(term).count
        try advance()
    }

    package func advance() throws(RecordReadFailure) {
        do throws(RecordStoreError) {
            guard try scan.next() else { return head = nil }
            let posting = scan.head.bytes(from: 0)
            head = try KeyLayout.position(in: posting.span, from: termEnd)
        } catch {
            throw .store(error)
        }
    }

    package func next() throws(RecordReadFailure) -> VersionPosition? {
        let position = head
        try advance()
        return position
    }

    /// Moves to the first position that does not come before `target`.
    ///
    /// - Returns: the cost, in steps.
    package func skip(to target: VersionPosition) throws(RecordReadFailure) -> Int {
        var steps = 0
        while let position = head, descending ? position > target : position < target {
            if steps == Self.stepsPerSeek {
                scan.seek(to: KeyLayout.posting(term, target))
                steps += Self.stepsPerSeek
            }
            try advance()
            steps += 1
        }
        return steps
    }
}

/// The distinct terms of a range, in either direction.
package struct DistinctTermCursor {
    let postings: PostingCursor
    let descending: Bool
    var last: Bytes?

    package mutating func next() throws(RecordReadFailure) -> Bytes? {
        var found = try postings.next()?.term
        // A step is cheaper than a seek, and is enough for a term with one posting.
        if let term = found, term == last {
            postings.scan.seek(to: KeyLayout.posting(descending ? term : term + [0]))
            found = try postings.next()?.term
        }
        last = found
        return found
    }

    /// The first term that is not below one within the range. The cursor must be ascending, and stays at its end once
    /// it has returned nil.
    package mutating func next(from term: Bytes) throws(RecordReadFailure) -> Bytes? {
        precondition(!descending, "a descending cursor was moved upwards")
        postings.scan.seek(to: KeyLayout.posting(term))
        last = nil
        return try next()
    }
}
