import Testing

@testable import Simulation

/// The phase in which a minority stays faulty.
@Suite struct MinorityTests {
    /// Options of the first seeds that draw this fault.
    private func runs(_ fault: MinorityFault, count: Int) -> [SimulationOptions] {
        let seeds = (1...200 as ClosedRange<UInt64>).filter { seed in
            var chance = MinorityPhase.chance(seed: seed)
            return chance.pick(MinorityFault.ofNodes) == fault
        }
        return seeds.prefix(count).map {
            SimulationOptions(seed: $0, faults: FaultSet([fault.faultClass]), cycles: 1)
        }
    }

    @Test(arguments: MinorityFault.ofNodes)
    func theMajorityServes(fault: MinorityFault) {
        let isServed = runs(fault, count: 4).contains { options in
            let report = Simulation.run(options)
            #expect(report.failures == [], "seed \(options.seed)")
            return report.paths[fault.path] == 1
        }
        #expect(isServed)
    }

    @Test(arguments: [MinorityFault.stalledLog, .stalledApply])
    func aStalledLeaderThatStaysIsFound(fault: MinorityFault) {
        let isFound = runs(fault, count: 6).contains { options in
            var options = options
            options.sabotage = .undetectedStalls
            return Simulation.run(options).failures.first?.contains("beside faulty nodes") == true
        }
        #expect(isFound)
    }

    /// The reports of the first seeds that have the phase with slow disks, one at a time.
    private func runsWithSlowDisks(_ sabotage: Sabotage? = nil, areAllSlow: Bool = false)
        -> some Sequence<Report>
    {
        let seeds = (1...200 as ClosedRange<UInt64>).filter { seed in
            var chance = World.slowDiskChance(seed: seed)
            return chance.below(4) == 0 && (chance.below(4) == 0) == areAllSlow
        }
        let faults = FaultSet([.slowDisk])
        // A sabotage shows only where the slow node happens to lead, and any change of the messages moves those seeds.
        return seeds.prefix(sabotage == nil ? 5 : 20).lazy.map {
            Simulation.run(
                SimulationOptions(seed: $0, faults: faults, cycles: 1, sabotage: sabotage))
        }
    }

    @Test(arguments: [MinorityFault.slowDisk, .allDisksSlow])
    func readinessIsTrueBesideSlowDisks(fault: MinorityFault) {
        let isChecked = runsWithSlowDisks(areAllSlow: fault == .allDisksSlow).contains { report in
            #expect(report.failures == [], "seed \(report.options.seed)")
            return report.paths[fault.path] == 1
        }
        #expect(isChecked)
    }

    @Test(arguments: [(Sabotage.alwaysReady, "which is ready"), (.noIsolation, "is led by")])
    func anIgnoredSlowDiskIsFound(sabotage: Sabotage, failure: String) {
        let isFound = runsWithSlowDisks(sabotage).contains { report in
            report.failures.contains { $0.contains("(slowDisk)") && $0.contains(failure) }
        }
        #expect(isFound)
    }

    /// The reports of the first seeds that have the phase with cut links, one at a time.
    private func runsWithCuts(_ sabotage: Sabotage? = nil) -> some Sequence<Report> {
        let seeds = (1...200 as ClosedRange<UInt64>).filter { seed in
            var chance = LinkCuts.chance(seed: seed)
            return chance.below(4) == 0
        }
        let faults = FaultSet([.partialPartition])
        return seeds.prefix(5).lazy.map {
            Simulation.run(
                SimulationOptions(seed: $0, faults: faults, cycles: 1, sabotage: sabotage))
        }
    }

    @Test func everyNodeServesBesideCutLinks() {
        let isServed = runsWithCuts().contains { report in
            #expect(report.failures == [], "seed \(report.options.seed)")
            return report.paths[.servedBesideCutLink] == 1
        }
        #expect(isServed)
    }

    @Test(arguments: [(Sabotage.noRelays, "has not served"), (.leadersStayAtCuts, "at a cut")])
    func anIgnoredCutIsFound(sabotage: Sabotage, failure: String) {
        #expect(runsWithCuts(sabotage).contains { $0.failures.first?.contains(failure) == true })
    }
}
