import Primitives
import RecordModel
import StorageEngine

/// Reads every row of a shard as it stands in the engine, in pieces, and compares what each says about
/// itself: its checksum, and that the rows are there by which a search, a watch or the end of a lease
/// finds a record. A record that is gone says nothing; `KeyPiece` finds it, beside other replicas.
extension RecordStore {
    package struct RowCheck: Hashable, Sendable {
        /// The first row of the next piece; nil at the end.
        package var next: Bytes?
        /// Of keys and values.
        package var bytes = 0
    }

    /// - Parameters:
    ///   - place: `next` of the piece before; empty for the first one.
    ///   - bytesTarget: where the piece ends; one larger row makes a larger piece.
    package func checkRows(
        from place: Bytes, bytesTarget: Int
    ) throws(RecordStoreError) -> RowCheck {
        let view = try storage { () throws(StorageError) in try engine.makeReadOnceView() }
        let tables = TableView(view: view, pending: nil)
        let state = try AppliedState.load(from: view, layout)
        let floor = state.historyFloor
        // Records that a restore brought may name leases that are not theirs.
        let ownsLeases = state.restore == nil && state.transfer.phase == .serving
        for prepared in state.transactions.prepared + state.transactions.overridden
        where place.isEmpty {
            _ = try PreparedCache().part(of: prepared, tables, layout)
        }
        var check = RowCheck()
        let stateRow = layout.derived(.state)
        let index = try tables.value(for: stateRow).map { value throws(RecordStoreError) in
            try DerivedIndexState(decoding: value, under: stateRow)
        }
        let postings = PostingProbe(tables, layout, index?.packing)
        for span in layout.replacedSpans where place.lexicographicallyPrecedes(span.upper) {
            let cursor = try tables.cursor(RawRange(lower: span.lower, upper: span.upper))
            try cursor.seek(to: place)
            while let key = cursor.key {
                guard check.bytes < bytesTarget else {
                    check.next = key
                    return check
                }
                let value = cursor.value
                switch Table(rawValue: key[0]) {
                case .current:
                    let record = try checkCurrent(key, value, tables, floor, index)
                    if ownsLeases, let record { try checkLease(of: record, tables) }
                case .history:
                    let recordKey = try layout.parse(history: key).key
                    let fields = try StoredVersion.fields(of: value, key: recordKey, in: .history)
                    let place = try StoredVersion.position(ofFields: fields, in: .history)
                    try checkChange(
                        place.revision, place.subRevision,
                        layout.lateRow(of: recordKey, fields: fields), tables, floor)
                case .leaseKeys:
                    try layout.check(key, value)
                    // A transfer and a restore bring the leases last.
                    if state.refusal == nil, state.transfer.phase == .serving,
                        try tables.value(for: layout.lease(layout.id(ofLeaseKey: key))) == nil
                    {
                        throw .inconsistent("a lease that has keys is missing from table leases")
                    }
                case .derived:
                    try layout.check(key, value)
                    // A restore sends the postings after the entries.
                    if index?.restoring == nil { try checkDerived(key, value, postings) }
                default: try layout.check(key, value)
                }
                check.bytes += key.count + value.count
                try cursor.advance()
            }
        }
        return check
    }

    private func checkCurrent(
        _ row: Bytes, _ value: Bytes, _ tables: TableView, _ floor: Revision,
        _ index: DerivedIndexState?
    ) throws(RecordStoreError) -> Record? {
        let key = try layout.key(ofCurrent: row)
        let version = try StoredVersion.decode(value, key: key, in: .current)
        guard case .put(let record) = version.kind else { return nil }
        var terms = record.terms
        if let index, index.coversTerms, let cover = TermCover(key: key, in: layout) {
            terms = terms.filter { cover.claim(of: $0) == .row }
        }
        for term in terms where try tables.value(for: layout.index(term, key)) == nil {
            throw .inconsistent("a term of a live record is missing from table index")
        }
        try checkChange(
            version.modRevision, version.subRevision, layout.late(version)?.row, tables, floor)
        return record
    }

    private func checkDerived(
        _ row: Bytes, _ value: Bytes, _ postings: PostingProbe
    ) throws(RecordStoreError) {
        if row.starts(with: layout.derived(.block)) {
            return try KeyLayout.forEachPosting(inBlock: row, value)
        }
        guard row.starts(with: layout.derived(.entry)) else { return }
        let position = try KeyLayout.position(in: row.span, from: KeyLayout.derivedPrefixBytes)
        for term in try DerivedEntry(decoding: value, under: row).terms
        where try !postings.contains(term, position) {
            throw .inconsistent("a term of an entry is missing from table derived")
        }
    }

    private func checkLease(of record: Record, _ tables: TableView) throws(RecordStoreError) {
        let lease = LeaseID(record.lease)
        guard record.lease != 0, try tables.value(for: layout.lease(lease)) != nil else { return }
        if try tables.value(for: layout.leaseKey(lease, record.key)) == nil {
            throw .inconsistent("a live record is missing from table lease_keys")
        }
    }

    /// Removal takes those below the floor.
    private func checkChange(
        _ revision: Revision, _ subRevision: UInt32, _ lateRow: Bytes?, _ tables: TableView,
        _ floor: Revision
    ) throws(RecordStoreError) {
        guard revision >= floor else { return }
        if try tables.value(for: layout.revisions(revision, subRevision)) == nil {
            throw .inconsistent("a change is missing from table revisions")
        }
        if let lateRow, revision > floor, try tables.value(for: lateRow) == nil {
            throw .inconsistent("a late version is missing from table transactions")
        }
    }
}

extension KeyLayout {
    /// Whether a row is what was written under its key.
    func check(_ row: Bytes, _ value: Bytes) throws(RecordStoreError) {
        guard let table = row.first.flatMap(Table.init) else {
            throw .inconsistent("a row belongs to no known table")
        }
        switch table {
        case .current: _ = try StoredVersion.fields(of: value, key: key(ofCurrent: row), in: table)
        case .history:
            _ = try StoredVersion.fields(of: value, key: parse(history: row).key, in: table)
        // The key says everything.
        case .index, .leaseKeys:
            guard value == StoredIndexEntry.value else { throw .corruptRow(table: "\(table)", nil) }
        case .derived where !Self.isSealed(derived: row):
            if row.count > Self.prefixBytes, row[Self.prefixBytes] == DerivedRow.loose.rawValue,
                value == LoosePosting.cancelling
            {
                return
            }
            guard value == StoredIndexEntry.value else { throw .corruptRow(table: "\(table)", nil) }
        case .revisions, .leases, .sessions, .applied, .removal, .installation, .policy, .holds,
            .derived, .transactions:
            do {
                _ = try ByteReader(sealed: value, under: row)
            } catch {
                throw .corruptRow(table: "\(table)", error)
            }
        }
    }
}
