import Primitives
import RecordModel
import RecordStore
import Testing

@Suite struct RebuildPolicyTests {
    static let (low, own, high, storage) = (NodeID(1), NodeID(2), NodeID(3), NodeID(4))
    static let group = GroupID(GroupID.firstPlaced)

    static func mayGiveUp(
        _ standings: [NodeID: IntegrityMessage.Standing?], after records: (UInt64, [NodeID])...
    ) -> Bool {
        var policy = RebuildPolicy(own: own)
        for (revision, voters) in records {
            policy.learn(PlacedVoters(revision: revision, byGroup: [group: voters]))
        }
        return policy.mayGiveUp(group, members: [low, own, high], standings: standings)
    }

    @Test func anotherVoterMustBeSoundAndTheLowestGoesFirst() {
        let (low, high) = (Self.low, Self.high)
        let records: (UInt64, [NodeID]) = (5, [low, Self.own, high])
        #expect(Self.mayGiveUp([low: .sound], after: records))
        #expect(Self.mayGiveUp([low: .sound, high: .impaired], after: records))
        #expect(!Self.mayGiveUp([low: .impaired, high: .sound], after: records))
        #expect(!Self.mayGiveUp([low: .sound, high: .givenUp], after: records))
        #expect(!Self.mayGiveUp([Self.storage: .sound], after: records))
    }

    @Test func aReplicaThatHasMovedIsNotAwaited() {
        let standings: [NodeID: IntegrityMessage.Standing?] = [
            Self.low: nil, Self.high: .sound, Self.storage: .sound,
        ]
        let before: (UInt64, [NodeID]) = (5, [Self.low, Self.own, Self.high])
        let after: (UInt64, [NodeID]) = (6, [Self.storage, Self.own, Self.high])
        #expect(!Self.mayGiveUp(standings, after: before))
        #expect(Self.mayGiveUp(standings, after: before, after))
        #expect(Self.mayGiveUp(standings, after: after, before))
    }

    @Test func theOnlyReplicaStaysUntilItsKeyspaceIsDeleted() {
        let standings: [NodeID: IntegrityMessage.Standing?] = [Self.low: nil, Self.high: nil]
        #expect(!Self.mayGiveUp(standings))
        #expect(!Self.mayGiveUp(standings, after: (5, [Self.own])))
        #expect(Self.mayGiveUp(standings, after: (5, [Self.own]), (6, [])))
    }
}
