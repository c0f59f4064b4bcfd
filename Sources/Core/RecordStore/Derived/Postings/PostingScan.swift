import Primitives
import RecordModel
import StorageEngine

/// The live postings of a range, in either direction. It merges the tiers, of which the newest decides.
final class PostingScan {
    typealias Raw = PostingBlock.Raw

    private let current: LooseRun?
    private let previous: LooseRun?
    private let packed: PackedRun?
    private let descending: Bool
    /// A bit for each tier whose head was returned last, and must advance first.
    private var used: UInt8 = 0
    private var hasEnded = false
    /// The target of the last seek, if no posting has been returned since.
    private var target: Bytes?

    /// The posting that `next` has found. Valid until the next call, while the scan exists.
    private(set) var head = Raw(start: nil, count: 0)

    init(
        _ tables: TableView, _ layout: KeyLayout, _ packing: DerivedIndexState.Packing?,
        _ postings: RawRange, descending: Bool
    ) throws(RecordStoreError) {
        self.descending = descending
        guard !postings.isEmpty else {
            (current, previous, packed, hasEnded) = (nil, nil, nil, true)
            return
        }
        current = try LooseRun(
            tables, epoch: packing?.epoch ?? 0, layout, postings, descending: descending)
        // The previous epoch's rows before the cursor are in the blocks already.
        if let packing, let cursor = packing.cursor, cursor.precedes(postings.upper) {
            let rest = RawRange(
                lower: postings.lower.precedes(cursor) ? cursor : postings.lower,
                upper: postings.upper)
            previous = try LooseRun(
                tables, epoch: packing.epoch - 1, layout, rest, descending: descending)
        } else {
            previous = nil
        }
        packed =
            packing == nil ? nil : try PackedRun(tables, layout, postings, descending: descending)
        target = descending ? postings.upper : postings.lower
    }

    /// The next posting is then the first at or beyond this one. A scan that has ended stays at its end.
    func seek(to posting: Bytes) { target = posting }

    /// - Returns: false after the last posting.
    func next() throws(RecordStoreError) -> Bool {
        guard !hasEnded, let current else { return false }
        if let target = target.take() { try moveTiers(to: target, current) }
        var tiers = used
        // After a failure `head` is not valid.
        used = 0
        repeat {
            if tiers & 1 != 0 { try current.advance() }
            if tiers & 2 != 0 { try previous?.advance() }
            if tiers & 4 != 0 { try packed?.advance() }
            (head, tiers) = leaders(current)
        } while tiers & 1 != 0 ? current.cancels : tiers & 2 != 0 && previous?.cancels == true
        (used, hasEnded) = (tiers, tiers == 0)
        return tiers != 0
    }

    private func moveTiers(to target: Bytes, _ current: LooseRun) throws(RecordStoreError) {
        // An empty head comes last.
        func isBefore(_ head: Raw) -> Bool {
            !head.isEmpty && head.compared(to: target).signum() == (descending ? 1 : -1)
        }
        // A tier that is already at or beyond a target that lies ahead has no posting in between.
        let isAhead = used != 0 && isBefore(head)
        used = 0
        if !isAhead || isBefore(current.head) { try current.seek(to: target) }
        if let previous, !isAhead || isBefore(previous.head) { try previous.seek(to: target) }
        if let packed, !isAhead || isBefore(packed.head) { try packed.seek(to: target) }
    }

    /// The head that comes first, and the tiers that have it.
    @inline(__always) private func leaders(_ current: LooseRun) -> (Raw, UInt8) {
        var first: Raw = packed?.head ?? Raw(start: nil, count: 0)
        var tiers: UInt8 = first.isEmpty ? 0 : 4
        @inline(__always) func consider(_ head: Raw, _ tier: UInt8) {
            guard !head.isEmpty else { return }
            let order: Int =
                tiers == 0 ? -1 : PackedRows.compare(head, first) * (descending ? -1 : 1)
            if order < 0 { (first, tiers) = (head, tier) } else if order == 0 { tiers |= tier }
        }
        if let previous { consider(previous.head, 2) }
        consider(current.head, 1)
        return (first, tiers)
    }
}

/// Looks up single postings, for the scrubber.
final class PostingProbe {
    private let tables: TableView
    private let layout: KeyLayout
    private let packing: DerivedIndexState.Packing?
    private var packed: PackedRun?

    init(_ tables: TableView, _ layout: KeyLayout, _ packing: DerivedIndexState.Packing?) {
        (self.tables, self.layout, self.packing) = (tables, layout, packing)
    }

    func contains(_ term: Bytes, _ position: VersionPosition) throws(RecordStoreError) -> Bool {
        let posting = KeyLayout.posting(term, position)
        func loose(_ epoch: UInt64) throws(RecordStoreError) -> Bytes? {
            try tables.value(for: layout.loosePrefix(epoch: epoch) + posting)
        }
        if let value = try loose(packing?.epoch ?? 0) { return value == LoosePosting.live }
        guard let packing, position.revision <= packing.boundary else { return false }
        if let cursor = packing.cursor, !posting.precedes(cursor),
            let value = try loose(packing.epoch - 1)
        {
            return value == LoosePosting.live
        }
        if packed == nil {
            packed = try PackedRun(tables, layout, KeyLayout.allPostings, descending: false)
        }
        try packed?.seek(to: posting)
        return packed?.head.compared(to: posting) == 0
    }
}
