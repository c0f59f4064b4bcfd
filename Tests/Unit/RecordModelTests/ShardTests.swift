import Primitives
import RecordModel
import Testing

@Suite struct ShardTests {
    private func key(_ text: String) -> Bytes { Bytes(text.utf8) }

    private func map(_ partition: PartitionRule = .wholeKey) throws -> ShardMap {
        ShardMap(
            keyspace: try #require(KeyspaceID(name: "people")), incarnation: 7, replicas: 3,
            partition: partition, splitBytes: 0)
    }

    private func completed(_ map: ShardMap, revision: Int64 = 9, floor: Int64 = 0) -> ShardMap {
        map.completed(
            Dictionary(
                uniqueKeysWithValues: map.sources.map {
                    ($0.number, (Revision(revision), Revision(floor)))
                }))
    }

    @Test func aPresplitMapIsTheSameAsOneSplitKeyByKey() throws {
        var random = SeededGenerator(seed: 39)
        for count in 0..<ShardMap.shardsMax {
            let keys = (0..<200).shuffled(using: &random).prefix(count).map { key("\($0)") }
            let presplit = try map().presplit(at: keys)
            let stepwise = try keys.reduce(map()) { completed(try $0.splitting(at: $1)) }
            #expect(presplit.shards.map(\.keys) == stepwise.shards.map(\.keys))
            #expect(try ShardMap(decoding: presplit.encoded) == presplit)
        }
    }

    @Test func onlyAShardsOwnNameNamesIt() throws {
        let shard = try #require(KeyspaceID(nameOrShard: "people.12"))
        #expect(
            shard.isShard && shard.whole.name == "people"
                && shard == KeyspaceID(name: "people")?.shard(12))
        #expect(KeyspaceID(name: "people.12") == nil)
        for name in [
            "people.", "people.012", "people.+1", "people.1.2", ".1", "default.1", "fhir.1",
            "people.4294967296",
        ] {
            #expect(KeyspaceID(nameOrShard: name) == nil, "\(name)")
        }
    }

    @Test(arguments: [PartitionRule.bytes(2), .segments(count: 2, separator: 0x2F)])
    func noAcceptedSplitPartsAPartition(_ rule: PartitionRule) throws {
        var random = SeededGenerator(seed: 25)
        func draw() -> Bytes {
            (0..<Int.random(in: 1...5, using: &random)).map { _ in
                [0, 0x2F, 0x30, 0xFF].randomElement(using: &random)!
            }
        }
        let keys = (0..<200).map { _ in draw() }
        var accepted = 0
        for _ in 0..<200 {
            guard let split = try? map(rule).splitting(at: draw()) else { continue }
            accepted += 1
            let after = completed(split)
            let partitions = Dictionary(
                grouping: keys.filter { rule.prefix(of: $0) != nil }, by: rule.prefix)
            #expect(
                partitions.values.allSatisfy {
                    Set($0.map { after.shard(of: $0).number }).count == 1
                })
        }
        #expect(20..<200 ~= accepted)
    }

    @Test func aMergeRemembersItsHalvesUntilTheirHistoryIsGone() throws {
        let merging = try completed(try map().splitting(at: key("m"))).merging(2)
        let merged = merging.completed([
            2: (Revision(50), Revision(40)), 3: (Revision(20), Revision(5)),
        ])
        let (low, high) = (KeyInterval(.prefix(key("a"))), KeyInterval(.prefix(key("x"))))
        let shard = merged.shard(of: [])
        #expect(merged.shards.count == 1 && merged.retired == [1, 2, 3])
        #expect(
            [shard.floor(of: low), shard.floor(of: high), shard.floor(of: .everything)]
                == [40, 5, 40].map(Revision.init))
        #expect(
            [shard.ordered(low), shard.ordered(high), shard.ordered(.everything)]
                == [0, 0, 50].map(Revision.init))

        let split = try merged.splitting(at: key("c"))
        #expect(
            completed(split, revision: 60, floor: 49).shards[1].ordered(.everything) == Revision(50)
        )
        #expect(completed(split, revision: 60, floor: 50).shards[1].origins.count == 1)
    }

    @Test func aFenceIsEncodedAsDocumented() {
        #expect(
            TransferRequest.apply(TransferCommand(id: "m1", sequence: 0, .fence)).encoded == [
                8, 2, 0x6D, 0x31, 0, 5,
            ])
    }

    /// Each value survives its encoding. Damaged bytes do not trap, and what they decode to survives too.
    @Test func encodingsSurviveRoundTripsAndDamage() throws {
        var random = SeededGenerator(seed: 41)
        func check<Value: Equatable>(
            _ value: Value, _ encode: (Value) -> Bytes, _ decode: (Bytes) throws -> Value?
        ) {
            let bytes = encode(value)
            #expect((try? decode(bytes)) == value)
            #expect((try? decode(bytes.dropLast())) == nil && (try? decode(bytes + [0])) == nil)
            for _ in 0..<200 {
                var damaged = bytes
                for _ in 0...Int.random(in: 0...2, using: &random) {
                    damaged[Int.random(in: damaged.indices, using: &random)] = .random(
                        in: 0...255, using: &random)
                }
                if let other = try? decode(damaged) {
                    #expect((try? decode(encode(other))) == other)
                }
            }
        }
        let shards = try completed(try map(.bytes(1)).splitting(at: key("m")), floor: 3).merging(2)
        check(shards, \.encoded) { try ShardMap(decoding: $0) }
        let base = try #require(KeyspaceID(name: "fhir-new"))
        var moved = try #require(ShardMap(base: base, partitions: 2, incarnation: 1, replicas: 1))
        moved.movedFrom = .fhir
        check(moved, \.encoded) { try ShardMap(decoding: $0) }

        var cursor = ShardCursor(.init(.everything, revision: Revision(4)))
        cursor.align(with: shards)
        #expect(
            cursor.pieces.count == 2
                && ShardCursor(token: cursor.token(scope: [1]), scope: [2]) == nil)
        check(cursor, { $0.token(scope: [1]) }, { ShardCursor(token: $0, scope: [1]) })
        cursor.moment = 9
        let held = HeldSnapshot(id: .init(7), keyspace: shards.keyspace, expiry: 8, cursor: cursor)
        check(held, \.token) { HeldSnapshot(token: $0) }

        var extras = TransferExtras()
        extras.metadata = KeyspaceMetadata(
            retention: .all, leases: [Lease(id: LeaseID(5), seconds: 60, generation: .zero)])
        (extras.metadata.merge, extras.metadata.shardMap) = (
            .init(revision: Revision(8), microseconds: 9), shards
        )
        extras.sessions = [SessionCopy(id: LeaseID(5), answeredThrough: 2)]
        extras.sessions[0].responses[3] = [1, 2]
        var page = TransferPage()
        (page.content, page.nextKey, page.nextAfter) = (
            [1], [2], VersionPosition(revision: Revision(3), subRevision: 1)
        )
        check(page, \.encoded) { try TransferPage(decoding: $0) }
        let steps: [TransferCommand.Step] = [
            .begin(cursor: [1]), .copy(rows: [2], cursor: [], page.point), .open(extras),
            .open(nil), .abandon, .discard, .release,
        ]
        let reads: [TransferRead] = [
            .status, .extras, .size, .splitKey(.bytes(3)), .presence([[1], [2, 3]]), .unindexed,
            .changes(.everything, after: Revision(2), through: Revision(5), .digest),
            .versions(
                shards.shards[0].keys, after: page.nextAfter, through: Revision(9),
                floor: Revision(2), .rows),
        ]
        let requests =
            steps.map { TransferRequest.apply(TransferCommand(id: "t", sequence: 300, $0)) }
            + reads.map(TransferRequest.read)
        for request in requests + [.hold(name: "h", Revision(2), seconds: 5)] {
            check(request, \.encoded) { try TransferRequest(decoding: $0) }
        }
    }
}
