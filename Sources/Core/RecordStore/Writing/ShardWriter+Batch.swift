import Primitives
import RecordModel

/// Record batches: everything that can stand against one is looked at before the first change.
extension ShardWriter {
    /// What a batch comes to in the shard as it stands.
    struct PlannedBatch {
        var outcome: BatchAnswer.Outcome
        /// Nothing unless the outcome is `written`.
        var changes: [Change] = []
        /// The key of a put with `guardsTerms` that would remove its record's terms.
        var droppingTerms: Bytes?

        struct Change {
            var key: Bytes
            var kind: RecordVersion.Kind
            var previous: StoredRow?
        }
    }

    /// Refuses a batch whose conditions and checks take too many steps, or that would drop terms unasked.
    func planWithinLimit(_ batch: RecordBatch, at timestamp: HybridTimestamp)
        throws(RecordReadFailure) -> PlannedBatch
    {
        // Elsewhere every term has a row.
        let budget: LookupBudget? =
            layout.keyspace.isFHIR ? LookupBudget(steps: limits.lookupStepsMax) : nil
        let planned = try reading { () throws(RecordStoreError) in
            try plan(batch, at: timestamp, within: budget)
        }
        if budget?.isExceeded == true {
            throw .refused(.lookupTooCostly(limit: limits.lookupStepsMax))
        }
        if let key = planned.droppingTerms { throw .refused(.dropsTerms(of: key)) }
        return planned
    }

    func plan(
        _ batch: RecordBatch, at timestamp: HybridTimestamp, within budget: LookupBudget? = nil
    ) throws(RecordStoreError) -> PlannedBatch {
        let before = shard
        let revision = nextRevision
        var room = limits.changeBytesMax
        var receipts: [WriteReceipt] = []
        var changes: [PlannedBatch.Change] = []
        var droppingTerms: Bytes?
        for (place, write) in batch.writes.enumerated() {
            let previous = try before.newest(write.key)
            let old = previous?.record
            pending.hold(previous?.raw.count ?? 0)
            if let broken = try before.firstBroken(write.conditions, of: write.key, old, budget) {
                return PlannedBatch(
                    outcome: .conflict(
                        WriteConflict(
                            write: place, condition: broken.condition,
                            modRevision: old?.modRevision ?? .none, holder: broken.holder)))
            }
            switch write.change {
            case .delete:
                receipts.append(
                    WriteReceipt(
                        existed: old != nil, createRevision: old?.createRevision ?? .none,
                        version: old?.version ?? 0))
                guard old != nil else { continue }
                changes.append(
                    PlannedBatch.Change(key: write.key, kind: .deletion, previous: previous))
                room -= Self.changeBytes(write.key, old, nil)
            case .put(let value, let contentType, let terms):
                if write.guardsTerms, terms.isEmpty, old?.terms.isEmpty == false {
                    droppingTerms = droppingTerms ?? write.key
                }
                let record = Record(
                    key: write.key, value: value,
                    createRevision: old?.createRevision ?? revision, modRevision: revision,
                    version: (old?.version ?? 0) + 1, timestamp: timestamp,
                    terms: terms.sortedWithoutDuplicates(), contentType: contentType,
                    checksum: write.checksum)
                receipts.append(
                    WriteReceipt(
                        existed: old != nil, createRevision: record.createRevision,
                        version: record.version))
                changes.append(
                    PlannedBatch.Change(key: write.key, kind: .put(record), previous: previous))
                room -= Self.changeBytes(write.key, old, record)
            }
            if room < 0 { return PlannedBatch(outcome: .tooLarge(limit: limits.changeBytesMax)) }
        }
        for (index, check) in batch.checks.enumerated() {
            guard let wrong = try before.mismatch(of: check, within: budget) else { continue }
            return PlannedBatch(
                outcome: .conflict(
                    WriteConflict(
                        write: batch.writes.count + index, condition: 0,
                        modRevision: wrong.modRevision, holder: before.named(wrong.key))))
        }
        return PlannedBatch(
            outcome: .written(receipts), changes: changes, droppingTerms: droppingTerms)
    }

    /// What the batch's answer says, if `perform` is called next.
    func answer(to plan: PlannedBatch, at timestamp: HybridTimestamp) -> BatchAnswer {
        BatchAnswer(
            revision: plan.changes.isEmpty ? state.revision : nextRevision,
            timestamp: timestamp, outcome: plan.outcome)
    }

    func perform(
        _ plan: PlannedBatch, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) {
        try changing { () throws(RecordReadFailure) in
            for planned in plan.changes {
                try change(
                    planned.key, to: planned.kind, at: timestamp, over: planned.previous)
                moveKey(planned.key, from: planned.previous?.record.lease ?? 0, to: 0)
            }
        }
    }
}

extension ShardView {
    /// The place of the first condition that does not hold, and who stands against it.
    fileprivate func firstBroken(
        _ conditions: [RecordCondition], of key: Bytes, _ record: Record?, _ budget: LookupBudget?
    ) throws(RecordStoreError) -> (condition: Int, holder: Bytes)? {
        for (place, condition) in conditions.enumerated() {
            switch condition {
            case .modRevision(let wanted):
                if (record?.modRevision ?? .none) != wanted { return (place, []) }
            case .version(let wanted):
                if (record?.version ?? 0) != wanted { return (place, []) }
            case .termUnused(let term):
                if let holder = try holders(of: term, budget).first {
                    return (place, named(holder))
                }
            case .termHeldByThisOnly(let term):
                let holders = try holders(of: term, budget)
                if holders == [key] { continue }
                return (place, named(holders.first { $0 != key } ?? []))
            }
        }
        return nil
    }

    /// Keys of up to two records that carry the term, the lowest.
    private func holders(of term: IndexTerm, _ budget: LookupBudget?) throws(RecordStoreError)
        -> [Bytes]
    {
        var keys: [Bytes] = []
        try forEachHolder(
            of: TermMatch(name: term.name, values: .exact(term.value)), within: budget
        ) {
            keys.append($0)
            return keys.count < 2
        }
        return keys
    }

    fileprivate func named(_ holder: Bytes) -> Bytes {
        holder.count <= WriteConflict.holderBytesMax ? holder : []
    }
}
