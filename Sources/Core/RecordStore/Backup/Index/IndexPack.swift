import Primitives
import RecordModel

/// The rows of one index pack (docs/formats/repository.md, "Index packs"), from any source.
package struct IndexPack: Sendable {
    /// A larger block is malformed. Its postings could take its size squared.
    static let blockBytesMax = 16 << 10
    private static let pieceBytes = 1 << 20

    /// What `audit` has found.
    package struct Audit: Sendable {
        /// The lowest and highest posting; nil without blocks.
        package fileprivate(set) var postings: (first: Bytes, last: Bytes)?
        /// The hashes of the entries' postings minus those of the blocks'. Over a whole index they cancel.
        package fileprivate(set) var balance: UInt64 = 0
        /// The blocks as engine rows, if they were asked for.
        package fileprivate(set) var rows: [PackedRows] = []
    }

    let bytes: Bytes
    /// Only in the first pack.
    package private(set) var definition: Bytes?
    /// Of the entries; nil if there are none.
    package private(set) var positions: ClosedRange<VersionPosition>?
    /// No block follows this pack's.
    package private(set) var hasEndMark = false
    /// The offsets of the rows of each kind.
    private(set) var entries = 0..<0
    private(set) var blocks = 0..<0

    /// Checks the kinds of the rows and the order of the entries.
    package init(_ bytes: Bytes, rowCount: Int, isFirst: Bool) throws {
        self.bytes = bytes
        var count = 0
        try bytes.withUnsafeBytes { raw in
            var offset = 0
            while offset < raw.count {
                let start = offset
                let key = try PackedRows.field(in: raw, at: &offset)
                let value = try PackedRows.field(in: raw, at: &offset)
                count += 1
                guard !hasEndMark else {
                    throw DecodingFailure.trailingBytes(count: raw.count - start)
                }
                if !key.isEmpty {
                    let position = try RawEntry(exported: key, value).position
                    guard blocks.isEmpty, positions.map({ $0.upperBound < position }) ?? true else {
                        throw DecodingFailure.invalid(field: "position", offset: start)
                    }
                    positions = (positions?.lowerBound ?? position)...position
                    entries = (entries.isEmpty ? start : entries.lowerBound)..<offset
                } else if isFirst, start == 0 {
                    definition = Bytes(value)
                } else if value.isEmpty {
                    hasEndMark = true
                } else if value.count <= Self.blockBytesMax {
                    blocks = (blocks.isEmpty ? start : blocks.lowerBound)..<offset
                } else {
                    throw DecodingFailure.invalid(field: "block", offset: start)
                }
            }
        }
        guard count == rowCount else { throw DecodingFailure.invalid(field: "rowCount", offset: 0) }
    }

    /// Checks the terms, the blocks and their order.
    ///
    /// A posting's hash is the product of its term's and its position's factors. Two different sets of postings have the
    /// same sum with a probability of about 2⁻⁵⁰, provided that their author did not know the key.
    ///
    /// - Parameter loader: asks for `Audit.rows`.
    package func audit(_ hash: KeyedHash, rowsFor loader: ShardLoader? = nil) throws -> Audit {
        var audit = Audit()
        let factors = PositionFactors(hash)
        let terms = TermHashes(hash)
        try bytes.withUnsafeBytes { raw in
            var offset = entries.lowerBound
            while let entry = try nextEntry(in: raw, at: &offset) {
                var sum: UInt64 = 0
                try entry.forEachTerm { sum &+= terms.of($0) }
                audit.balance &+= sum &* factors.product(of: entry.position)
            }
            guard !blocks.isEmpty else { return }
            let (term, rows) = (PostingBuffer(), PostingBuffer())
            var (first, last) = (Bytes(), Bytes())
            offset = blocks.lowerBound
            while let body = try nextBlock(in: raw, at: &offset) {
                let block = try Self.audit(block: body, hash, factors, term)
                guard last.precedes(block.first) else { throw PostingBlock.malformed }
                if first.isEmpty { first = block.first }
                last = block.last
                audit.balance &-= block.sum
                guard
                    let row = loader?.layout.derived(
                        block: .init(body: Bytes(body.bytes(from: 0)), last: last))
                else {
                    continue
                }
                row.key.withUnsafeBytes { rows.append(field: $0) }
                row.value.withUnsafeBytes { rows.append(field: $0) }
                if rows.count >= Self.pieceBytes { audit.rows.append(rows.take()) }
            }
            if rows.count > 0 { audit.rows.append(rows.take()) }
            audit.postings = (first, last)
        }
        return audit
    }

    /// - Parameter term: scratch memory.
    private static func audit(
        block body: PackedRows.Raw, _ hash: KeyedHash, _ factors: borrowing PositionFactors,
        _ term: PostingBuffer
    ) throws -> (first: Bytes, last: Bytes, sum: UInt64) {
        var (first, last, termHash, sum) = (Bytes(), Bytes(), UInt64(0), UInt64(0))
        try PostingBlock.scan(body) { posting, termBytes, position, place in
            if place.isFirst { first = Bytes(posting.bytes(from: 0)) }
            if place.isLast { last = Bytes(posting.bytes(from: 0)) }
            if place.startsTerm {
                term.set(unescaping: PackedRows.Raw(rebasing: posting[..<(termBytes - 2)]))
                termHash = hash.of(term.bytes)
            }
            sum &+= termHash &* factors.product(of: position)
        }
        return (first, last, sum)
    }

    func nextEntry(in raw: PackedRows.Raw, at offset: inout Int) throws(DecodingFailure)
        -> RawEntry?
    {
        guard offset < entries.upperBound else { return nil }
        let key = try PackedRows.field(in: raw, at: &offset)
        return try RawEntry(exported: key, try PackedRows.field(in: raw, at: &offset))
    }

    func nextBlock(in raw: PackedRows.Raw, at offset: inout Int) throws(DecodingFailure)
        -> PackedRows.Raw?
    {
        guard offset < blocks.upperBound else { return nil }
        _ = try PackedRows.field(in: raw, at: &offset)
        return try PackedRows.field(in: raw, at: &offset)
    }
}

/// Some of a pack's entries, and the sorted rows of a restore for the same positions.
package struct IndexSlice: Sendable {
    package var pack: IndexPack?
    /// The bounds within the pack; nil for none.
    package var after, through: VersionPosition?
    /// By `VersionPosition.sortKey`.
    package var rows: PackedRows

    package init(
        _ pack: IndexPack?, after: VersionPosition? = nil, through: VersionPosition? = nil,
        rows: PackedRows
    ) {
        (self.pack, self.after, self.through, self.rows) = (pack, after, through, rows)
    }

    /// Visits each position of either side, in order.
    func forEach(_ body: (_ archived: RawEntry?, _ own: RawEntry?) throws -> Void) throws {
        try (pack?.bytes ?? []).withUnsafeBytes { packed in
            try rows.bytes.withUnsafeBytes { sorted in
                var (inPack, inRows) = (pack?.entries.lowerBound ?? 0, 0)
                func nextArchived() throws -> RawEntry? {
                    while let entry = try pack?.nextEntry(in: packed, at: &inPack) {
                        if let through, through < entry.position { return nil }
                        if after.map({ $0 < entry.position }) ?? true { return entry }
                    }
                    return nil
                }
                var archived = try nextArchived()
                while inRows < sorted.count {
                    let key = try PackedRows.field(in: sorted, at: &inRows)
                    let own = try RawEntry(
                        sorted: key, try PackedRows.field(in: sorted, at: &inRows))
                    while let entry = archived, entry.position < own.position {
                        try body(entry, nil)
                        archived = try nextArchived()
                    }
                    let isShared = archived?.position == own.position
                    try body(isShared ? archived : nil, own)
                    if isShared { archived = try nextArchived() }
                }
                while let entry = archived {
                    try body(entry, nil)
                    archived = try nextArchived()
                }
            }
        }
    }
}
