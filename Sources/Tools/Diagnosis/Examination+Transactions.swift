extension Examination {
    /// One finding for each deciding group. Only the leader of a waiting group exports the metric.
    mutating func checkTransactions() {
        let samples = facts.scrapes.flatMap { $0["spine_transaction_in_doubt_seconds"] }
        for waiting in samples.grouped(by: { $0.labels["decider"] }) {
            guard let decider = waiting[0].labels["decider"] else { continue }
            let names = waiting.compactMap { $0.labels["keyspace"] }.distinct.sorted()
            let age = Words.duration(waiting.map(\.value).max() ?? 0)
            report(
                .critical, nil,
                "transactions in doubt have locked records of \(Words.keyspaces(names)) for \(age); "
                    + "\(decider) decides them",
                action:
                    "Bring back a majority of \(decider). The transactions then end by themselves.",
                .alerts, keyspaces: names)
        }
    }
}
