import MultiRaft
import Primitives
import Testing

@Suite struct LinkMapTests {
    /// Nodes 1… that probe each other once in a round, directly and through their relays.
    private struct Mesh {
        var maps: [Int: LinkMap] = [:]
        /// From, to.
        var cut: Set<[Int]> = []
        var dead: Set<Int> = []
        let ids: [Int]

        init(nodes: Int) {
            ids = Array(1...nodes)
            for id in ids {
                var map = LinkMap(own: Self.node(id))
                map.update(members: ids.map(Self.node))
                maps[id] = map
            }
            run(2)
        }

        static func node(_ id: Int) -> NodeID { NodeID(UInt64(id)) }

        func isOpen(_ from: Int, _ to: Int) -> Bool {
            !cut.contains([from, to]) && !dead.contains(from) && !dead.contains(to)
        }

        func relay(_ from: Int, _ to: Int) -> Int? {
            maps[from]?.relay(to: Self.node(to)).map { Int($0.rawValue) }
        }

        func isRelayed(_ from: Int, _ to: Int) -> Bool {
            relay(from, to).map { isOpen(from, $0) && isOpen($0, to) } ?? false
        }

        func state(_ from: Int, _ to: Int) -> LinkMap.State? {
            maps[from]?.states.first { $0.node == Self.node(to) }?.state
        }

        mutating func run(_ rounds: Int) {
            for _ in 0..<rounds {
                for from in ids where !dead.contains(from) { probe(from: from) }
            }
        }

        private mutating func probe(from: Int) {
            let (report, sender) = (maps[from]?.sample(), Self.node(from))
            for to in ids where to != from {
                let (isDirect, isRelayed) = (isOpen(from, to), isRelayed(from, to))
                if isDirect { maps[to]?.receivedProbe(from: sender, isRelayed: false) }
                if isRelayed { maps[to]?.receivedProbe(from: sender, isRelayed: true) }
                if let report, isDirect || isRelayed { maps[to]?.received(report, from: sender) }
            }
        }
    }

    @Test(arguments: 1...200 as ClosedRange<UInt64>)
    func everyPairWithACommonNeighbourIsConnected(seed: UInt64) {
        var generator = SeededGenerator(seed: seed)
        var mesh = Mesh(nodes: 3 + Int(generator.next() % 5))
        let pairs = mesh.ids.flatMap { a in mesh.ids.filter { $0 != a }.map { [a, $0] } }
        for _ in 0...generator.next() % 6 {
            let pair = pairs[Int(generator.next() % UInt64(pairs.count))]
            mesh.cut.insert(pair)
            if generator.next() % 2 == 0 { mesh.cut.insert(pair.reversed()) }
        }
        let before = mesh
        func works(_ a: Int, _ b: Int) -> Bool { before.isOpen(a, b) && before.isOpen(b, a) }
        mesh.run(10)
        for pair in pairs {
            let (a, b) = (pair[0], pair[1])
            if works(a, b) {
                #expect(mesh.relay(a, b) == nil && mesh.state(a, b) == .direct)
            } else if mesh.ids.contains(where: {
                $0 != a && $0 != b && works(a, $0) && works($0, b)
            }) {
                #expect(
                    mesh.isRelayed(a, b) && mesh.state(a, b) == .relayed, "\(pair) of \(mesh.cut)")
            }
        }
        let settled = mesh
        for _ in 0..<20 {
            mesh.run(1)
            #expect(mesh.ids.allSatisfy { mesh.maps[$0]?.relays == settled.maps[$0]?.relays })
            #expect(mesh.ids.allSatisfy { mesh.maps[$0]?.cuts == settled.maps[$0]?.cuts })
        }
        mesh.cut = []
        mesh.run(10)
        #expect(mesh.maps.values.allSatisfy { $0.relays.isEmpty && $0.cuts.isEmpty })
        #expect(mesh.maps[1]?.sample() == nil)
    }

    @Test func aDeadNodeIsNotACut() {
        var mesh = Mesh(nodes: 3)
        mesh.dead = [3]
        for _ in 0..<20 {
            mesh.run(1)
            #expect(mesh.maps.values.allSatisfy { $0.cuts.isEmpty })
        }
        #expect(mesh.state(1, 3) == .down && mesh.relay(1, 3) == nil)
    }

    @Test func aDeadRelayIsReplacedWithoutEndingTheCut() throws {
        var mesh = Mesh(nodes: 5)
        mesh.cut = [[1, 2], [2, 1]]
        mesh.run(8)
        mesh.dead = [try #require(mesh.relay(1, 2))]
        for _ in 0..<10 {
            mesh.run(1)
            #expect(mesh.maps[5]?.cuts == [CutLink(NodeID(1), NodeID(2))])
        }
        #expect(mesh.isRelayed(1, 2) && mesh.isRelayed(2, 1))
    }

    @Test func aLinkThatFlapsStaysRelayed() {
        var mesh = Mesh(nodes: 3)
        var returns: [Int] = []
        for cycle in 0..<10 {
            mesh.cut = [[1, 2], [2, 1]]
            mesh.run(8)
            mesh.cut = []
            mesh.run(15)
            if mesh.state(1, 2) == .direct { returns.append(cycle) }
        }
        #expect(returns == [0, 1])
    }
}
