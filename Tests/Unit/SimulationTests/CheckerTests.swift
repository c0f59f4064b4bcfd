import Primitives
import Testing

@testable import Simulation

/// Checkers that no planted bug comes to (docs/internals/planted-bugs.md), each seen to fail: in a world without
/// faults, which contradicts what the checker remembers, or withholds what it demands.
@Suite struct CheckerTests {
    /// - Parameter contradict: called behind each event.
    /// - Returns: what the run fails for.
    private func failure(_ contradict: (World) -> Void) -> String? {
        let world = World(SimulationOptions(seed: 4, faults: .none, cycles: 1))
        world.begin()
        while world.cyclesLeft > 0, world.report.failures.isEmpty, world.report.events < 400_000,
            let (time, event) = world.queue.pop()
        {
            world.now = time
            world.report.events += 1
            world.handle(event)
            contradict(world)
        }
        return world.report.failures.first
    }

    /// Otherwise the fallback to the search would hide a workload whose effects are not recorded.
    @Test(arguments: [1, 2] as [UInt64])
    func recordedEffectsExplainTheHistories(seed: UInt64) {
        let world = World(SimulationOptions(seed: seed, cycles: 1))
        #expect(world.run().failures == [])
        #expect(KeyLinearizability().check(world.keyHistory.resolved) == .linearizable)
        #expect(RevisionOrder().check(world.storeHistory.resolved) == .linearizable)
    }

    @Test func aTermWithTwoLeaders() {
        let found = failure { world in
            for term in 1...9 as ClosedRange<UInt64> {
                world.checks.groups[0].leaders[Term(term)] = ReplicaID(99)
            }
        }
        #expect(found?.contains("has leaders") == true)
    }

    @Test func logsThatDoNotMatch() {
        let found = failure { world in
            for term in 1...9 as ClosedRange<UInt64> {
                let name = Checks.EntryName(index: LogIndex(1), term: Term(term))
                world.checks.groups[0].written[name] = (fingerprint: 0, previous: Term.zero)
            }
        }
        #expect(found?.contains("writes another entry") == true)
    }

    @Test func anAcknowledgedWriteThatIsGone() {
        let found = failure { world in world.checks.acknowledged(0, LogIndex(1_000_000)) }
        #expect(found?.contains("was acknowledged") == true)
    }

    @Test func aMajorityThatStaysAwayBehindTheHealing() {
        let found = failure { world in
            guard !world.isHurting else { return }
            for node in world.nodes[...(world.founders / 2)] where node.isUp {
                world.stop(node, keeping: .everything)
            }
        }
        #expect(found?.contains("no progress") == true)
    }
}
