import Primitives
import RecordModel
import RecordStore
import Transactions
import Transfers

struct ModelFailure: Error, CustomStringConvertible {
    let description: String
}

/// Real record stores with one clock: `default`, the created keyspace `notes` and the sharded keyspace `people`. It
/// remembers every write, as the oracle for restores.
final class ModelCluster: ShardCluster {
    struct Write {
        var time: UTCTime
        var key: Bytes
        /// nil for a deletion.
        var value: Bytes?
        var isExpunge = false
    }

    /// One incarnation of a keyspace.
    struct History {
        var name: String
        var writes: [Write] = []
        var deleted: UTCTime?
    }

    static let members = (1...4).map { NodeID($0) }
    static let notes = KeyspaceID(name: "notes") ?? .default
    static let people = KeyspaceID(name: "people") ?? .default

    private(set) var now = epoch
    private(set) var shardMap = ShardMap(
        keyspace: people, incarnation: 0, replicas: 3, partition: .bytes(1), splitBytes: 0)
    /// By the keyspace's identity.
    private(set) var histories: [String: History] = [:]
    /// The keys of every shard that there has been, by identity.
    private(set) var shardKeys: [String: KeyInterval] = [:]
    /// Groups without a majority.
    var stalled: Set<KeyspaceID> = []
    var compacts = true
    private var stores: [KeyspaceID: (shard: Shard, created: KeyspaceCreation?)] = [:]
    private var incarnations: UInt64 = 0

    init() throws {
        stores[.default] = (try Shard(), nil)
        histories["default"] = History(name: "default")
        try recreate(Self.notes)
        try recreate(Self.people)
    }

    func tick() -> UTCTime {
        now = now.adding(seconds: 1)
        return now
    }

    var groups: [ArchiveGroup] {
        ([.default, Self.notes] + shardMap.settled.groups).map { id in
            ArchiveGroup(
                id: id, created: stores[id]?.created,
                holders: Self.members.filter { $0.rawValue != UInt64(id.rawValue % 4 + 1) },
                map: id.isShard ? shardMap : nil)
        }
    }

    func reader(of group: ArchiveGroup) throws -> RecordReader {
        guard let (shard, created) = stores[group.id], created == group.created,
            !stalled.contains(group.id)
        else { throw ModelFailure(description: "\(group.id) is unavailable") }
        return try shard.store.makeReader()
    }

    @discardableResult
    func run(_ body: Command.Body, in id: KeyspaceID) throws -> Result<
        CommandResult, CommandRefusal
    >? {
        guard let shard = stores[id]?.shard else { return nil }
        shard.now = now
        defer { now = shard.now }
        return try shard.run(body)
    }

    private func open(_ id: KeyspaceID) throws {
        incarnations += 1
        stores[id] = (
            try Shard(keyspace: id), KeyspaceCreation(replicas: 3, incarnation: incarnations)
        )
    }

    func recreate(_ keyspace: KeyspaceID) throws {
        let time = tick()
        for (identity, history) in histories where history.name == keyspace.name {
            histories[identity]?.deleted = history.deleted ?? time
        }
        stores = stores.filter { $0.key.whole != keyspace }
        if keyspace == Self.people {
            try install(
                ShardMap(
                    keyspace: keyspace, incarnation: shardMap.incarnation + 1, replicas: 3,
                    partition: .bytes(1), splitBytes: 0))
        } else {
            try open(keyspace)
        }
        histories[identity(of: keyspace)] = History(name: keyspace.name)
    }

    private func identity(of keyspace: KeyspaceID) -> String {
        keyspace == Self.people
            ? shardMap.identity
            : KeyspaceCreation.identity(of: keyspace.name, stores[keyspace]?.created)
    }

    /// A transaction in one partition, an expunge, or a compaction of everything that is not held.
    func changeAtRandom(_ random: inout SeededGenerator) throws {
        let keyspace = [.default, Self.notes, Self.people, Self.people, Self.people][
            random.below(5)]
        let partition = UInt8(random.below(8))
        let id =
            keyspace == Self.people
            ? keyspace.shard(shardMap.shard(of: [partition]).number) : keyspace
        guard !stalled.contains(id), let store = stores[id]?.shard.store else { return }
        var writes = Set((0...random.below(2)).map { _ in UInt8(random.below(4)) }).sorted().map {
            Write(
                time: now, key: [partition, $0],
                value: random.below(4) == 0 ? nil : Bytes("\(random.next())".utf8))
        }
        var body = Command.Body.operation(
            .txn(
                TxnRequest(
                    success: writes.map { write in
                        write.value.map { .put(PutRequest(key: write.key, value: $0)) }
                            ?? .deleteRange(DeleteRangeRequest(range: .key(write.key)))
                    })))
        switch random.below(30) {
        case 0:
            (body, writes) = (
                .expunge(key: writes[0].key),
                [Write(time: now, key: writes[0].key, isExpunge: true)]
            )
        case 1..<3 where compacts: (body, writes) = (.compact(through: store.revision), [])
        default: break
        }
        guard case .success = try run(body, in: id) else { return }
        for var write in writes {
            write.time = now
            histories[identity(of: keyspace)]?.writes.append(write)
        }
    }

    /// - Returns: false if it cannot begin.
    func reshard(_ random: inout SeededGenerator, merges: Bool) throws -> Bool {
        let next =
            merges
            ? try? shardMap.merging(shardMap.shards[random.below(shardMap.shards.count)].number)
            : try? shardMap.splitting(at: [UInt8(1 + random.below(7))])
        guard let next,
            next.sources.allSatisfy({ !stalled.contains(Self.people.shard($0.number)) }),
            var change = Resharding(next, in: self)
        else { return false }
        try install(next)
        for _ in 0..<random.below(4) { try changeAtRandom(&random) }
        try change.prepare()
        for _ in 0..<random.below(4) { try changeAtRandom(&random) }
        guard try change.commit() else { throw ModelFailure(description: "a change was aborted") }
        try install(shardMap.settled)
        return true
    }

    func split(at key: Bytes) throws {
        try install(try shardMap.splitting(at: key))
        var change = Resharding(shardMap, in: self)
        try change?.prepare()
        _ = try change?.commit()
        try install(shardMap.settled)
    }

    private func install(_ map: ShardMap) throws {
        shardMap = map
        stores = stores.filter { !$0.key.isShard || map.groups.contains($0.key) }
        for id in map.groups where stores[id] == nil { try open(id) }
        for shard in map.shards {
            let id = Self.people.shard(shard.number)
            shardKeys[KeyspaceCreation.identity(of: id.name, stores[id]?.created)] = shard.keys
        }
    }

    // MARK: Transactions across shards

    var shards: [RecordStore] { shardMap.settled.groups.compactMap { stores[$0]?.shard.store } }

    /// Moves 1 between two accounts, which start at 0. An account's key is its partition and 9.
    ///
    /// - Parameter finishes: otherwise the coordinator dies after the decision.
    func transfer(from: UInt8, to: UInt8, finishes: Bool = true) throws {
        let identity = shardMap.identity
        let writes = [([from, 9], UInt8.max), ([to, 9], 1)].map { (key: Bytes, amount: UInt8) in
            (
                key: key,
                value: [
                    amount &+ (histories[identity]?.writes.last { $0.key == key }?.value?[0] ?? 0)
                ]
            )
        }
        let batch = RecordBatch(
            writes.map { RecordWrite(key: $0, change: .put(value: $1, contentType: [], terms: [])) }
        )
        let division = BatchDivision(batch, shardMap)
        func committed() {
            histories[identity]?.writes += writes.map { Write(time: now, key: $0, value: $1) }
        }
        guard stalled.isDisjoint(with: division.parts.keys.map(Self.people.shard)) else { return }
        guard division.parts.count > 1 else {
            if case .success = try run(.write(batch, nil), in: Self.people.shard(division.decider))
            {
                committed()
            }
            return
        }
        let id = TransactionID(start: now.microseconds, nonce: now.microseconds)
        _ = try ShardedWrite(batch, division, token: nil, id: id).run { call in
            if case .apply(.finish) = call.request, !finishes { return .unknown }
            let response = try send(call)
            if case .decided = response { committed() }
            if case .refused(.locked) = response { return .unserved }
            return response
        }
    }

    private func sendUnlessStalled(_ call: GroupCall) throws -> TransactionResponse {
        try stalled.contains(Self.people.shard(call.group)) ? .unserved : send(call)
    }

    func settle() throws {
        for (shard, store) in zip(shardMap.shards, shards) {
            _ = try Settlement(
                of: shard.number, in: shardMap, ending: store.transactionStatus.prepared,
                forgetsThrough: nil
            ).run(send: sendUnlessStalled)
        }
    }

    /// - Parameter settles: the prepared transactions end while it waits.
    func moment(settles: Bool) throws -> UTCTime? {
        var hasWaited = false
        guard shardMap.shards.count > 1 else { return nil }
        return try SettledMoment(shardMap.shards.map(\.number), patience: 1).run { _ in
            hasWaited = true
        } send: { call in
            if hasWaited, settles { try settle() }
            return try sendUnlessStalled(call)
        }
    }

    // MARK: ShardCluster

    private struct Party: TransferParty {
        let cluster: ModelCluster
        let id: KeyspaceID

        func call(_ request: TransferRequest) throws -> TransferPage {
            var page = TransferPage()
            switch request {
            case .read(let read):
                return try cluster.stores[id]?.shard.store.makeReader().page(read) ?? page
            case .hold(let name, let revision, let seconds):
                let hold = RetentionCommand.hold(
                    name: Bytes(name.utf8), revision: revision, seconds: seconds)
                try cluster.run(
                    .retention(seconds > 0 ? hold : .release(name: Bytes(name.utf8))), in: id)
            case .apply(let command):
                if case .transfer(let state) = try cluster.run(.transfer(command), in: id)?.get() {
                    page.state = state
                }
            }
            return page
        }
    }

    func send(_ call: GroupCall) throws -> TransactionResponse {
        let id = Self.people.shard(call.group)
        switch call.request {
        case .read(let read):
            return try stores[id]?.shard.store.makeReader().respond(to: read) ?? .unserved
        case .turn, .leave: return .unserved
        case .apply(let command), .queue(let command, _):
            switch try run(.transaction(command), in: id) {
            case .success(.transaction(let response)): return response
            case .failure(let refusal): return .refused(refusal)
            default: return .unserved
            }
        }
    }

    func map() -> ShardMap? { shardMap }
    func shard(_ number: UInt32) -> any TransferParty {
        Party(cluster: self, id: Self.people.shard(number))
    }

    func replace(_ old: ShardMap, with new: ShardMap) throws -> Bool {
        guard old == shardMap else { return false }
        try install(new)
        return true
    }
}

extension SeededGenerator {
    mutating func below(_ limit: Int) -> Int { Int.random(in: 0..<limit, using: &self) }
}
