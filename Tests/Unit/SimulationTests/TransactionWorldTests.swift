import Simulation
import Testing

@Suite struct TransactionWorldTests {
    private func run(_ part: Simulation.Part, seed: UInt64, cycles: Int) -> Report {
        var options = SimulationOptions(seed: seed, cycles: cycles)
        options.part = part
        let report = Simulation.run(options)
        #expect(report.failures == [], "seed \(seed)")
        return report
    }

    @Test func transactionsAreSerializableThroughSplitsAndMerges() {
        let reports = (1...12).map { run(.transactions, seed: $0, cycles: 3) }
        let paths: Set<RarePath> = [
            .transactionCommitted, .transactionRepeated, .readMetLock, .momentRead, .pastMomentRead,
            .servedBesideDoubt, .doubtSettled, .waitedInLockQueue, .readerLocked,
            .splitBesideTransactions, .mergeBesideTransactions,
        ]
        #expect(Set(reports.flatMap(\.paths.keys)) == paths)
        #expect(run(.transactions, seed: 1, cycles: 3).digest == reports[0].digest)
    }

    @Test func aRetryWithAnOldMapGetsNoRevisionFromAReplacedShard() {
        for seed: UInt64 in [57, 291] { _ = run(.transactions, seed: seed, cycles: 3) }
    }

    @Test func transactionsAreSerializableOverRaft() {
        #expect(run(.raftTransactions, seed: 3, cycles: 1).paths[.transactionCommitted] ?? 0 > 10)
    }
}
