import MultiRaft
import Primitives
import Testing

@Suite struct CapacityTests {
    private static let gibibyte: UInt64 = 1 << 30

    /// Members with four cores and 100 GiB each. Each holds a keyspace of its own, and the first three vote.
    private static func estimate(
        nodes: Int = 6, zones: Int = 3, gibibytes: UInt64 = 0, cores: Double = 0, target: Int = 70,
        adjust: (inout [MemberUsage]) -> Void = { _ in }
    ) -> CapacityEstimate {
        var model = PlacementModel(nodes: nodes, zones: zones)
        model.create(nodes, replicas: 1)
        var polled = model.placements.map { placement in
            var member = MemberUsage(placement.replicas[0].node)
            (member.cores, member.coresUsed) = (4, cores)
            member.diskFreeBytes = (100 - gibibytes) * gibibyte
            member.replicas = [
                .init(
                    placement.group, bytes: gibibytes * gibibyte, requestsPerSecond: 100,
                    entriesPerSecond: 50)
            ]
            return member
        }
        adjust(&polled)
        var usage = ClusterUsage()
        usage.record(polled, placements: model.placements, at: 1)
        let members = model.nodes.map {
            CapacityEstimate.Member(
                $0.id, zone: $0.zone, isVoter: $0.id.rawValue <= 3, takesReplicas: true)
        }
        return CapacityEstimate(
            members: members, placements: model.placements, usage: usage, targetPercent: target)
    }

    @Test func anIdleClusterNeedsOnlyItsVoters() {
        #expect(Self.estimate().nodesNeeded == 3 && Self.estimate().nodes == 6)
    }

    @Test func theDataNeedsNodesInEveryZone() {
        let estimate = Self.estimate(gibibytes: 60, target: 50)
        // 360 GiB at 50 GiB each.
        #expect(estimate.disk.nodesNeeded == 8 && estimate.nodesNeeded == 9)
        #expect(estimate.disk.capacityAfterZoneLoss == Double(400 * Self.gibibyte))
    }

    @Test func theCoresMustOutlastAZone() {
        // 18 cores at 3.6 each; of two zones, one must be enough.
        #expect(Self.estimate(zones: 1, cores: 3, target: 90).nodesNeeded == 5)
        #expect(Self.estimate(zones: 2, cores: 3, target: 90).nodesNeeded == 10)
        #expect(Self.estimate(zones: 1).cpu.capacityAfterZoneLoss == nil)
    }

    @Test func aSilentMemberPreventsShrinking() {
        #expect(Self.estimate { $0.removeLast() }.nodesNeeded == 6)
    }

    @Test func aGroupThatFillsAMemberIsReported() {
        #expect(
            !Self.estimate(gibibytes: 69, cores: 2.7).groups.contains {
                $0.isTooLarge || $0.isTooBusy
            })
        #expect(Self.estimate(gibibytes: 71).groups.allSatisfy { $0.isTooLarge && !$0.isTooBusy })
        #expect(Self.estimate(cores: 2.9).groups.allSatisfy { $0.isTooBusy && !$0.isTooLarge })
        #expect(Self.estimate { $0[0].applyBusy = 0.8 }.groups.count(where: \.isTooBusy) == 1)
    }

    @Test func aMembersCoresAreDividedByOperations() {
        let estimate = Self.estimate(cores: 2) {
            $0[0].replicas.append(.init(.system, bytes: 0, entriesPerSecond: 50))
        }
        #expect(estimate.groups.prefix(3).map { $0.replicas[0].cores } == [0.5, 1.5, 2])
    }

    @Test func ratesCoverTheLastMinute() {
        var window = UsageWindow(first: .init(seconds: 0))
        var usage = MemberUsage(NodeID(1))
        usage.replicas = [.init(.system, bytes: 0)]
        func run(_ seconds: ClosedRange<Int>, _ fill: (inout UsageWindow.Sample, Int) -> Void) {
            for second in seconds {
                var sample = UsageWindow.Sample(seconds: Double(second))
                fill(&sample, second)
                window.complete(&usage, with: sample)
            }
        }
        // The replica comes after 90 seconds, and catches up as a learner for ten.
        run(1...120) { sample, second in
            sample.cpuSeconds = Double(min(second, 90))
            sample.stalls.begun = second >= 100 ? 1 : 0
            guard second >= 90 else { return }
            sample.replicas[.system] = .init(
                requests: 7 * second, commitIndex: second < 100 ? nil : UInt64(9_000 + 3 * second))
        }
        #expect(usage.coresUsed == 0.5 && usage.hasStalled)
        #expect(usage.replicas[0].requestsPerSecond == 7 && usage.replicas[0].entriesPerSecond == 3)
        run(121...700) { sample, _ in (sample.cpuSeconds, sample.stalls.begun) = (90, 1) }
        #expect(usage.coresUsed == 0 && !usage.hasStalled)
    }
}
