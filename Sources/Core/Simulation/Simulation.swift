/// Runs one simulation.
package enum Simulation {
    /// The parts of a seed that can run alone.
    package enum Part: String, CaseIterable, Sendable {
        /// A `TransactionWorld`.
        case transactions
        /// A `World` whose groups are shards.
        case raftTransactions
    }

    /// A seed runs a `World`, a `TransferWorld` and a `TransactionWorld`. One in nine also runs transactions over Raft.
    ///
    /// - Returns: the report of the first world, or of the one that failed.
    package static func run(_ options: SimulationOptions) -> Report {
        if options.part == .transactions { return TransactionWorld(options).run() }
        var report = World(options).run()
        guard report.failures.isEmpty, options.part == nil else { return report }
        do { _ = try TransferWorld.run(seed: options.seed) } catch {
            report.failures.append("\(error)")
        }
        guard report.failures.isEmpty, !options.isTraced, options.sabotage == nil else {
            return report
        }
        for part in options.seed % 9 == 8 ? Part.allCases : [.transactions] {
            var alone = options
            alone.part = part
            let other = run(alone)
            if other.hasFailed { return other }
            report.paths.merge(other.paths, uniquingKeysWith: +)
        }
        return report
    }
}
