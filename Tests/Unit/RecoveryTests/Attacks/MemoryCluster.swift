import AccessModel
import BackupRepository
import Cryptography
import FHIRDatabase
import FHIRSearch
import NHSAPI
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Transfers

@testable import RecoveryReconciliation
@testable import RecoveryRepository
@testable import RecoveryRestore
@testable import RecoveryUndo

/// Real record stores with one clock: the keyspace `default`, a FHIR base behind the server's `Database`, and perhaps a
/// loaded keyspace. Entries are a millisecond apart, and nothing fails.
final class MemoryCluster: CoordinatedCluster {
    static let loaded: KeyspaceID = KeyspaceID(name: "loaded") ?? .default
    private static let partitioned: KeyspaceID = KeyspaceID(name: "fhir-records") ?? .fhir
    private static let rules = NHSRules()

    let clock: ShardClock
    /// It also has the users and the audit log.
    let state: ShardsAsCluster
    let base: KeyspaceID
    let database: Database
    var settings = ClusterSettings()
    var policyChanged: UTCTime = epoch
    private let map: ShardMap?

    convenience init(isPartitioned: Bool) throws {
        let clock = ShardClock(stepMicroseconds: 1_000)
        let map: ShardMap? =
            isPartitioned
            ? ShardMap(base: Self.partitioned, partitions: 3, incarnation: 1, replicas: 1) : nil
        var shards: [KeyspaceID: Shard] = [:]
        for id in [KeyspaceID.default] + (map?.groups ?? [.fhir]) {
            shards[id] = try Shard(keyspace: id, clock: clock)
        }
        self.init(shards, map, clock)
        state.policy = Policy()
        state.policy?.isEnabled = true
    }

    /// The old cluster's audit log stands in for the repository's copy of it.
    convenience init(restoring source: any RestoreSource, after old: MemoryCluster) async throws {
        var shards: [KeyspaceID: Shard] = [:]
        for (index, group) in source.keyspaces.enumerated() {
            shards[group.id] = try await load(
                source, index: index, batchBytes: 1 << 20, clock: old.clock)
        }
        self.init(shards, old.map, old.clock)
        (state.policy, state.auditLog) = (source.policy, old.state.auditLog)
        state.policy?.isEnabled = true
        settings.values = source.settings?.values ?? [:]
    }

    private init(_ shards: [KeyspaceID: Shard], _ map: ShardMap?, _ clock: ShardClock) {
        (self.map, self.clock, base) = (map, clock, map?.keyspace ?? .fhir)
        state = ShardsAsCluster(shards)
        state.auditLog = []
        let services: [ShardService] = (map?.groups ?? [.fhir]).compactMap { shards[$0] }
            .map(ShardService.init)
        var settings = DatabaseSettings(rules: Self.rules)
        (settings.validation, settings.mount) = (.off, base.name)
        if map != nil {
            let caches: [FHIRCaches] = services.map { _ in FHIRCaches() }
            settings.partitioned = PartitionedBase(
                partitions: services.count, incarnation: 1, definitionLease: .seconds(3_600),
                groups: { PartitionTransport(partitions: services) },
                locate: { number, _ in .here(services[number - 1], caches[number - 1]) })
        }
        database = Database(records: services[0], settings: settings, for: .server(.recovery))
    }

    var reconciled: any ReconciledCluster {
        state.settings = Dictionary(
            uniqueKeysWithValues: ClusterSettings.Name.allCases.map { ($0.rawValue, settings[$0]) })
        return state
    }

    func clients(
        of keyspaces: [KeyspaceID], dropping dropped: Set<Bytes>, mark: Authorship.Kind = .revert
    ) throws -> [KeyspaceID:
        any RecoveryRecords]
    {
        var clients: [KeyspaceID: any RecoveryRecords] = [:]
        for id in keyspaces {
            // A keyspace without a shard of its own gets no call that needs one.
            var client = ShardRecords(try state.shards[id] ?? Shard())
            (client.base, client.dropped) = (id.isFHIR ? database : nil, dropped)
            client.mark = mark
            client.names = state.shards.keys.map(\.whole.name)
            clients[id] = client
        }
        return clients
    }

    /// With the server's own records, such as holds.
    func records() throws -> [(group: KeyspaceID, record: Record)] {
        try state.shards.flatMap { id, shard in try shard.records().map { (id, $0) } }
    }

    func newest(_ key: Bytes, in keyspace: KeyspaceID) throws -> (KeyspaceID, RecordVersion)? {
        for (id, shard) in state.shards where id.whole == keyspace {
            if let version = try shard.store.makeReader().history(of: key, limit: 1).first {
                return (id, version)
            }
        }
        return nil
    }

    /// Marks are among them.
    func holds() throws -> [RecoveryHold] {
        try records().compactMap { RecoveryHold(key: $1.key, value: $1.value) }
    }

    func clearHolds() async throws {
        for partition in 1...(map?.shards.count ?? 1) {
            try await database.clearHolds(
                try await database.holdPage(in: partition, after: []).holds, in: partition)
        }
    }

    func audit(_ operation: String, _ detail: String, by actor: String) {
        var entry = AuditEntry(.result, actor: actor, operation: operation, keyspace: .default)
        (entry.time, entry.outcome, entry.detail) = (tick(), "ok", detail)
        state.auditLog?.append(entry)
    }

    // MARK: CoordinatedCluster

    let stalled: Set<KeyspaceID> = []
    let shardKeys: [String: KeyInterval] = [:]
    let packBytes: Int = 1 << 16

    var now: UTCTime { clock.now }

    var groups: [ArchiveGroup] {
        state.shards.keys.sorted().map { id in
            ArchiveGroup(
                id: id, created: id.isPlaced ? KeyspaceCreation(replicas: 1, incarnation: 1) : nil,
                holders: [NodeID(1)], map: id.isShard ? map : nil, isRestored: id == Self.loaded)
        }
    }

    func tick() -> UTCTime { clock.tick { $0 } }

    func reader(of group: ArchiveGroup) throws -> RecordReader {
        guard let shard = state.shards[group.id] else {
            throw ModelFailure(description: "\(group.id) does not exist")
        }
        return try shard.store.makeReader()
    }

    func run(_ body: Command.Body, in id: KeyspaceID) throws -> Result<
        CommandResult, CommandRefusal
    >? {
        try state.shards[id]?.run(body)
    }

    /// No transaction is in flight while a manifest is cut.
    func moment(settles: Bool) -> UTCTime? { map == nil ? nil : tick() }

    func pointMoment() -> PointMoment? {
        map.map { map in
            PointMoment(
                tick(), of: map, after: map.groups.compactMap { state.shards[$0]?.store.revision })
        }
    }

    func addSettingsAndUsers(to builder: inout ManifestBuilder) {
        builder.settings = settings.text
        guard let policy = state.policy else { return }
        builder.add(
            ArchivedPolicy(
                revision: UInt64(policy.users.count + 1), changed: policyChanged,
                encoded: policy.encoded))
    }
}

/// The backups of a `MemoryCluster`, which begin with a recovery point.
final class MemoryBackups {
    let identities: [AgeIdentity]
    private let bucket = MemoryBucket()
    private let coordinator: ModelCoordinator
    private let clock: ShardClock
    private var read: (chain: Chain, time: UTCTime)?
    /// It only orders the uploads.
    private var random = SeededGenerator(seed: 1)

    init(of cluster: MemoryCluster) async throws {
        identities = [try AgeIdentity(secret: ModelCoordinator.secret)]
        clock = cluster.clock
        coordinator = try await ModelCoordinator(cluster, bucket)
        try await point()
    }

    func point() async throws {
        while try await coordinator.advancePoint(on: nil, &random, fails: false) == nil {}
    }

    func segment() async throws {
        try coordinator.beginSegment()
        while coordinator.hasUploads {
            try await coordinator.upload(&random, fails: false, pageBytes: 1 << 20)
        }
        _ = try await coordinator.finishSegment()
    }

    /// Archives the writes so far, and reads the repository.
    func currentChain() async throws -> Chain {
        if let read, read.time == clock.now { return read.chain }
        try await segment()
        let chain = try await Chain(reading: bucket, trust: Trust(), workspace: quiet)
        read = (chain, clock.now)
        return chain
    }
}
