import Testing

@testable import Simulation

/// The loss of a node whose groups sleep: what the drill excuses cannot work, and it is made up for.
@Suite struct DrillTests {
    /// A cluster without faults, up to the end of its only cycle.
    ///
    /// - Parameter disturb: called behind each event; whether it has done what it wants to do once.
    /// - Returns: whether it has.
    private static func run(_ world: World, disturb: (World) -> Bool) -> Bool {
        world.begin()
        var isDisturbed = false
        while world.cyclesLeft > 0, world.report.failures.isEmpty, world.report.events < 400_000,
            let (time, event) = world.queue.pop()
        {
            world.now = time
            world.report.events += 1
            world.handle(event)
            isDisturbed = isDisturbed || disturb(world)
        }
        #expect(world.cyclesLeft == 0, "seed \(world.options.seed) does not end")
        return isDisturbed
    }

    private static func world(_ seed: UInt64) -> World {
        World(SimulationOptions(seed: seed, faults: .none, cycles: 1, traceLines: 100_000))
    }

    private static func stop(_ node: Node, in world: World) {
        world.stop(node, keeping: .everything)
        world.schedule(.start(node: node.number, life: node.life), in: 5_000_000)
    }

    private static func healings(_ world: World) -> Int {
        world.trace.text.count { $0.contains("healed after") }
    }

    @Test func aGroupThatCannotElectForWantOfAnotherNodeIsExcusedUntilBothAreBack() {
        var brokenOff = 0
        for seed in 1...8 as ClosedRange<UInt64> where brokenOff < 2 {
            let world = Self.world(seed)
            let isDisturbed = Self.run(world) { world in
                guard let lost = world.drill?.lost,
                    let other = world.nodes.first(where: {
                        $0 !== lost.node && $0.isUp && !$0.seats.isEmpty
                    })
                else { return false }
                Self.stop(other, in: world)
                return true
            }
            #expect(world.report.failures == [], "seed \(seed)")
            guard isDisturbed, world.founders == 3 else { continue }
            brokenOff += 1
            #expect(Self.healings(world) == 2, "seed \(seed)")
        }
        #expect(brokenOff > 0)
    }

    @Test func aDrillDoesNotEndWellWhileAGroupHasNoLeader() {
        var leaderless = 0
        for seed in 1...8 as ClosedRange<UInt64> where leaderless < 2 {
            let world = Self.world(seed)
            let isDisturbed = Self.run(world) { world in
                guard let drill = world.drill, drill.lost == nil else { return false }
                for node in world.nodes.dropFirst() where node.isUp { Self.stop(node, in: world) }
                return true
            }
            #expect(world.report.failures == [], "seed \(seed)")
            guard isDisturbed else { continue }
            leaderless += 1
            #expect(Self.healings(world) == 2, "seed \(seed)")
        }
        #expect(leaderless > 0)
    }
}
