/// The lists of prescriptions that need somebody's attention.
extension Examination {
    private static let exceptionLagSecondsMax = 300.0

    mutating func checkExceptions() {
        for member in facts.members {
            guard let lag = member.metrics.value?.value("spine_eps_exceptions_lag_seconds"),
                lag > Self.exceptionLagSecondsMax
            else { continue }
            report(
                .critical, member.name,
                "\(member.name) has not brought the lists of prescription exceptions up to date for \(Words.duration(lag))",
                action:
                    "Prescribers are not told of stranded prescriptions. Check that the bases of EPS, PDS and the directory serve, and that EPS's index is built.",
                .exceptions)
        }
        // Only one member counts them, but two may while the leader changes.
        var counts: [String: Double] = [:]
        for sample in facts.scrapes.flatMap({ $0["spine_eps_exceptions"] }) where sample.value > 0 {
            guard let kind = sample.labels["kind"], kind != "not-nominated" else { continue }
            counts[kind] = max(counts[kind] ?? 0, sample.value)
        }
        guard !counts.isEmpty else { return }
        let kinds: [String] = counts.sorted { $0.key < $1.key }.map { "\(Words.whole($1)) \($0)" }
        report(
            .warning, nil,
            "prescriptions have exceptions that nobody has acknowledged: \(kinds.joined(separator: ", "))",
            action: "`spinectl eps exceptions` lists them. Contact their prescribers.", .exceptions)
    }
}
