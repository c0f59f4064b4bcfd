import Primitives
import RecordModel
import RecordStore
import Testing

/// Pages of queries and of histories, read while others write: joined, they are what one read of the
/// pinned revision gives, whatever was written between them and whichever replica was asked.
@Suite struct PagingTests {
    /// Two replicas that apply the same entries, the second with a delay.
    private struct World {
        var chance: ChanceGenerator
        var model = Model()
        var entries: [LogEntry] = []
        let replicas: [Shard]

        init(seed: UInt64, _ keyspace: KeyspaceID) throws {
            chance = ChanceGenerator(seed: seed)
            replicas = [try Shard(keyspace), try Shard(keyspace)]
        }

        mutating func write(_ count: Int, compacting: Bool) throws {
            for _ in 0..<count {
                let body = body(compacting: compacting)
                let next = entry(UInt64(entries.count + 1), body)
                _ = model.apply(body, next.timestamp)
                entries.append(next)
            }
            let behind = Int.random(in: 0...count, using: &chance.random)
            for (replica, behind) in zip(replicas, [0, behind]) {
                let known = Int(replica.store.appliedIndex.rawValue)
                _ = try replica.store.apply(Array(entries.dropLast(behind).dropFirst(known)))
            }
            if chance.chance(2) { _ = try replicas[0].store.removeSuperseded() }
        }

        /// Mostly puts with terms, so that queries find much.
        private mutating func body(compacting: Bool) -> Command.Body {
            switch Int.random(in: 0..<20, using: &chance.random) {
            case 0:
                let body = chance.body(model.revision)
                if case .compact = body, !compacting { break }
                return body
            case 1...3:
                let key = KeyRange.key(chance.pick(ChanceGenerator.keys))
                return .operation(.deleteRange(DeleteRangeRequest(range: key)))
            case 4 where compacting:
                return .compact(through: Revision(model.revision - 10))
            default: break
            }
            return .operation(
                .put(
                    PutRequest(
                        key: chance.pick(ChanceGenerator.keys),
                        value: chance.pick(ChanceGenerator.values), terms: chance.terms())))
        }

        /// A reader of any replica that has come so far.
        mutating func reader(reaching revision: Revision) throws -> RecordReader {
            let able = replicas.filter { $0.store.revision >= revision }
            return try chance.pick(able).store.makeReader()
        }

        mutating func limits() -> QueryLimits {
            var limits = QueryLimits()
            if chance.chance(3) { limits.workMax = Int.random(in: 2...9, using: &chance.random) }
            if chance.chance(3) {
                limits.bytesMax = Int.random(in: 1...900, using: &chance.random)
            }
            return limits
        }
    }

    @Test(arguments: [UInt64(1), 2], [KeyspaceID.default, .fhir])
    func pagesOfAQueryAreOneAnswer(seed: UInt64, keyspace: KeyspaceID) throws {
        print("seed \(seed), keyspace \(keyspace)")
        var world = try World(seed: seed, keyspace)
        var joined = 0
        var changedBetween = 0
        for _ in 0..<60 {
            try world.write(3, compacting: true)
            var query = world.chance.query()
            if world.chance.chance(2) {
                // What a third of the records or so carry.
                let match = TermMatch(
                    name: world.chance.pick([[], [0], [0x61]]), values: .prefix([]))
                query.clauses = [.init(anyOf: [match, world.chance.match()])]
                query.limit = world.chance.pick([1, 2])
            }
            query.revision = world.chance.chance(3) ? nil : Revision(world.model.revision)
            // Some of the past before the first page as well.
            if let now = query.revision, world.chance.chance(2) {
                let floor = keyspace.retainsAllVersions ? 1 : max(1, world.model.floor)
                query.revision = Revision(
                    Int64.random(in: floor...now.rawValue, using: &world.chance.random))
            }
            query.parts = world.chance.pick([.keys, .terms, .everything])
            let pinned = query.revision?.rawValue ?? world.model.revision
            let wanted = world.model.query(query, at: pinned).records.map { $0.only(query.parts) }
            var found: [Record] = []
            var pages = 0
            repeat {
                let reader =
                    query.revision == nil
                    ? try world.replicas[0].store.makeReader()
                    : try world.reader(reaching: Revision(pinned))
                let page = try reader.query(query, world.limits())
                #expect(page.revision.rawValue == pinned)
                #expect(page.records.count <= query.limit)
                found += page.records
                query.revision = page.revision
                query.after = page.next
                pages += 1
                try #require(pages < 2_000, "pages without end")
                let before = world.model.revision
                try world.write(world.chance.pick([0, 1, 3]), compacting: false)
                if page.next != nil, world.model.revision > before { changedBetween += 1 }
            } while query.after != nil
            try #require(found == wanted, "\(query) at \(pinned), in \(pages) pages")
            if pages > 1 { joined += 1 }
        }
        #expect(joined > 20 && changedBetween > 20, "\(joined) joined, \(changedBetween) changed")
    }

    @Test(arguments: [UInt64(1), 2], [KeyspaceID.default, .fhir])
    func pagesOfAHistoryAreOneAnswer(seed: UInt64, keyspace: KeyspaceID) throws {
        print("seed \(seed), keyspace \(keyspace)")
        var world = try World(seed: seed, keyspace)
        var joined = 0
        for _ in 0..<60 {
            try world.write(5, compacting: true)
            let key = world.chance.pick(ChanceGenerator.keys)
            let wanted = world.model.history(
                key, before: .max, retainsAll: keyspace.retainsAllVersions)
            var found: [RecordVersion] = []
            var below: VersionPosition?
            var pages = 0
            repeat {
                let limit = Int.random(in: 1...3, using: &world.chance.random)
                let page = try world.replicas[0].store.makeReader().history(
                    of: key, below: below, limit: limit,
                    bytesMax: world.chance.chance(3) ? 300 : .max)
                #expect(!page.versions.isEmpty || wanted.isEmpty)
                found += page.versions
                below = page.last
                pages += 1
                // What is written meanwhile is above all that is still to come.
                try world.write(world.chance.pick([0, 2]), compacting: false)
            } while below != nil
            try #require(found == wanted)
            if pages > 1 { joined += 1 }
        }
        #expect(joined > 10)
    }

    @Test func aPastThatCannotBeServedIsRefused() throws {
        let shard = try Shard()
        for number in 0..<20 { try shard.run(put("k\(number % 4)", "", [term("t", "\(number)")])) }
        let all = RecordQuery.Clause(anyOf: [TermMatch(name: bytes("t"), values: .prefix([]))])
        var limits = QueryLimits()
        limits.changesMax = 10
        func ask(_ revision: Int64) throws -> QueryResult {
            let query = RecordQuery(clauses: [all], limit: 9, revision: Revision(revision))
            return try shard.store.makeReader().query(query, limits)
        }
        #expect(try ask(11).records.map(\.modRevision.rawValue) == [8, 9, 10, 11])
        let tooMany = CommandRefusal.tooManyChanges(since: Revision(10), limit: 10)
        #expect(throws: RecordReadFailure.refused(tooMany)) { try ask(10) }
        #expect(throws: RecordReadFailure.refused(.futureRevision(current: Revision(21)))) {
            try ask(22)
        }
        try shard.run(.compact(through: Revision(15)))
        #expect(try ask(15).records.count == 4)
        #expect(throws: RecordReadFailure.refused(.compacted(floor: Revision(15)))) { try ask(14) }
    }
}
