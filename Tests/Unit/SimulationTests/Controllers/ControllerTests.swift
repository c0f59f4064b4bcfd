import Testing

/// A failed check of a controller's model.
struct ControllerViolation: Error, CustomStringConvertible {
    let description: String

    static func unless(_ holds: Bool, _ text: @autoclosure () -> String) throws {
        if !holds { throw ControllerViolation(description: text()) }
    }
}

/// Seeded runs of the controllers' decisions (docs/internals/simulator.md, "Controllers").
@Suite struct ControllerTests {
    /// - Parameter expected: events that some run must reach, so that no check passes for lack of cases.
    /// - Parameter further: seeds that run only until those events have been reached.
    private func run(
        seeds: some Sequence<UInt64>, further: Range<UInt64> = 0..<0,
        reaching expected: Set<String>,
        _ body: (UInt64) throws -> Set<String>
    ) {
        var reached: Set<String> = []
        let required = Array(seeds)
        for (number, seed) in (required + further).enumerated() {
            if number >= required.count, expected.isSubset(of: reached) { break }
            do { reached.formUnion(try body(seed)) } catch {
                Issue.record("seed \(seed): \(error)")
                return
            }
        }
        #expect(expected.subtracting(reached) == [])
    }

    @Test func anInterruptedRestoreServesNoPartialDataAndCanBeFinishedOrAborted() throws {
        let backups = try ["a", "b"].map(RestoreModel.Backup.init)
        // In seed 2746, a delayed activation arrives during an abort.
        // In a rare seed, a delayed abort empties a keyspace whose activation is still to come.
        run(
            seeds: Array(0..<60) + [2746], further: 60..<30_000,
            reaching: [
                "resumed", "rolled back", "aborted", "abort refused", "late call", "replaced",
                "undone before activation",
            ]
        ) {
            try RestoreModel(seed: $0, backups: backups).run()
        }
    }

    @Test func keyspacesThatOpenFirstAreCompleteAndNeverRolledBack() throws {
        let backups = try ["a", "b"].map(RestoreModel.Backup.init)
        run(seeds: 0..<60, reaching: ["served early", "rolled back", "resumed", "abort refused"]) {
            try RestoreModel(seed: $0, backups: backups, first: [[2], [1]]).run()
        }
    }

    @Test func selfHealingKeepsTheQuorumAndReplacesEveryFailedVoter() {
        // Seed 400 rebuilds a member while the reconciler has views from before that member joined.
        run(
            seeds: Array(0..<40) + [400],
            reaching: [
                "rebuilt", "replaced", "sick replaced", "rebuild refused", "replacement refused",
                "late step",
            ]
        ) {
            try HealingModel(seed: $0).run()
        }
    }

    @Test func theAuditLogIsTrimmedOnlyAfterItIsCopied() {
        run(seeds: 0..<100, reaching: ["trimmed", "moved"]) {
            try AuditArchiveModel(seed: $0).run()
        }
    }

    @Test func theResharderKeepsOneShardPerKeyAndSplitsOversizedShards() {
        run(seeds: 0..<12, reaching: ["committed", "aborted", "released", "stale map", "crashed"]) {
            try ResharderModel(seed: $0)?.run() ?? []
        }
    }
}
