import Primitives
import RecordModel

/// Checks a client's engine rows in one pass, with constant memory.
///
/// A row that needs a row of a later table adds a hash to a sum, and that row subtracts it. Like the digests, the sums
/// find accidents and not forgery.
struct StagedRowCheck {
    private let layout: KeyLayout
    private let skipped: SkippedRevisions
    /// Those that may still have rows.
    private var ranges: ArraySlice<RawRange>
    /// Follows the versions of table `history`.
    private var restore: RestoreState
    private var last: Bytes = []

    private var rowCount: UInt64 = 0
    private var digest = LogicalDigest()
    private var undigested = ByteWriter()
    private(set) var newest = HybridTimestamp.zero

    /// Rows of `revisions`, `index` and `transactions`.
    private var lookups: UInt64 = 0
    /// Live records in table `derived`: by key, and by key and position. Only entries state a position.
    private var indexed: (keys: UInt64, positions: UInt64?) = (0, 0)
    private var postings: UInt64 = 0
    /// Record terms that the derived index may cover, minus their rows. Only an index with `coversTerms` leaves those out.
    private var coverable = 0
    private var index: DerivedIndexState?
    /// The last posting of the blocks so far.
    private var lastPosting: Bytes = []
    /// A bit for each `KeyLayout.DerivedRow` that has come.
    private var derivedKinds: UInt16 = 0

    init(_ layout: KeyLayout, _ restore: RestoreState, skipped: SkippedRevisions) {
        (self.layout, self.restore, self.skipped) = (layout, restore, skipped)
        ranges = layout.ingestedRanges.dropLast() + [layout.transactions(.late)]
    }

    mutating func take(_ row: Bytes, _ value: Bytes) throws {
        try require(last.precedes(row), "the rows are out of order")
        last.removeAll(keepingCapacity: true)
        last.append(contentsOf: row)
        while let range = ranges.first, !row.precedes(range.upper) { ranges.removeFirst() }
        try require(
            row.count > KeyLayout.prefixBytes
                && ranges.first.map { row.precedes($0.lower) } == false,
            "a row lies outside the keyspace's tables of records")
        switch Table(rawValue: row[0]) {
        case .current: try takeCurrent(row, value)
        case .history:
            let (key, revision, subRevision) = try layout.parse(history: row)
            let version = try takeVersion(key, value, in: .history)
            try require(
                version.modRevision == revision && version.subRevision == subRevision,
                "a version is stored under another revision")
            if let fault = restore.fault(in: version, skipped: skipped) {
                try require(false, fault)
            }
            restore.take(version)
        case .revisions:
            let (revision, subRevision) = try layout.parse(revisions: row)
            lookups &-= Self.hash(
                try StoredChange(decoding: value, under: row).key,
                VersionPosition(revision: revision, subRevision: subRevision))
        case .derived: try takeDerived(row, value)
        case .leaseKeys:
            try layout.check(row, value)
            _ = try layout.key(ofLeaseKey: row)
        case .index where try isCoverable(row):
            try layout.check(row, value)
            coverable -= 1
        default:
            try layout.check(row, value)
            lookups &-= Self.hash(row)
        }
    }

    mutating func finish(rowCount stated: UInt64, digest expected: LogicalDigest)
        throws(RecordStoreError)
    {
        flushDigest()
        try require(
            rowCount == stated && digest == expected,
            "\(rowCount) versions with digest \(digest) were received, but the archive has \(stated) with \(expected)"
        )
        try require(
            lookups == 0 && (coverable == 0 || index?.coversTerms == true),
            "the rows of changes and terms do not match the versions")
        // Without an index, the leader builds one.
        guard derivedKinds != 0 else { return }
        let heading = Self.bit(.state) | Self.bit(.definition)
        // During a pass, records may lack their entries.
        let hasAll: Bool =
            index?.cursor != nil || indexed.keys == 0 && (indexed.positions ?? 0) == 0
        try require(
            derivedKinds & heading == heading && hasAll && postings == 0,
            "the search index does not match the records")
    }

    private mutating func takeCurrent(_ row: Bytes, _ value: Bytes) throws {
        let version = try takeVersion(try layout.key(ofCurrent: row), value, in: .current)
        guard let record = version.record else {
            return try require(false, "a deletion is current")
        }
        if let fault = restore.boundsFault(in: version, skipped: skipped) {
            try require(false, fault)
        }
        let cover = TermCover(key: record.key, in: layout)
        for term in record.terms {
            if cover?.claim(of: term) ?? .row == .row {
                lookups &+= Self.hash(layout.index(term, record.key))
            } else {
                coverable += 1
            }
        }
        indexed.keys &+= Self.hash(record.key)
        indexed.positions? &+= Self.hash(record.key, version.position)
    }

    /// - Parameter row: of table `index`.
    private func isCoverable(_ row: Bytes) throws -> Bool {
        guard layout.keyspace.isFHIR else { return false }
        var offset = KeyLayout.prefixBytes
        guard let name = OrderedBytes.read(row, at: &offset),
            let value = OrderedBytes.read(row, at: &offset),
            let key = OrderedBytes.read(row, at: &offset), offset == row.count
        else { throw RecordStoreError.corruptRow(table: "index", nil) }
        let claim = TermCover(key: key, in: layout)?.claim(
            of: IndexTerm(name: name, value: value))
        return claim ?? .row != .row
    }

    private mutating func takeVersion(_ key: Bytes, _ value: Bytes, in table: Table) throws
        -> RecordVersion
    {
        let fields = try StoredVersion.fields(of: value, key: key, in: table)
        var reader = ByteReader(fields)
        let version = try RecordVersion(key: key, decodingFields: &reader)
        try reader.expectEnd()
        VersionRow.encode(key: key, fields: fields, into: &undigested)
        if undigested.count >= 64 << 10 { flushDigest() }
        newest = max(newest, version.appliedAt)
        lookups &+= Self.hash(key, version.position)
        if let late = layout.late(version) { lookups &+= Self.hash(late.row) }
        return version
    }

    private mutating func flushDigest() {
        rowCount += digest.add(rows: undigested.bytes[...])
        undigested = ByteWriter(reserving: 80 << 10)
    }

    private mutating func takeDerived(_ row: Bytes, _ value: Bytes) throws {
        let start = KeyLayout.derivedPrefixBytes
        guard let kind = KeyLayout.DerivedRow(rawValue: row[start - 1]),
            derivedKinds != 0 || layout.keyspace.isFHIR,
            KeyLayout.isSealed(derived: row) || value == StoredIndexEntry.value
        else { throw RecordStoreError.corruptRow(table: "derived", nil) }
        derivedKinds |= Self.bit(kind)
        switch kind {
        case .state:
            let state = try DerivedIndexState(decoding: value, under: row)
            let isSettled: Bool =
                state.packing.map { $0.cursor == nil && $0.boundary >= restore.revision } ?? true
            try require(row.count == start && isSettled, "the search index has an invalid state")
            index = state
        case .definition:
            try require(row.count == start, "the search index has an unknown row")
            try DerivedValue.decode(value, under: row) { reader throws(DecodingFailure) in
                _ = try reader.readLengthPrefixed("definition")
            }
        case .entry:
            let position = try KeyLayout.position(in: row.span, from: start)
            let (key, terms) = try DerivedEntry.outline(of: value, under: row)
            indexed.keys &-= Self.hash(key)
            indexed.positions? &-= Self.hash(key, position)
            postings &+= UInt64(terms) &* Self.hash([], position)
        case .block:
            var (sum, follows) = (UInt64(0), Bool?.none)
            let before = lastPosting
            try KeyLayout.forEachPosting(inBlock: row, value) { posting, _, position in
                if follows == nil { follows = before.lexicographicallyPrecedes(posting) }
                sum &+= Self.hash([], position)
            }
            try require(
                index?.packing != nil && follows == true, "the search index has a misplaced block")
            (postings, lastPosting) = (postings &- sum, Bytes(row[start...]))
        case .term, .loose, .retired, .overtaken:
            try require(false, "the search index has an unknown row")
        case .pending, .failed:
            indexed = (indexed.keys &- Self.hash(Bytes(row[start...])), nil)
        }
    }

    private static func bit(_ kind: KeyLayout.DerivedRow) -> UInt16 { 1 << kind.rawValue }

    private static func hash(_ bytes: Bytes, _ position: VersionPosition? = nil) -> UInt64 {
        var hash = EffectDigest(value: 1)
        hash.add(bytes)
        hash.add(UInt64(bitPattern: position?.revision.rawValue ?? 0))
        hash.add(UInt64(position?.subRevision ?? 0))
        return hash.value
    }
}

private func require(_ holds: Bool, _ fault: @autoclosure () -> String) throws(RecordStoreError) {
    guard holds else { throw .inconsistent(fault()) }
}
