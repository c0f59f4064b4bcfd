import Consensus
import MultiRaft

// What thousands of sleeping groups cost the consensus core when a node is lost: CPU, events, ticks and
// messages until all have leaders again, and until all sleep again. Times are CPU of one thread, so that
// a busy machine shows little; `Benchmarks/idle-groups.py` measures real processes.
//
//     swift run -c release lostnode [GROUPS]

let count = CommandLine.arguments.dropFirst().first.flatMap { Int($0) } ?? 10_000
var cluster = try ThreeNodes(groups: count)

/// Runs until something is so, and prints what that took.
@MainActor func measure(_ what: String, until isDone: () -> Bool) {
    let before = (cluster.ticks, cluster.spent, cluster.nodes.map { $0?.counters })
    while !isDone(), cluster.ticks - before.0 < 2_000 { cluster.tick() }
    print("\(what) after \(cluster.ticks - before.0) ticks")
    for (i, node) in cluster.nodes.enumerated() {
        guard let node, let earlier = before.2[i] else { continue }
        let now = node.counters
        print(
            "  node \(i + 1): \((cluster.spent[i] - before.1[i]) / 1_000_000) ms of CPU, "
                + "\(now.groupEvents - earlier.groupEvents) events, "
                + "\(now.groupTicks - earlier.groupTicks) of them ticks, "
                + "\(now.messagesSent - earlier.messagesSent) messages, "
                + "\(now.wakes - earlier.wakes) groups woken, \(node.activeCount) awake")
    }
}

measure("\(count) groups sleep") { cluster.allSleep }
var leaderless = cluster.led(by: 0)
let lost = leaderless.count
cluster.lose(0)
measure("\(lost) groups of the lost node have leaders") {
    // Before anybody can have missed it there is nothing to look for.
    leaderless.removeAll { cluster.isLed($0) }
    return leaderless.isEmpty
}
measure("all sleep again") { cluster.allSleep }
