import FHIRDatabase
import FHIRServer
import Foundation
import NHSAPI
import Synchronization
import Testing

/// Runs patients' lives through every route, with every kind of caller, and checks that:
///
/// - one pharmacy dispenses a prescription, and one person gets an NHS number;
/// - restrictions and opt-outs hold, also through merges, and an override needs its right and is audited;
/// - they hold in every base, also while a Patient is deleted or PDS's base is lost;
/// - a patient's current number finds their whole record, and each disclosure is audited under that patient;
/// - a prescription reaches a pharmacy, or its prescriber is told.
///
/// `SPINE_LIVES=FIRST-LAST:STEPS` chooses the seeds and their length. A new route needs a row in Script/probes.txt.
@Suite struct LivesTests {
    private static func plan() throws -> (seeds: ClosedRange<Int>, steps: Int)? {
        guard let text = ProcessInfo.processInfo.environment["SPINE_LIVES"] else { return nil }
        let numbers = text.split { "-:".contains($0) }.map { Int($0) ?? -1 }
        try #require(
            numbers.count == 3 && numbers.allSatisfy { $0 > 0 } && numbers[0] <= numbers[1],
            "SPINE_LIVES must be FIRST-LAST:STEPS, such as 1-20:100")
        return (numbers[0]...numbers[1], numbers[2])
    }

    private func withPlayer(
        _ layout: LifeLayout, _ mode: RecordPolicy.Mode, seed: Int,
        _ test: @Sendable (LifePlayer) async throws -> Void
    ) async throws {
        // The defaults, with the one setting that they need.
        var facades = NHSFacades()
        (facades.epsBase, facades.scrBase, facades.nrlBase) = (layout.eps, layout.scr, layout.nrl)
        facades.eps.authorities = try LifeSigner.shared.get().authorities
        try await withServices(
            layout.services,
            {
                ($0.facades, $0.database.serviceSettings) = (facades.all(), facades.eps)
                $0.database.isSandbox = false
                $0.database.baseURL = FHIRClient.origin + "/fhir"
                $0.smart = SMARTConfiguration()
                $0.subscriptions.hosts = EndpointHost("hooks.example").map { [$0] } ?? []
            }
        ) { fhir, gatekeeper, bases in
            try await layout.addBases(to: bases, beside: fhir)
            for (store, _) in bases.replicas + bases.furtherReplicas { store.expungeInPlace() }
            gatekeeper.state.withLock { ($0.policy, $0.audits) = (mode, true) }
            try await test(
                LifePlayer(LifeObserver(fhir, gatekeeper, bases, layout), seed: UInt64(seed)))
        }
    }

    @Test func thePromisesHoldInOneBase() async throws { try await run(.shared, defaultSeed: 1) }

    @Test func thePromisesHoldInPlainBases() async throws {
        try await run(LifeLayout(.separate, hasOwnBases: true), defaultSeed: 2)
    }

    @Test func thePromisesHoldInPartitionedBases() async throws {
        try await run(LifeLayout(.partitioned, hasOwnBases: true), defaultSeed: 3)
    }

    @Test(
        .enabled(if: ProcessInfo.processInfo.environment["SPINE_TEST_LARGE"] != nil),
        arguments: [ServiceLayout.separate, .partitioned])
    func thePromisesHoldWhereServicesShareABase(layout: ServiceLayout) async throws {
        try await run(LifeLayout(layout, hasOwnBases: false), defaultSeed: 4)
    }

    private func run(_ layout: LifeLayout, defaultSeed: Int) async throws {
        let (seeds, steps) = try Self.plan() ?? (defaultSeed...defaultSeed, LifeStory.stepsPerRound)
        for seed in seeds {
            try await withPlayer(layout, .enforced, seed: seed) { player in
                let story = LifeStory(player)
                defer {
                    let found =
                        player.observer.summary
                        + player.observer.coverage.gaps
                    let events = player.history.enumerated().map { "\($0 + 1) \($1)" }
                    let head =
                        "SPINE_LIVES=\(seed)-\(seed):\(steps), \(layout): \(events.joined(separator: ", "))"
                    if !found.isEmpty { Issue.record("\(head)\n\(found.joined(separator: "\n"))") }
                }
                try await story.begin()
                for _ in stride(from: 0, to: steps, by: LifeStory.stepsPerRound) {
                    try await story.playRound()
                }
                try await story.end()
            }
        }
    }

    @Test func itFindsWaitingPrescriptionsWhenNothingKeepsTheLists() async throws {
        try await withPlayer(.shared, .enforced, seed: 1) { player in
            let story = LifeStory(player)
            story.dealings.lists.runsKeepers = false
            try await story.begin()
            try await story.dealings.apply(.prescribe, to: 0)
            try await story.end()
            #expect(Set(player.observer.violations.map(\.kind)) == ["list", "event"])
        }
    }

    @Test func itFindsViolationsWhenThePolicyOnlyCounts() async throws {
        try await withPlayer(.shared, .counting, seed: 1) { player in
            let story = LifeStory(player)
            try await story.begin()
            try await story.dealings.apply(.prescribe, to: 0)
            try await story.dealings.apply(
                .release, to: player.observer.model.prescriptions.count - 1)
            try await story.dealings.apply(
                .cancel, to: player.observer.model.prescriptions.count - 1)
            var blind: [String] = []
            for (rows, caller) in try player.script.turns("probes") where caller == .user {
                let before = player.observer.violations.count
                try await player.play(rows, as: caller, about: 0)
                if rows[0].check == .blind, rows[0].argument == "home",
                    !player.observer.violations[before...].contains(where: { $0.kind == "blind" })
                {
                    blind.append(rows[0].place)
                }
            }
            #expect(blind == [], "these rows cannot tell a right guess from a wrong one")
            var expected: Set = ["refused", "restriction in service", "restriction in list"]
            for rule in ["restriction", "label", "opt-out"] {
                expected.formUnion(["fhir", "console", "notification"].map { "\(rule) in \($0)" })
            }
            #expect(expected.subtracting(player.observer.violations.map(\.kind)) == [])
            #expect(!player.observer.coverage.gaps.isEmpty)
        }
    }
}
