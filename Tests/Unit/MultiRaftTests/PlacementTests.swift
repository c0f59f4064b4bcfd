import Consensus
import MultiRaft
import Primitives
import Testing

@Suite struct PlacementTests {
    @Test(arguments: 1...5 as ClosedRange<UInt64>) func newNodesTakeTheirShareWithNoSpareMove(
        seed: UInt64
    ) {
        var model = PlacementModel(nodes: 3, seed: seed)
        model.create(30)
        model.addNodes(6)
        model.settle(votersMin: 3)
        #expect((1...9).map { model.count(on: $0) } == Array(repeating: 10, count: 9))
        #expect(model.placements.allSatisfy { $0.isSettled && model.zones(of: $0) == 3 })
        #expect(model.moves == 60)
    }

    @Test func aClusterOfTheMostMembersConverges() {
        var model = PlacementModel(nodes: 30)
        model.create(250)
        model.addNodes(33)
        model.settle(votersMin: 3)
        #expect((1...63).allSatisfy { 11...12 ~= model.count(on: $0) })
        #expect(model.placements.allSatisfy { model.zones(of: $0) == 3 })
        #expect(model.moves <= 33 * 12)
    }

    @Test func aKeyspaceSpreadsToANewZone() {
        var model = PlacementModel(nodes: 3, zones: 1)
        model.create(2)
        model.nodes.append(.init(NodeID(4), zone: ZoneID(2), .available))
        model.settle(votersMin: 3)
        #expect(model.placements.map { model.zones(of: $0) } == [2, 2])
    }

    @Test func aDrainEmptiesANodeUnlessAZoneWouldBeLost() {
        var model = PlacementModel(nodes: 4)
        model.create(4)
        model.nodes[0].condition = .drained
        model.nodes[1].condition = .drained
        model.settle(votersMin: 3)
        #expect((1...4).map { model.count(on: $0) } == [0, 4, 4, 4])
    }

    @Test func nothingMovesWhileAHolderIsSilent() {
        var model = PlacementModel(nodes: 3)
        model.create(6)
        model.addNodes(3)
        model.nodes[0].condition = .down
        model.settle()
        #expect(model.moves == 0)
    }

    @Test func aLeavingNodeHandsItsReplicasOverFirst() {
        var model = PlacementModel(nodes: 4)
        model.create(4)
        model.nodes[1].condition = .leaving
        model.settle(votersMin: 3)
        #expect(model.count(on: 2) == 0 && model.placements.allSatisfy(\.isSettled))
    }

    @Test func aLostReplicaIsReplacedOnceThereIsANode() {
        var model = PlacementModel(nodes: 3)
        model.create(2)
        model.nodes.removeFirst()
        model.settle(votersMin: 2)
        #expect(model.placements.map(\.replicas.count) == [2, 2])
        model.addNodes(1)
        model.settle(votersMin: 2)
        #expect(model.count(on: 4) == 2 && model.placements.allSatisfy(\.isSettled))
    }

    @Test func aRestoredKeyspaceShrinksAndKeepsItsZones() {
        var model = PlacementModel(nodes: 5)
        model.create(3, on: model.nodes.map(\.id))
        model.settle(votersMin: 3)
        #expect(model.placements.allSatisfy { $0.replicas.count == 3 && model.zones(of: $0) == 3 })
    }

    @Test func theOnlyReplicaIsNeverGivenUp() throws {
        var model = PlacementModel(nodes: 1)
        model.create(1, replicas: 1)
        model.nodes[0].condition = .leaving
        model.settle()
        #expect(model.placements[0].nodes(.serving) == [NodeID(1)])

        let nodes = (1...3).map { NodeID(UInt64($0)) }
        let before = Membership(
            members: nodes.map { ClusterMember($0, role: .voter, addresses: ["http://h:\($0)"]) })
        let after = try before.granting(
            .remove(nodes[0]), MembershipHealth(started: Set(nodes), alive: Set(nodes)))
        try after.checkOnlyReplicas(
            since: before, placements: model.placements, running: Set(nodes))
        #expect(throws: MembershipRefusal.maintenance(.onlyReplica(keyspace: "k0"))) {
            try after.checkOnlyReplicas(
                since: before, placements: model.placements, running: Set(nodes.dropFirst()))
        }
    }

    @Test(arguments: [([2, 3, 4], true), ([2, 3], false), ([1, 3], true)] as [([UInt64], Bool)])
    func aMemberStaysWhileAKeyspaceNeedsIt(running: [UInt64], stays: Bool) throws {
        let nodes = (1...3).map { NodeID(UInt64($0)) }
        var members = nodes.map { ClusterMember($0, role: .voter, addresses: []) }
        members.append(ClusterMember(NodeID(4), role: .leaving, addresses: []))
        let placement = Placement(
            name: "k", group: GroupID(GroupID.firstPlaced), on: [2, 3, 4].map(NodeID.init),
            revision: 1)
        let configuration = Configuration(voters: [1, 2, 3].map(ReplicaID.init))
        let steps = Membership(members: members).nextSteps(
            seeing: [
                GroupView(
                    group: .system, configuration: configuration, index: LogIndex(1),
                    isCommitted: true)
            ], zones: [:],
            isOverridden: false, placements: [placement], reachable: Set(running.map(NodeID.init)))
        let isRemoved = steps.contains {
            if case .record(let next) = $0 { next.removed == [NodeID(4)] } else { false }
        }
        #expect(isRemoved != stays)
    }

    @Test func aStartRevisionNeedsVersionTwo() throws {
        var placement = Placement(
            name: "rx", group: GroupID(0x8000_0007), on: [NodeID(10)], revision: 2)
        let plain = placement.encoded()
        placement.startRevision = 0x0102
        #expect(placement.encoded() == [2] + plain.dropFirst() + [2, 1, 0, 0, 0, 0, 0, 0])
        #expect(try Placement(decoding: placement.encoded()) == placement)
        #expect(throws: DecodingFailure.self) {
            try Placement(decoding: [2] + plain.dropFirst() + [1, 0, 0, 0, 0, 0, 0, 0])
        }
    }

    @Test func aRecordDecodesOnlyWhole() throws {
        var placement = Placement(
            name: "rx", group: GroupID(0x8000_0007), on: [NodeID(10)], revision: 2)
        placement.replicas.append(
            .init(ReplicaID(0x31), on: NodeID(11), .joining, replaces: ReplicaID(0x21)))
        let bytes = placement.encoded()
        func u64(_ value: UInt8) -> Bytes { [value, 0, 0, 0, 0, 0, 0, 0] }
        let fields: [Bytes] = [
            [1, 2, 0x72, 0x78, 7, 0, 0, 0x80, 1, 0], [1], u64(0x21), u64(10),
            [2], u64(0x21), u64(10), [2], u64(0), u64(0x31), u64(11), [1], u64(0x21),
        ]
        #expect(bytes == fields.flatMap(\.self))
        #expect(try Placement(decoding: bytes) == placement)
        for count in 0..<bytes.count {
            #expect(throws: DecodingFailure.self) {
                try Placement(decoding: Bytes(bytes.prefix(count)))
            }
        }
        var generator = SeededGenerator(seed: 1)
        for _ in 0..<2_000 {
            var changed = bytes
            changed[Int.random(in: 4..<bytes.count, using: &generator)] = .random(
                in: 0...255, using: &generator)
            if let decoded = try? Placement(decoding: changed) {
                #expect(decoded.encoded() == changed)
            }
        }
    }
}
