import Consensus
import Foundation
import Primitives
import Testing

/// All seeds, for a machine that has the time: `THOROUGH=1 swift test`. Without it a suite ends once
/// some seeds were safe and every path has been reached.
let isThorough = ProcessInfo.processInfo.environment["THOROUGH"] != nil

/// Chance looks for what the scenarios missed: faults at rates that change as the run goes on,
/// then a healed group that must make progress.
@Suite struct RandomFaultsTests {
    /// Small enough that every limit is met.
    static let settings = RaftSettings(
        electionTimeoutTicks: 8, heartbeatTicks: 2, maxEntryBytesPerAppend: 200,
        maxInflightAppends: 3, maxInflightBytes: 400, maxEntryBytes: 500,
        maxUncommittedBytes: 1_500, cacheBytesMax: 300, maxHandoutBytes: 150,
        maxHandoutsInFlight: 2, maxPendingReads: 6, entriesKept: 3, entriesKeptForFollowers: 8,
        truncationBatch: 2, hibernationTicks: 5)

    @Test(arguments: [(3, 200), (3, 40), (5, 80), (5, 120), (1, 160)])
    func everySeedIsSafeAndMakesProgressOnceHealed(replicas: Int, firstSeed: UInt64) {
        // Rare: the leader's node is lost while its group sleeps.
        let own = firstSeed == 200 ? ["woken by a loss"] : []
        let paths = replicas == 1 ? Self.pathsAlone : Self.paths + Self.pathsOfStorage + own
        var reached: [String: Int] = [:]
        for seed in firstSeed..<firstSeed + 40 {
            let isReached = paths.allSatisfy { reached[$0, default: 0] > 0 }
            if !isThorough && seed >= firstSeed + 10 && isReached { break }
            var run = Run(replicas: replicas, seed: seed)
            run.hurt(rounds: 300)
            run.heal()
            reached.merge(run.cluster.checker.reached, uniquingKeysWith: +)
            // One breach leads to many: the first few tell.
            let violations = run.cluster.checker.violations.prefix(5)
            #expect(violations.isEmpty, "seed \(seed), \(replicas) replicas")
            if !violations.isEmpty { return }
        }
        // A path that no seed reaches is not tested by any.
        for path in paths {
            #expect(reached[path, default: 0] > 0, "no seed from \(firstSeed) on reaches: \(path)")
        }
    }

    static let pathsAlone = [
        "election", "handout from the log", "handout from memory", "read answered",
        "proposal refused: tail",
    ]
    static let paths =
        pathsAlone + [
            "entries replaced", "entries replaced while in flight to the disk",
            "order-only append", "fetch", "stale term told", "append rejected", "read forwarded",
            "commit notice", "read refused: timedOut", "read refused: leadershipLost",
            "read refused: tooManyReads", "unsynced work survived",
            "transfer done", "transfer timed out", "transfer lost",
            "proposal refused: transfer", "fell asleep", "registered again",
            "a promise withheld",
        ]

    struct Run {
        let cluster: Cluster
        var chance: SeededGenerator
        var arriving: [(round: Int, message: RaftMessage)] = []
        var round = 0
        var nextCommand = 0
        var nextToken: UInt64 = 0

        /// In percent.
        var lossRate: UInt64 = 0
        var repeatRate: UInt64 = 0
        var delayMax: UInt64 = 0
        var syncRate: UInt64 = 100
        /// Rounds in which a node (row) has heard nothing of another (column): what `MultiRaft`
        /// would know.
        var silence: [Int]
        /// A disk that hardly syncs; 0 for none.
        var slowDisk = 0
        /// Members come and go, by `reconfigure`.
        var reconfigures = false

        init(replicas: Int, seed: UInt64) {
            // Every third group prefers one of its members.
            let preferred = Member(ReplicaID(2), priority: seed % 3 == 0 && replicas > 1 ? 5 : 0)
            self.init(
                Cluster(
                    replicas, settings: RandomFaultsTests.settings, seed: seed, registers: true,
                    members: replicas > 1 ? [preferred] : []),
                seed: seed)
        }

        init(_ cluster: Cluster, seed: UInt64) {
            self.cluster = cluster
            silence = [Int](repeating: 0, count: Self.seatsMax * Self.seatsMax)
            cluster.recordsSent = false
            chance = SeededGenerator(seed: seed)
        }

        var startable: [Int] {
            cluster.ids.filter { cluster[$0].raft == nil && !cluster[$0].isGone }
        }

        /// Of the configuration in force where the group has committed.
        var members: [Int] {
            cluster.checker.settled.configuration.replicas.map { Int($0.rawValue) }
        }

        mutating func percent(_ rate: UInt64) -> Bool { chance.next() % 100 < rate }
        mutating func upTo(_ most: UInt64) -> UInt64 { chance.next() % (most + 1) }
        mutating func anyReplica() -> Int { Int(chance.next() % UInt64(cluster.nodes.count)) + 1 }

        mutating func hurt(rounds: Int) {
            for step in 0..<rounds where cluster.checker.violations.isEmpty {
                if step % 40 == 0 { newWeather() }
                disturb()
                if reconfigures && percent(8) { reconfigure() }
                // Now and then the group has nothing to do.
                if step % 80 < 55 { work() }
                if percent(3) { handOver() }
                advance(skew: 20)
            }
        }

        private mutating func newWeather() {
            let isCalm = percent(40)
            lossRate = isCalm ? 0 : upTo(25)
            repeatRate = isCalm ? 0 : upTo(15)
            delayMax = isCalm ? 0 : upTo(6)
            syncRate = isCalm ? 90 : 20 + upTo(70)
            slowDisk = percent(40) ? anyReplica() : 0
            if percent(60) { cluster.heal() }
        }

        private mutating func disturb() {
            // Leaders are hurt more often: the rare paths lie behind their loss.
            let id = percent(50) ? cluster.leaders.last ?? anyReplica() : anyReplica()
            if percent(4) {
                if cluster[id].raft != nil {
                    let surviving = Int(upTo(UInt64(cluster[id].queued.count)))
                    if surviving > 0 { cluster.checker.reach("unsynced work survived") }
                    cluster.crash(id, surviving: surviving)
                }
            }
            if percent(15), let down = startable.first { cluster.start(down) }
            if percent(5) { cluster.isolate(id) }
            if percent(2) {
                // One direction only.
                cluster.cut.append((cluster[id].id, cluster[anyReplica()].id))
            }
            if percent(8) { cluster.heal() }
            disturbStorage(id)
        }

        private mutating func handOver() {
            let leader = cluster.leaders.last ?? anyReplica()
            let target = anyReplica()
            cluster.transfer(to: percent(30) ? nil : target, at: leader)
        }

        /// What the node's other half owes its groups (`RaftGroup+Hibernation`).
        private mutating func missNodes() {
            for id in cluster.ids {
                for other in cluster.ids where other != id {
                    let isHeard =
                        cluster[other].raft != nil
                        && !cluster.cut.contains {
                            $0.from == cluster[other].id && $0.to == cluster[id].id
                        }
                    let place = (id - 1) * Self.seatsMax + other - 1
                    silence[place] = isHeard ? 0 : silence[place] + 1
                    guard cluster[id].raft != nil,
                        silence[place] >= RandomFaultsTests.settings.electionTimeoutTicks
                    else { continue }
                    if cluster.raft(id).isHibernating
                        && cluster.raft(id).leader == cluster[other].id
                    {
                        cluster.checker.reach("woken by a loss")
                    }
                    cluster.wake(id, .nodeLost(NodeID(UInt64(other))))
                }
            }
        }

        mutating func work() {
            if percent(50) {
                let id = percent(80) ? cluster.leaders.last ?? anyReplica() : anyReplica()
                var proposals: [Proposal] = []
                for _ in 0...upTo(4) {
                    nextCommand += 1
                    var command = Array("\(nextCommand)".utf8)
                    command += Bytes(repeating: 46, count: Int(upTo(120)))
                    proposals.append(Proposal(command: command))
                }
                // Clocks jump, backwards too.
                cluster.wallClock = 1_000_000 + upTo(1_000)
                switch cluster.propose(proposals, at: id) {
                case .refused(.uncommittedTailFull):
                    cluster.checker.reach("proposal refused: tail")
                case .refused(.transferInProgress):
                    cluster.checker.reach("proposal refused: transfer")
                default: break
                }
            }
            if percent(25) {
                let id = anyReplica()
                for _ in 0...upTo(3) {
                    nextToken += 1
                    cluster.read(nextToken, at: id)
                }
            }
        }

        /// One tick for most, then what arrives.
        mutating func advance(skew: UInt64) {
            round += 1
            missNodes()
            for id in cluster.running where !percent(skew) { cluster.tick(id) }
            for _ in 0..<3 {
                takeFromNetwork()
                deliverDue()
                for id in cluster.running {
                    if percent(id == slowDisk ? 3 : syncRate) {
                        cluster.sync(id, works: Int(1 + upTo(3)))
                    }
                    if percent(70) { cluster.apply(id) }
                    if percent(50) { cluster.answerFetch(id, failing: percent(10)) }
                    moveSnapshots(id, failures: skew > 0 ? 10 : 0)
                }
            }
            cluster.checker.checkLogMatching(cluster)
        }

        private mutating func takeFromNetwork() {
            for message in cluster.network {
                if percent(lossRate) { continue }
                arriving.append((round + Int(upTo(delayMax)), message))
                if percent(repeatRate) {
                    arriving.append((round + Int(upTo(3 * delayMax + 3)), message))
                }
            }
            cluster.network = []
        }

        private mutating func deliverDue() {
            let due = arriving.filter { $0.round <= round }
            arriving.removeAll { $0.round <= round }
            for (_, message) in due { cluster.deliver(message) }
        }

        /// Everyone runs, nothing is lost: within 20 election timeouts the group must lead,
        /// commit, apply everywhere and answer reads everywhere.
        mutating func heal() {
            guard cluster.checker.violations.isEmpty else { return }
            cluster.heal()
            (lossRate, repeatRate, delayMax, syncRate, slowDisk) = (0, 0, 0, 100, 0)
            for id in startable { cluster.start(id) }
            var accepted: (term: Term, index: LogIndex)?
            var isDone = false
            for _ in 0..<20 * RandomFaultsTests.settings.electionTimeoutTicks
            where !isDone && cluster.checker.violations.isEmpty {
                advance(skew: 0)
                if reconfigures { endReconfiguration() }
                if let leader = cluster.leaders.last, accepted?.term != cluster.raft(leader).term {
                    if case .accepted(let term, _, let through) = cluster.propose(
                        "healed", at: leader)
                    {
                        accepted = (term, through)
                    }
                }
                isDone =
                    membershipIsCalm
                    && members.allSatisfy { id in
                        guard let accepted, storageIsWhole, let raft = cluster[id].raft,
                            raft.appliedIndex >= accepted.index, raft.leader != nil
                        else { return false }
                        let place = Int(accepted.index.rawValue)
                        return cluster[id].applied.count >= place
                            && cluster[id].applied[place - 1].term == accepted.term
                    }
            }
            guard isDone else {
                cluster.checker.violations.append("no progress after healing")
                return
            }
            readEverywhere()
            cluster.checker.checkNothingLost(cluster)
        }

        private mutating func readEverywhere() {
            for _ in 0..<2 * RandomFaultsTests.settings.electionTimeoutTicks { advance(skew: 0) }
            if cluster.checker.openReads > 0 {
                cluster.checker.violations.append("\(cluster.checker.openReads) reads never ended")
            }
            // A leader that hands over to a preferred member refuses what it has, and a large group's
            // reads at once exceed its limit: asked again, they are answered.
            var waiting = members
            for _ in 0..<12 where !waiting.isEmpty {
                var tokens: [Int: UInt64] = [:]
                for id in waiting {
                    nextToken += 1
                    tokens[id] = nextToken
                    cluster.read(nextToken, at: id)
                }
                for _ in 0..<4 { advance(skew: 0) }
                waiting.removeAll { id in
                    cluster[id].readsReady.contains { $0.token == tokens[id] }
                }
            }
            for id in waiting {
                cluster.checker.violations.append("a healed read at \(id) is not answered")
            }
        }
    }
}
