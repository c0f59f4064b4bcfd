import FHIRCore
import FHIRSearch
import JSON
import NHSRecords
import Primitives
import RecordModel

extension Database {
    /// Repeats archived transactions of this base, each whole and at most once (docs/reference/later-writes.md).
    ///
    /// - Parameter transactions: in their original order, with all their changes.
    /// - Throws: if the base is unavailable. The call can then be repeated.
    package func replay(
        _ transactions: [ReplayedTransaction], _ options: ReplayOptions = ReplayOptions()
    ) async throws(FHIRFailure) -> [ReplayOutcome] {
        do {
            try await reserveNumbers(of: transactions)
            var (rest, outcomes) = (transactions.map(\.withoutBookkeeping)[...], [ReplayOutcome]())
            while !rest.isEmpty {
                // A definition affects the checks of every later write.
                let count = max(1, rest.prefix { !$0.changesDefinitions }.count)
                let target = BaseReplay(
                    db: self, mayExpunge: options.mayExpunge,
                    unique: try await anonymous.withView { try UniqueParameters($0).all })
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

        let prefix = ReplayedRecords.blockPrefix
        let archived: [(block: NumberBlock, isTrusted: Bool)] = transactions.flatMap {
            transaction in
            transaction.changes.filter { $0.key.starts(with: prefix) }
                .compactMap(\.after.content?.numberBlock).map { ($0, transaction.isTrusted) }
        }
        guard !archived.isEmpty else { return }
        try await transact { () -> Void? in
            let records = try await call(ScanCall(prefixes: [prefix]), in: PartitionLayout.first)
            let stored: [NumberBlock] = records.compactMap(\.numberBlock)
            let changed = NumberBlock.merging(archived, into: stored).filter {
                !stored.contains($0)
            }
            guard !changed.isEmpty else { return () }
            let newest: Revision = records.map(\.modRevision).max() ?? Revision.none
            let txn = TxnRequest(
                compares: [
                    Compare(
                        range: .prefix(prefix), relation: .less, target: .modRevision(newest.next))
                ],
                success: changed.map {
                    .put(PutRequest(key: prefix + $0.name.utf8, value: $0.stored.serialized()))
                })
            return try await execute(txn).result.succeeded ? () : nil
        }
    }
}

extension Record {
    fileprivate var numberBlock: NumberBlock? {
        (try? JSONParser.parse(value)).flatMap(NumberBlock.init(stored:))
    }
}

extension ReplayedTransaction {
    fileprivate var hasDamagedBlock: Bool {
        changes.compactMap(\.after.content).contains {
            $0.key.starts(with: ReplayedRecords.blockPrefix) && $0.numberBlock == nil
        }
    }

    fileprivate var withoutBookkeeping: ReplayedTransaction {
        var rest = self
        if hasDamagedBlock { rest.fault = "its block of NHS numbers cannot be read" }
        rest.subscriptionBase =
            changes.first { $0.key.starts(with: SubscriptionCursor.prefix) }?.after.content
            .flatMap(SubscriptionCursor.init)?.base
        rest.changes.removeAll {
            ReplayedRecords.isDerived($0.key) || $0.key.starts(with: ReplayedRecords.blockPrefix)
        }
        return rest
    }

    fileprivate var changesDefinitions: Bool {
        changes.contains {
            ResourceKey($0.key).map { SharedDefinitions.types.contains($0.type) } == true
        }
    }
}
