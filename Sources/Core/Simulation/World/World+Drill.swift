import Consensus
import MultiRaft
import Primitives

/// A node whose groups sleep is lost, and nobody asks them for anything: what wakes them is what the
/// others are told of the loss.
struct Drill {
    /// Until when groups are waited for to fall asleep.
    var until: UInt64
    var lost: Loss?

    struct Loss {
        let node: Node
        let since: UInt64
        /// Groups that it led and that have not found another leader.
        var groups: [Int]
        /// The lives of all nodes behind its stop: another may stop by itself, for an error that was
        /// injected before the healing, or for damage that is found now.
        let lives: [Int]
    }
}

// Once in each healing. Groups must find another leader as long as they can; where one cannot do
// without the lost node, because another node has stopped by itself, the drill is over at once, the
// node returns, and all must come right as after a healing. So nothing is excused for longer than that
// takes, and no drill ends well while a group has no leader.
extension World {
    /// Microseconds after a node's loss within which the groups that it led have leaders. Two timeouts
    /// are enough where no votes are split (`MultiRaftTests.HibernationTests`); members of other
    /// priorities, or of groups that changed a moment ago, may meet, and who lost waits up to three.
    private var leaderlessAfterLossMax: UInt64 { 6 * twoTimeouts / 2 }

    /// - Returns: false where it was, no group may sleep, or nodes do as they are told.
    func beginDrill() -> Bool {
        guard !hasDrilled, settings.hibernationTicks != nil, !options.isTraced, !isStaged else {
            return false
        }
        hasDrilled = true
        drill = Drill(until: now + 3_000_000)
        schedule(.drill, in: Self.progressInterval)
        return true
    }

    func goOnWithDrill() {
        guard var drill else { return }
        if drill.lost == nil {
            drill.lost = loseSleepersLeader()
            self.drill = drill
            if drill.lost == nil && now >= drill.until { return endDrill() }
            return schedule(.drill, in: drill.lost == nil ? Self.progressInterval : tick)
        }
        drill.lost!.groups.removeAll { leadingNode(of: $0) != nil }
        self.drill = drill
        let lost = drill.lost!
        if lost.groups.isEmpty {
            trace.note(now, "the lost node's groups have leaders after \(now - lost.since) µs")
            return endDrill()
        }
        if let unable = lost.groups.first(where: { !isWell($0, countingRegistering: true) }) {
            trace.note(now, "group \(specs[unable].id) cannot do without node \(lost.node.id)")
            return endDrill()
        }
        // Who has started anew keeps promises that it has forgotten, and must register first.
        let isUndisturbed = nodes.map(\.life) == lost.lives
        guard now - lost.since <= (isUndisturbed ? leaderlessAfterLossMax : leaderlessMax) else {
            for group in lost.groups {
                fail(
                    "no progress: group \(specs[group].id) slept, and has found no leader "
                        + "\(now - lost.since) µs after the loss of node \(lost.node.id), which led "
                        + "it; \(standing(of: group))")
            }
            return
        }
        schedule(.drill, in: tick)
    }

    private func endDrill() {
        let lost = drill?.lost
        drill = nil
        guard specs.indices.allSatisfy({ leadingNode(of: $0) != nil }) else {
            return demandProgress()
        }
        if let node = lost?.node {
            schedule(.start(node: node.number, life: node.life), in: 1_000)
        }
        endCycle()
    }

    private func loseSleepersLeader() -> Drill.Loss? {
        var candidates: [(node: Node, groups: [Int])] = []
        for node in nodes where node.isUp {
            let groups = specs.indices.filter {
                sleeps($0, ledBy: node) && isWell($0, without: node)
            }
            if !groups.isEmpty { candidates.append((node, groups)) }
        }
        guard now >= settledAt, !candidates.isEmpty else { return nil }
        let (node, groups) = deedChance.pick(candidates)
        reach(.sleepersLeaderLost)
        trace.note(now, "node \(node.id) is lost, and groups \(groups) sleep")
        stop(node, keeping: .everything)
        return Drill.Loss(node: node, since: now, groups: groups, lives: nodes.map(\.life))
    }

    private func sleeps(_ group: Int, ledBy node: Node) -> Bool {
        leadingNode(of: group) === node
            && nodes.allSatisfy { other in
                other.seats.allSatisfy {
                    $0.group != group || !$0.isRunning || $0.last?.isHibernating == true
                }
            }
    }

    private func isWell(_ group: Int, without node: Node) -> Bool {
        let paused = node.pausedUntil
        node.pausedUntil = .max
        defer { node.pausedUntil = paused }
        return isWell(group)
    }
}
