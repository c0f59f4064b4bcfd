import Foundation
import Testing
import RecoveryReconciliation

/// Seeded attacks against the real planner, revert, replay and reconciliation (docs/internals/simulator.md).
@Suite(.serialized) struct AttackTests {
    private static let environment: [String: String] = ProcessInfo.processInfo.environment
    private static let isLarge: Bool = environment["SPINE_TEST_LARGE"] != nil
    /// `SPINE_ATTACK_SEEDS=FIRST-LAST`, or one seed.
    private static let chosen: [UInt64] =
        environment["SPINE_ATTACK_SEEDS"]?.split(separator: "-").compactMap { UInt64($0) } ?? []

    /// Together they have every kind of attack and outcome. The first ten have found faults.
    private static let shortSeeds: [UInt64] = [
        12, 29, 67, 128, 173, 772, 971, 1_115, 1_181, 1_327, 6, 9, 120, 151, 2_002, 2_005,
    ]

    @Test func theResultEqualsItsModelOrListsTheDifference() async throws {
        var seeds: [UInt64] = Self.isLarge ? Array(1...2_400) : Self.shortSeeds
        if let first = Self.chosen.min(), let last = Self.chosen.max() {
            seeds = Array(first...last)
        }
        let tally: AttackTally = await Self.tally(of: seeds)
        guard Self.chosen.isEmpty else {
            return print("in all: \(tally)")
        }
        let actions: [String] = [
            "update", "replace", "delete", "transaction", "create", "merge", "unmerge",
            "patientWrite", "expunge", "setting", "user", "load",
        ]
        let others: [String] = [
            "attackers: 1", "attackers: 2", "attackers: 3", "fast", "slow", "forged massDeletion",
            "forged massOverwrite", "transaction across partitions", "earlier revertBefore",
            "earlier revertDuring", "earlier restoreBefore", "suspect excluded", "excluded",
            "review",
            "doubtful", "later", "hold", "marked", "in a listed load", "write in an undone merge",
            "forged administration listed", "lost administration listed", "complete after remedies",
            "corrected by element",
        ]
        let kinds: [String] = actions.flatMap { ["honest \($0)", "forged \($0)"] } + others
        #expect(kinds.filter { tally[$0] == 0 } == [])
        #expect(tally["recovered exactly"] > 2 * tally["left to people"])
        #expect(
            tally["suspect excluded"] > 4
                * (tally["suspect in a warning"] + tally["no default plan"]))
    }

    /// A long run has one seed at a time on each core. A short one leaves the other threads to the tests beside it.
    private static func tally(of seeds: [UInt64]) async -> AttackTally {
        let width: Int = seeds == shortSeeds ? 1 : ProcessInfo.processInfo.activeProcessorCount
        return await withTaskGroup(of: AttackTally.self) { group in
            var tally = AttackTally()
            for (index, seed) in seeds.enumerated() {
                if index >= width, let own = await group.next() { tally.add(own) }
                group.addTask { await Self.tally(ofSeed: seed) }
            }
            for await own in group { tally.add(own) }
            return tally
        }
    }

    private static func tally(ofSeed seed: UInt64) async -> AttackTally {
        do {
            let tally: AttackTally = try await AttackRun.run(AttackScript(seed: seed)).tally
            if !chosen.isEmpty { print("seed \(seed): \(tally)") }
            return tally
        } catch {
            Issue.record("\(error)")
            return AttackTally()
        }
    }

    /// Each run also fails if the reconciliation misses any record that the bug has left wrong.
    @Test(.enabled(if: chosen.isEmpty)) func theReconciliationAloneCatchesEachPlantedBug()
        async throws
    {
        var correct: [UInt64: AttackRun.Outcome] = [:]
        for bug in PlannerBug.allCases {
            var wanted: Int = Self.isLarge ? 10 : 1
            for seed in bug.firstSeed...bug.firstSeed + 1_000 where wanted > 0 {
                let script = AttackScript(seed: seed)
                guard bug.mayAffect(script) else { continue }
                let faulty: AttackRun.Outcome = try await AttackRun.run(script, with: bug).outcome
                let caught: Set<AttackModel.Name> = faulty.overlooked.intersection(faulty.flagged)
                guard !caught.isEmpty else { continue }
                if correct[seed] == nil { correct[seed] = try await AttackRun.run(script).outcome }
                if !caught.isSubset(of: correct[seed]?.flagged ?? []) { wanted -= 1 }
            }
            #expect(wanted == 0, "\(bug)")
        }
    }
}

extension PlannerBug {
    /// The earlier seeds give it nothing to damage.
    fileprivate var firstSeed: UInt64 {
        switch self {
        case .revertSkipsPartition: 26
        case .correctionIsDropped: AttackScript.firstReleaseSeed
        default: 1
        }
    }

    fileprivate func mayAffect(_ script: AttackScript) -> Bool {
        switch self {
        case .replayDropsTransaction, .setAsideWriteIsNotListed: script.method == .restore
        case .revertStartsLate, .writeInWrongMergeIsMissed: script.method == .revert
        case .revertSkipsPartition: script.method == .revert && script.isPartitioned
        case .correctionIsDropped: true
        case .secondActorIsIgnored: script.attackers.count > 1 && script.style != .periods
        }
    }
}
