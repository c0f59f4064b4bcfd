import EarlierTerms
import BackupRepository
import Cryptography
import Foundation
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Synchronization

@testable import RecoveryAnalysis
@testable import RecoveryRepository
@testable import RecoveryRestore

let quiet = Workspace { _ in }
let epoch = UTCTime(microseconds: 1_790_000_000_000_000)

func withDirectory<Value>(_ body: (String) async throws -> Value) async throws -> Value {
    try await quiet.withDirectory(body)
}

/// A versioned bucket with legal holds, and locks that it only records, whose clock the test sets.
final class MemoryBucket: ObjectStore {
    private let objects = Mutex<[String: [(version: ObjectVersion, bytes: Bytes)]]>([:])
    let clock = Mutex(epoch)
    /// Keys that cannot be deleted.
    let legalHolds = Mutex<Set<String>>([])
    /// Of each key's first version.
    let locks = Mutex<[String: ObjectLock]>([:])
    /// Keys that cannot be read.
    let denied = Mutex<Set<String>>([])
    let showsLegalHolds = Atomic(true)
    let reads = Atomic(0)
    let description = "memory"
    let hasVersions = true

    var keys: [String] { objects.withLock { $0.keys.sorted() } }

    /// nil adds a delete marker.
    func overlay(_ key: String, _ bytes: Bytes?) {
        let stored = clock.withLock { $0 }
        objects.withLock {
            let version = ObjectVersion(
                key: key, id: "\($0[key]?.count ?? 0)", stored: stored, bytes: bytes?.count ?? 0,
                isDeleteMarker: bytes == nil)
            $0[key, default: []].append((version, bytes ?? []))
        }
    }

    /// Adds a version that is listed as the oldest, as S3 lists a multipart upload that was started first.
    func underlay(_ key: String, _ bytes: Bytes, isMultipart: Bool) {
        objects.withLock {
            let version = ObjectVersion(
                key: key, id: "\($0[key]?.count ?? 0)", stored: epoch, bytes: bytes.count,
                isDeleteMarker: false, isMultipart: isMultipart)
            $0[key, default: []].insert((version, bytes), at: 0)
        }
    }

    func destroy(_ key: String) { objects.withLock { $0[key] = nil } }

    func create(_ key: String, _ bytes: Bytes, lock: ObjectLock?) -> Bool {
        guard read(key, version: nil, limit: .max) == .missing else { return false }
        overlay(key, bytes)
        locks.withLock { $0[key] = $0[key] ?? lock }
        return true
    }

    func list(prefix: String, after: String?, _ body: ([ObjectVersion]) async throws -> Void)
        async throws
    {
        for key in keys where key.hasPrefix(prefix) && key > after ?? "" {
            try await body(objects.withLock { $0[key]?.map(\.version) ?? [] })
        }
    }

    func read(_ key: String, version: String?, limit: Int) -> ObjectContent {
        reads.add(1, ordering: .relaxed)
        let found = objects.withLock { $0[key]?.last { $0.version.id == version ?? $0.version.id } }
        guard let found, !found.version.isDeleteMarker else { return .missing }
        if denied.withLock({ $0.contains(key) }) { return .unreadable("AccessDenied") }
        return found.bytes.count > limit ? .tooLarge : .bytes(found.bytes)
    }

    func size(of key: String) -> Int? {
        objects.withLock {
            $0[key]?.last.flatMap { $0.version.isDeleteMarker ? nil : $0.bytes.count }
        }
    }

    func hasLegalHold(_ version: ObjectVersion) -> Bool? {
        showsLegalHolds.load(ordering: .relaxed)
            ? legalHolds.withLock { $0.contains(version.key) } : nil
    }

    func supportsLocks() -> Bool { true }
    func lock(of version: ObjectVersion) -> ObjectLock? {
        version.id == "0" ? locks.withLock { $0[version.key] } : nil
    }

    func extendLock(of version: ObjectVersion, to lock: ObjectLock) async -> Bool {
        locks.withLock {
            guard version.id == "0", $0[version.key]?.until ?? epoch < lock.until else { return }
            $0[version.key] = lock
        }
        return true
    }

    func delete(_ version: ObjectVersion) throws {
        guard legalHolds.withLock({ !$0.contains(version.key) }) else {
            throw ObjectStoreError("DELETE \(version.key): AccessDenied")
        }
        guard version.id != nil else { return overlay(version.key, nil) }
        objects.withLock {
            $0[version.key]?.removeAll { $0.version == version }
            if $0[version.key]?.isEmpty == true { $0[version.key] = nil }
        }
    }
}

/// Gives the entries of one or more shards their times, and applies one entry at a time.
final class ShardClock: Sendable {
    private let time = Mutex(epoch)
    private let stepMicroseconds: Int64

    init(stepMicroseconds: Int64 = 1_000_000) { self.stepMicroseconds = stepMicroseconds }

    var now: UTCTime {
        get { time.withLock { $0 } }
        set { time.withLock { $0 = newValue } }
    }

    func tick<Value: Sendable>(_ body: (UTCTime) throws -> Value) rethrows -> Value {
        try time.withLock { time in
            time = time.adding(microseconds: stepMicroseconds)
            return try body(time)
        }
    }
}

/// One real shard. With a clock of its own, its entries are a second apart.
final class Shard: Sendable {
    let store: RecordStore
    private let clock: ShardClock

    var now: UTCTime {
        get { clock.now }
        set { clock.now = newValue }
    }

    init(
        _ engine: any StorageEngine = MemoryEngine(), keyspace: KeyspaceID = .default,
        startsClosed: Bool = false, clock: ShardClock = ShardClock()
    ) throws {
        store = try RecordStore(
            engine: engine, group: keyspace.group, keyspace: keyspace, startsClosed: startsClosed,
            retiredTerms: .fhir)
        self.clock = clock
        now = max(now, UTCTime(microseconds: store.newestTimestamp.microseconds))
    }

    @discardableResult
    func run(_ body: Command.Body, by actor: String? = nil) throws -> Result<
        CommandResult, CommandRefusal
    >? {
        try outcome(of: body, by: actor)?.result
    }

    func outcome(of body: Command.Body, by actor: String?) throws -> CommandOutcome? {
        let command = Command(
            id: ProposalID(node: NodeID(1), incarnation: 1, sequence: 1), body: body, actor: actor)
        return try clock.tick { now in
            let entry = LogEntry(
                term: Term(1), index: store.appliedIndex.next,
                timestamp: HybridTimestamp(microseconds: now.microseconds),
                semantics: ClusterLevel.latest.semantics, payload: .command(command.encode()))
            return try store.apply([entry]).first?.outcome
        }
    }

    func change(_ operations: [RecordModel.Operation], by actor: String? = nil) throws {
        try run(.operation(.txn(TxnRequest(success: operations))), by: actor)
    }

    /// A transaction on a few of 30 keys, some of which are prefixes of others.
    func changeAtRandom(_ random: inout SeededGenerator) throws {
        let keys = Set(
            (0..<Int.random(in: 1...3, using: &random)).map { _ in
                Int.random(in: 0..<30, using: &random)
            })
        try change(
            keys.sorted().map { number in
                let key = Bytes("k\(number / 3)".utf8) + Bytes(repeating: 0, count: number % 3)
                if Int.random(in: 0..<4, using: &random) == 0 {
                    return .deleteRange(DeleteRangeRequest(range: .key(key)))
                }
                let value = Bytes("\(random.next())".utf8)
                return .put(
                    PutRequest(
                        key: key, value: value, terms: [IndexTerm(name: [1], value: [value[0]])]))
            })
    }

    func records(at revision: Revision? = nil) throws -> [Record] {
        try store.makeReader().range(RangeRequest(range: .everything, revision: revision)).records
    }
}

func put(_ key: String, _ value: Bytes, lease: Int64 = 0) -> RecordModel.Operation {
    .put(PutRequest(key: Bytes(key.utf8), value: value, lease: lease))
}

/// Writes a shard's points and segments as the cluster's archiver does, in small packs.
final class Archive {
    let bucket = MemoryBucket()
    let shard: Shard
    let identity: AgeIdentity
    var key: SigningKey
    var writer: ChainWriter
    var position = Revision.initial
    var keepSeconds: Int64 = 1 << 32
    var policy: ArchivedPolicy?
    private var archivedPolicy: UInt64?

    private let name: String

    init(of keyspace: KeyspaceID = .default) throws {
        (shard, name) = (try Shard(keyspace: keyspace), keyspace.name)
        identity = try AgeIdentity(secret: Bytes(repeating: 7, count: 32))
        key = try SigningKey(seed: Bytes(repeating: 9, count: 32))
        writer = ChainWriter(store: bucket)
    }

    private func builder(_ kind: ChainManifest.Kind) -> ManifestBuilder {
        var builder = ManifestBuilder(
            kind, origin: .scheduled, store: bucket,
            policy: SealingPolicy(
                recipients: [identity.recipient], keepSeconds: keepSeconds, lockMode: nil),
            now: shard.now, packBytes: 400)
        if let policy { builder.add(policy, unless: archivedPolicy) }
        if kind == .segment { archivedPolicy = policy?.revision }
        return builder
    }

    /// Not yet in the chain.
    func cutPoint() async throws -> ChainManifest {
        let reader = try shard.store.makeReader()
        var (builder, export) = (builder(.point), try reader.exportRows())
        builder.begin(
            name, reader.restorePoint, newest: shard.now, metadata: try reader.metadata())
        while !export.isAtEnd { try await builder.append(try export.nextRows(maxBytes: 200)) }
        try await builder.end(rowCount: export.count, digest: export.digest, agreeing: 1, voters: 1)
        return try builder.finish(cluster: ClusterID(1), covered: shard.now, now: shard.now)
    }

    @discardableResult
    func append(_ draft: ChainManifest) async throws -> ChainManifest {
        bucket.clock.withLock { [now = shard.now] in $0 = now }
        return try await writer.append(draft, lock: nil, signing: key.signing).manifest
    }

    func differential(on sequence: UInt64) async throws {
        let base = try await StoredManifest.read(sequence, version: nil, from: bucket)
        let (reader, after) = (
            try shard.store.makeReader(), Revision(base.manifest.keyspaces[0].revision)
        )
        var (builder, export) = (builder(.point), try reader.exportChanges(after: after))
        builder.base = base.link
        builder.begin(
            name, reader.restorePoint, after: after, newest: shard.now,
            metadata: try reader.metadata())
        while !export.chunks.isEmpty { try await builder.append(export.chunks.removeFirst()) }
        try await builder.end(rowCount: export.count, digest: export.digest, agreeing: 1, voters: 1)
        try await append(
            try builder.finish(cluster: ClusterID(1), covered: shard.now, now: shard.now))
    }

    func updateCatalogue(interval: UInt64) async throws {
        try await Catalogue.update(
            in: bucket, through: writer.head?.manifest.sequence ?? 0, key: key,
            policy: SealingPolicy(recipients: [], keepSeconds: 0, lockMode: nil), now: .now,
            interval: interval)
    }

    func point() async throws { try await append(try await cutPoint()) }

    @discardableResult
    func segment(_ edit: (inout ChainManifest) -> Void = { _ in }) async throws -> ChainManifest {
        let reader = try shard.store.makeReader()
        let export = try reader.exportChanges(after: position)
        var builder = builder(.segment)
        builder.begin(
            name, reader.restorePoint, after: position, newest: shard.now,
            metadata: try reader.metadata())
        for rows in export.chunks { try await builder.append(rows) }
        try await builder.end(rowCount: export.count, digest: export.digest, agreeing: 1, voters: 1)
        position = export.through
        var draft = try builder.finish(cluster: ClusterID(1), covered: shard.now, now: shard.now)
        edit(&draft)
        return try await append(draft)
    }

    /// Adds points, each followed by two segments.
    func extend(points: Int) async throws {
        for number in 0..<3 * points {
            if number % 3 != 0 { try shard.change([put("k\(number)", [1])]) }
            if number % 3 == 0 { try await point() } else { try await segment() }
        }
    }

    func packs(of sequence: UInt64) async throws -> [Pack] {
        try await StoredManifest.read(sequence, version: nil, from: bucket).manifest.packs
    }

    func chain(_ trust: Trust = Trust()) async throws -> Chain {
        try await Chain(reading: bucket, trust: trust, workspace: quiet)
    }

    func timeline(from: UTCTime = epoch, seconds: Int64 = 1, actors: [String] = []) async throws
        -> Timeline
    {
        var selection = RecordScope(keyspace: nil, prefix: [])
        selection.actors = ActorFilter(actors)
        return try await Timeline(
            of: try await chain(), from: from, intervalSeconds: seconds, selection: selection,
            identities: [identity], workspace: quiet)
    }

    func source(_ target: RestoreTarget, trust: Trust = Trust()) async throws -> ChainSource {
        let chain = try await chain(trust)
        let plan = try await RestorePlan(target, in: chain, identities: [identity])
        return try await ChainSource(plan, in: chain, identities: [identity], workspace: quiet)
    }
}

/// Loads a source as an offline restore does, and activates it.
func load(
    _ source: any RestoreSource, index: Int = 0, batchBytes: Int = 300,
    clock: ShardClock = ShardClock()
) async throws -> Shard {
    let (engine, keyspace) = (MemoryEngine(), source.keyspaces[index])
    try await ParallelLoad(source, as: "r", into: engine, of: nil, batchBytes: batchBytes, quiet)
        .run([keyspace])
    let shard = try Shard(engine, keyspace: keyspace.id, clock: clock)
    try shard.run(.restore(.activate(restoreID: "r", clockMicroseconds: shard.now.microseconds)))
    return shard
}
