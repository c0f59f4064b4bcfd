import Consensus
import MultiRaft
import Primitives
import Testing

/// A volume that is rolled back counts its node's starts again: two lives of the node then have one number,
/// and what is on its way to the first arrives in the second.
@Suite struct ReadContextTests {
    private struct Answer {
        let context: ReadContext
        let index: LogIndex
        let batch: NodeMessages
    }

    /// The latest that the leader has given a node, whether it arrived or not.
    private static func answer(from leader: Int, to node: Int, in world: World) -> Answer? {
        for item in world.sent.reversed()
        where item.from == world[leader].id && item.to == world[node].id {
            for message in item.batch.messages {
                guard case .readIndexResponse(let context, .ready(let index)) = message.kind else {
                    continue
                }
                var batch = NodeMessages(incarnation: item.batch.incarnation)
                batch.append(message)
                return Answer(context: context, index: index, batch: batch)
            }
        }
        return nil
    }

    @Test func anAnswerToAnotherLifeOfTheSameNumberCompletesNoRead() throws {
        let world = World(groups: 1, raft: RaftSettings(heartbeatTicks: 2))
        while !world.hasLeaders() { world.tickAll() }
        world.tickAll(20)
        let leader = try #require(world.leader(of: GroupID(1)))
        let node = try #require(world.ids.first { $0 != leader })
        func read(_ token: UInt64) {
            world.event(node) {
                $0.read(token, of: GroupID(1), deadline: MonotonicTime(nanoseconds: .max))
            }
            world.settle()
        }

        world.crash(node)
        let image = world[node]
        world.start(node)
        world.tickAll(20)
        // From here on it hears nobody; the others hear it.
        for other in world.ids where other != node {
            world.cut.insert([world[other].id, world[node].id])
        }
        read(1)
        let late = try #require(Self.answer(from: leader, to: node, in: world))
        #expect(world[node].readsReady == [])

        world.crash(node)
        let written = world.propose(at: leader)
        world.settle()
        #expect(world[leader].answered == [written])
        world[node] = image
        world.start(node)
        world.sent = []
        world.tickAll(2)
        // The leader's heartbeat is all that comes through: nobody has told the node yet that it has been
        // rolled back.
        let heartbeat = try #require(
            world.sent.last {
                $0.from == world[leader].id && $0.to == world[node].id
                    && !$0.batch.heartbeats.isEmpty
            })
        var word = NodeMessages(incarnation: heartbeat.batch.incarnation)
        word.heartbeats = heartbeat.batch.heartbeats
        world.event(node) { $0.received(word, from: heartbeat.from) }
        read(2)
        let own = try #require(Self.answer(from: leader, to: node, in: world))
        #expect(own.context.incarnation == late.context.incarnation)
        #expect(own.index > late.index, "the late one does not know what was written since")

        let sender = world[leader].id
        world.event(node) { $0.received(late.batch, from: sender) }
        #expect(world[node].readsReady == [])
        #expect(world.violations == [])
    }
}
