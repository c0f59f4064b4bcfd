import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

extension Database {
    /// Repeats archived transactions of this base, each whole and at most once (docs/reference/recovery.md).
    ///
    /// - Parameter transactions: in their original order, with all their changes.
    /// - Throws: if the base is unavailable. The call can then be repeated.
    package func replay(
        _ transactions: [ReplayedTransaction], _ options: ReplayOptions = ReplayOptions()
    ) async throws(FHIRFailure) -> [ReplayOutcome] {
        do {
            try await reserveNumbers(of: transactions)
            var rest = transactions.map { $0.withoutBookkeeping(services.rules) }[...]
            var outcomes: [ReplayOutcome] = []
            while !rest.isEmpty {
                // A definition affects the checks of every later write.
                let count = max(1, rest.prefix { !$0.changesDefinitions }.count)
                let target = BaseReplay(
                    db: self, mayExpunge: options.mayExpunge,
                    unique: try await asServer(.recovery).withView { try UniqueParameters($0).all })
                outcomes += try await Replayer.run(Array(rest.prefix(count)), on: target, options)
                rest = rest.dropFirst(count)
            }
            return outcomes
        } catch {
            throw FHIRFailure(wrapping: error)
        }
    }

    /// The sum of the partitions' history floors, which changes with every compaction.
    package func compactionMark() async throws(FHIRFailure) -> Int64 {
        let probe = KeyProbe(
            key: ReplayedRecords.receiptPrefix,
            origins: [.init(revision: .none, time: UTCTime(microseconds: 0))],
            isRevert: false, ignoresTerms: false)
        return try await call(ProbeCall(probes: [probe], attacks: []), inEach: layout.all).values
            .joined()
            .reduce(0) { $0 &+ $1.historyFloor.rawValue }
    }

    /// Moves the blocks of NHS numbers past those that the transactions issued, even for one that is set aside. Every
    /// registration changes its block, so comparing blocks would chain them all together.
    private func reserveNumbers(of transactions: [ReplayedTransaction]) async throws {
        let (prefix, rules) = (ReplayedRecords.blockPrefix, services.rules)
        let archived: [(block: Record, isTrusted: Bool)] = transactions.flatMap {
            transaction in
            transaction.changes.filter { $0.key.starts(with: prefix) }
                .compactMap(\.after.content).filter(rules.isBlock).map {
                    ($0, transaction.isTrusted)
                }
        }
        guard !archived.isEmpty else { return }
        try await transact { () -> Void? in
            let records = try await call(ScanCall(prefixes: [prefix]), in: PartitionLayout.first)
            let changed: [PutRequest] = rules.reserving(archived, in: records)
            guard !changed.isEmpty else { return () }
            let newest: Revision = records.map(\.modRevision).max() ?? Revision.none
            let txn = TxnRequest(
                compares: [
                    Compare(
                        range: .prefix(prefix), relation: .less, target: .modRevision(newest.next))
                ],
                success: changed.map { .put($0) })
            return try await execute(txn).result.succeeded ? () : nil
        }
    }
}

extension ReplayedTransaction {
    private func hasDamagedBlock(_ rules: any ServiceRules) -> Bool {
        changes.compactMap(\.after.content).contains {
            $0.key.starts(with: ReplayedRecords.blockPrefix) && !rules.isBlock($0)
        }
    }

    fileprivate func withoutBookkeeping(_ rules: any ServiceRules) -> ReplayedTransaction {
        var rest = self
        if hasDamagedBlock(rules) { rest.fault = "its block of NHS numbers cannot be read" }
        rest.subscriptionBase =
            changes.first { $0.key.starts(with: SubscriptionCursor.prefix) }?.after.content
            .flatMap(SubscriptionCursor.init)?.base
        rest.changes.removeAll {
            ReplayedRecords.isDerived($0.key, rules.terms)
                || $0.key.starts(with: ReplayedRecords.blockPrefix)
        }
        return rest
    }

    fileprivate var changesDefinitions: Bool {
        changes.contains {
            ResourceKey($0.key).map {
                SharedDefinitions.types.contains($0.type) || $0.type == BaseRules.guideType
            } == true
        }
    }
}
