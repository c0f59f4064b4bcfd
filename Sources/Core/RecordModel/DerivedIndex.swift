import Primitives

// The derived index holds terms that are computed from records' values outside the state machine. They are stored
// apart from the versions, so they can be rebuilt without creating any (docs/formats/derived-index.md).

/// A half-open range of derived terms in byte order.
package struct TermRange: Hashable, Sendable {
    package var lower: Bytes
    package var upper: Bytes

    package init(lower: Bytes, upper: Bytes) {
        self.lower = lower
        self.upper = upper
    }

    package static func exact(_ term: Bytes) -> TermRange {
        TermRange(lower: term, upper: term + [0])
    }

    /// - Parameter prefix: has a byte other than 0xFF.
    package static func prefix(_ prefix: Bytes) -> TermRange {
        guard let upper = prefix.prefixSuccessor else {
            preconditionFailure("no term follows the prefix \(prefix)")
        }
        return TermRange(lower: prefix, upper: upper)
    }

    package func contains(_ term: Bytes) -> Bool {
        !term.lexicographicallyPrecedes(lower) && term.lexicographicallyPrecedes(upper)
    }
}

/// The derived terms of one record.
package struct DerivedTerms: Hashable, Sendable {
    package var key: Bytes
    /// nil if they could not be derived: queries must then examine the record itself.
    package var terms: [Bytes]?

    package init(key: Bytes, terms: [Bytes]?) {
        self.key = key
        self.terms = terms
    }
}

/// A condition of a transaction: no record under a prefix that may satisfy every clause has been written since a
/// revision. A record without derived terms counts as satisfying them.
package struct DerivedGuard: Hashable, Sendable {
    /// Changes, terms and ranges examined, for all guards of a transaction. Beyond it the condition does not hold.
    package static let workMax = 100_000

    package var keyPrefix: Bytes
    /// A clause holds if any of its ranges contains any term of the record.
    package var clauses: [[TermRange]]
    package var since: Revision
    /// It has one clause, whose ranges ascend and are disjoint, so their number does not count as work. It needs cluster
    /// level 6.
    package internal(set) var isUnion = false

    package init(keyPrefix: Bytes, clauses: [[TermRange]], since: Revision) {
        self.keyPrefix = keyPrefix
        self.clauses = clauses
        self.since = since
    }

    /// Replaces the guards of one clause by a union for each prefix, so that a transaction can have thousands.
    package static func united(_ guards: [DerivedGuard]) -> [DerivedGuard] {
        let byPrefix = Dictionary(
            grouping: guards.filter { $0.clauses.count == 1 }, by: \.keyPrefix)
        return guards.filter { $0.clauses.count != 1 }
            + byPrefix.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map { prefix, parts in
                var ranges: [TermRange] = []
                for range in parts.flatMap({ $0.clauses[0] }).sorted(by: {
                    $0.lower.lexicographicallyPrecedes($1.lower)
                }) {
                    if ranges.last?.contains(range.lower) != true {
                        ranges.append(range)
                    } else if range.contains(ranges[ranges.count - 1].upper) {
                        ranges[ranges.count - 1].upper = range.upper
                    }
                }
                var union = DerivedGuard(
                    keyPrefix: prefix, clauses: [ranges], since: parts.map(\.since).min() ?? .none)
                union.isUnion = true
                return union
            }
    }
}

/// The progress of a keyspace's derived index.
package struct DerivedIndexState: Hashable, Sendable {
    /// Identifies the rules by which terms are computed. Terms of another generation are not stored.
    package var generation: UInt64
    /// The log index at which the current or last pass over all records began.
    package var pass: UInt64
    /// The key at which the pass continues; nil once it has finished.
    package var cursor: Bytes?
    /// Records that the pass has visited.
    package var visited: UInt64
    /// nil while every posting is a row of epoch 0.
    package var packing: Packing? { didSet { coversTerms = coversTerms || packing != nil } }
    /// Whether record terms that a key or an entry covers may lack their rows. It is true from
    /// the first `pack` on.
    package var coversTerms: Bool
    /// nil unless a restore has left the index incomplete. It needs `packing`.
    package var restoring: RestoredIndex?
    /// Set by a restore that has taken entries from a recovery point. It needs `packing`.
    package var verification: Verification?

    /// The comparison of every entry with its record.
    package struct Verification: Hashable, Sendable {
        /// The key at which it continues; nil once it has finished.
        package var cursor: Bytes?
        /// Entries that differed.
        package var repaired: UInt64

        package init(cursor: Bytes? = [], repaired: UInt64 = 0) {
            (self.cursor, self.repaired) = (cursor, repaired)
        }
    }

    /// Which tiers hold the postings.
    package struct Packing: Hashable, Sendable {
        /// New postings are loose rows of this epoch, from 1.
        package var epoch: UInt64
        /// The shard's revision when the epoch began. No older tier has a posting of a later one.
        package var boundary: Revision
        /// The index pass at that time.
        package var pass: UInt64
        /// The first posting of the previous epoch that is not in the blocks yet; nil once all are.
        package var cursor: Bytes?

        package init(epoch: UInt64, boundary: Revision, pass: UInt64, cursor: Bytes?) {
            (self.epoch, self.boundary, self.pass, self.cursor) = (epoch, boundary, pass, cursor)
        }

        /// All postings are in blocks.
        ///
        /// - Parameter revision: at least that of every posting.
        package static func restored(through revision: Revision, pass: UInt64) -> Packing {
            Packing(epoch: 1, boundary: revision, pass: pass, cursor: nil)
        }
    }

    package init(
        generation: UInt64, pass: UInt64, cursor: Bytes?, visited: UInt64, packing: Packing? = nil
    ) {
        coversTerms = packing != nil
        self.packing = packing
        self.generation = generation
        self.pass = pass
        self.cursor = cursor
        self.visited = visited
    }
}

/// Commands for the derived index.
package enum DerivedCommand: Hashable, Sendable {
    /// A transaction with the terms of the records that it puts. If a guard fails, neither branch runs.
    case txn(TxnRequest, generation: UInt64, terms: [DerivedTerms], guards: [DerivedGuard])
    /// Starts a pass over all records. The store keeps the definition for its writer, and does not read it.
    /// Ignored unless `replacing` is the current pass, or 0 if there is none.
    case begin(generation: UInt64, definition: Bytes, replacing: UInt64)
    /// Stores terms that were computed from stored records. Ignored unless `pass` is the current one.
    case step(pass: UInt64, entries: [Entry], advance: Advance?)
    /// Starts this epoch if it is the next, and the current one's predecessor is packed. If it is the current one, moves
    /// so many rows of its predecessor into the blocks. Epoch 0 only sets `coversTerms`. Otherwise it is ignored.
    case pack(epoch: UInt64, rows: Int)
    /// Replaces the entries that differed from their records, and moves the cursor of the verification. Ignored unless
    /// `pass` is the current one and that cursor is at `advance.from`.
    case verify(pass: UInt64, repairs: [Entry], advance: Advance)

    /// Of one `pack`.
    package static let packedRowsMax = 8_192

    /// Ignored if the version is no longer the record's newest.
    package struct Entry: Hashable, Sendable {
        package var revision: Revision
        package var terms: DerivedTerms

        package init(revision: Revision, terms: DerivedTerms) {
            self.revision = revision
            self.terms = terms
        }
    }

    /// Moves the cursor if it is still at `from`. A `to` of nil finishes the pass.
    package struct Advance: Hashable, Sendable {
        package var from: Bytes
        package var to: Bytes?

        package init(from: Bytes, to: Bytes?) {
            self.from = from
            self.to = to
        }
    }
}
