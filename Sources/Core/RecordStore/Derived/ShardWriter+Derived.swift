import Primitives
import RecordModel

/// Maintains the derived index.
///
/// Invariant, once a pass has finished: every live record has exactly one of an entry, a `pending` row and a
/// `failed` row. During a pass, that holds for the keys before the cursor and those written since it began.
extension ShardWriter {
    func perform(
        _ command: DerivedCommand, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) -> CommandResult {
        if let refusal {
            // A standby keeps its index current, and takes no writes.
            if case .txn = command { throw .refused(refusal) }
            guard state.restoreProgress.isFollowing else { throw .refused(refusal) }
        }
        return try performWhileClosed(command, at: timestamp)
    }

    func performWhileClosed(_ command: DerivedCommand, at timestamp: HybridTimestamp)
        throws(RecordReadFailure) -> CommandResult
    {
        guard layout.keyspace.isFHIR else {
            throw .refused(.malformed("only keyspace fhir has a derived index"))
        }
        let index = try reading { () throws(RecordStoreError) in try indexState() }
        switch command {
        case .txn(let txn, let generation, let terms, let guards):
            if let refusal = Operation.txn(txn).validate() { throw .refused(refusal) }
            let isCurrent = index?.generation == generation
            suppliedGeneration = generation
            if !guards.isEmpty {
                try checkLocks(
                    reading: Footprint(
                        TransactionPart.indexed(
                            txn, generation: generation, terms: [], guards: guards)))
                guard isCurrent,
                    try reading({ () throws(RecordStoreError) in try shard.hold(guards) })
                else { return .operation(.txn(TxnResult(succeeded: false, results: []))) }
            }
            suppliedTerms.reserveCapacity(terms.count)
            if isCurrent { for record in terms { suppliedTerms[record.key] = record } }
            defer { suppliedTerms = SuppliedTerms() }
            return .operation(try perform(Operation.txn(txn), at: timestamp))
        case .begin(let generation, let definition, let pass):
            guard pass == index?.pass ?? 0 else { break }
            let row = layout.derived(.definition)
            putDerived(row, DerivedValue.encode(under: row) { $0.writeLengthPrefixed(definition) })
            var begun = DerivedIndexState(
                generation: generation, pass: state.appliedIndex.rawValue, cursor: [], visited: 0,
                packing: index?.packing)
            begun.coversTerms = index?.coversTerms == true
            begun.restoring = index?.restoring.map { abandon($0, at: timestamp) }
            // Only a pass that an operator has asked for keeps the generation, and only that clears a finding.
            if let found = index?.verification,
                found.cursor != nil || found.repaired > 0 && generation != index?.generation
            {
                begun.verification = found
            }
            store(begun)
        case .step(let pass, let entries, let advance):
            guard let index, index.pass == pass else { break }
            try reading { () throws(RecordStoreError) in
                try step(index, entries, advance, at: timestamp)
            }
        case .verify(let pass, let repairs, let advance):
            guard var index, index.pass == pass, let before = index.verification,
                before.cursor == advance.from
            else { break }
            index.verification = .init(
                cursor: advance.to, repaired: before.repaired &+ UInt64(repairs.count))
            store(index)
            try reading { () throws(RecordStoreError) in
                try step(index, repairs, nil, at: timestamp)
            }
        case .pack(epoch: 0, _):
            guard var index, !index.coversTerms else { break }
            index.coversTerms = true
            store(index)
        case .pack(let epoch, let rows):
            // A shard that is being filled may have versions above its revision.
            guard let index, index.restoring == nil,
                state.refusal == nil || state.restoreProgress.isFollowing,
                state.transfer.phase == .serving
            else { break }
            try reading { () throws(RecordStoreError) in try pack(index, epoch: epoch, rows: rows) }
        }
        return .indexed
    }

    /// It is an old row, so a lookup visits every level.
    func indexState() throws(RecordStoreError) -> DerivedIndexState? {
        if let known = knownIndexState { return known }
        let index = try shard.derivedState()
        knownIndexState = .some(index)
        return index
    }

    private func step(
        _ index: DerivedIndexState, _ entries: [DerivedCommand.Entry],
        _ advance: DerivedCommand.Advance?, at timestamp: HybridTimestamp
    ) throws(RecordStoreError) {
        for entry in entries where entry.revision != .none {
            let key = entry.terms.key
            guard let row = try shard.newest(key), row.record.modRevision == entry.revision else {
                continue
            }
            let old = try shard.derivedEntry(at: row.position)?.terms
            let kept: Set<Bytes> = Set(old ?? []).intersection(entry.terms.terms ?? [])
            try removeDerived(
                key, at: row.position, terms: old?.filter { !kept.contains($0) }, index)
            // An unchanged entry is sent to repair its rows, so all of them are written. A restore may have sent none.
            addDerived(
                entry.terms, at: row.position, row.record.timestamp, index,
                except: old == entry.terms.terms || index.restoring != nil ? [] : kept)
            if index.coversTerms { try self.index(row.record, coveredBy: entry.terms.terms) }
        }
        var index = index
        guard index.restoring?.isAbandoned != false else {
            index.restoring?.earlyRecords += UInt64(entries.count)
            return store(index)
        }
        guard let advance, advance.from == index.cursor else { return }
        index.cursor = advance.to
        index.visited += UInt64(entries.count)
        let visited = index.visited
        index.restoring?.estimate(visited: visited, at: timestamp.microseconds)
        if advance.to == nil { index.restoring = nil }
        store(index)
    }

    /// Called for every change of a record, whichever API made it.
    ///
    /// - Parameter new: the new version's position; nil for a deletion.
    func updateDerivedIndex(
        _ key: Bytes, new: VersionPosition?, at timestamp: HybridTimestamp,
        over previous: StoredRow?
    ) throws(RecordStoreError) {
        guard layout.keyspace.isFHIR, let index = try indexState() else { return }
        if let position = previous?.position {
            try removeDerived(
                key, at: position, terms: shard.derivedEntry(at: position)?.terms, index)
        }
        guard let new else { return }
        if let terms = suppliedTerms[key] {
            addDerived(terms, at: new, timestamp, index)
        } else {
            putDerived(layout.derived(.pending, key: key), StoredIndexEntry.value)
        }
    }

    private func addDerived(
        _ record: DerivedTerms, at position: VersionPosition, _ timestamp: HybridTimestamp,
        _ index: DerivedIndexState, except stored: Set<Bytes> = []
    ) {
        let row = layout.derivedRow(of: record, at: position, timestamp)
        putDerived(row.key, row.value)
        let terms: [Bytes] = record.terms ?? []
        addPostings(
            stored.isEmpty ? terms : terms.filter { !stored.contains($0) }, at: position,
            index.packing)
    }

    /// - Parameter terms: nil if the version has no entry.
    private func removeDerived(
        _ key: Bytes, at position: VersionPosition, terms: [Bytes]?, _ index: DerivedIndexState
    )
        throws(RecordStoreError)
    {
        overtake(position, index)
        if let terms {
            pending.delete(layout.derived(entry: position))
            return removePostings(terms, of: key, at: position, index.packing)
        }
        for kind in [KeyLayout.DerivedRow.pending, .failed] {
            let row = layout.derived(kind, key: key)
            if try tables.value(for: row) != nil { pending.delete(row) }
        }
    }

    func store(_ index: DerivedIndexState) {
        knownIndexState = .some(index)
        let row = layout.derived(.state)
        putDerived(row, index.encode(under: row))
    }

    private func putDerived(_ row: Bytes, _ value: Bytes) {
        pending.put(row, value)
        state.digest.add(Effect.derivedRow)
        state.digest.add(row)
        state.digest.add(value)
    }
}

extension ShardView {
    fileprivate func hold(_ guards: [DerivedGuard]) throws(RecordStoreError) -> Bool {
        guard let since = guards.map(\.since).min() else { return true }
        // Changes below the floor may have been removed, and a restore loses those in its gap.
        guard since >= historyFloor, since <= revision,
            guards.allSatisfy({ skippedRevisions.resumption(after: $0.since) == nil })
        else { return false }
        let cursor = try tables.cursor(layout.revisions(after: since))
        let byPrefix = Dictionary(grouping: guards, by: \.keyPrefix)
        let lengths = Set(byPrefix.keys.map(\.count)).sorted()
        var work = 0
        while let row = cursor.key {
            let key = try StoredChange(decoding: cursor.value, under: row).key
            try cursor.advance()
            let concerned = lengths.filter { $0 <= key.count }.flatMap {
                byPrefix[Bytes(key.prefix($0))] ?? []
            }
            work += 1 + lengths.count / 8 + concerned.count
            guard work <= DerivedGuard.workMax else { return false }
            guard !concerned.isEmpty, let newest = try newest(key) else { continue }
            let entry: DerivedEntry? = try derivedEntry(at: newest.position)
            work += (entry?.termCount ?? 0) / (concerned.allSatisfy(\.isUnion) ? 8 : 1)
            let terms: [Bytes]? =
                work > DerivedGuard.workMax ? nil : entry?.terms.sorted { $0.precedes($1) }
            for query in concerned where newest.record.modRevision > query.since {
                if !query.isUnion { work += query.clauses.reduce(0) { $0 + $1.count } }
                guard let terms, work <= DerivedGuard.workMax else { return false }
                let matches = query.clauses.allSatisfy { ranges in
                    if query.isUnion {
                        return terms.contains { term in
                            let next = binarySearch(from: 0, to: ranges.count) {
                                term.precedes(ranges[$0].lower)
                            }
                            return next > 0 && ranges[next - 1].contains(term)
                        }
                    }
                    return ranges.contains {
                        terms.dropFirst(terms.lowerBound($0.lower)).first.map($0.contains) ?? false
                    }
                }
                if matches { return false }
            }
        }
        return true
    }
}
