import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Transfers

/// A bucket in which a creation may fail, before or after the object is stored.
final class UnreliableBucket: ObjectStore {
    let bucket = MemoryBucket()
    /// For the next manifest: false loses the request, and true the response.
    let fault = Mutex<Bool?>(nil)
    let description = "unreliable"
    let hasVersions = true

    func create(_ key: String, _ bytes: Bytes, lock: ObjectLock?) throws -> Bool {
        // A reader tells a deposed archiver's packs from those of a removed manifest by their order.
        bucket.clock.withLock { $0 = $0.adding(microseconds: 1) }
        guard key.hasPrefix(ChainManifest.prefix), let isStored = fault.withLock({ $0.take() })
        else {
            return bucket.create(key, bytes, lock: lock)
        }
        if isStored { _ = bucket.create(key, bytes, lock: lock) }
        throw ObjectStoreError("PUT \(key): timed out")
    }

    func list(prefix: String, after: String?, _ body: ([ObjectVersion]) async throws -> Void)
        async throws
    {
        try await bucket.list(prefix: prefix, after: after, body)
    }

    func read(_ key: String, version: String?, limit: Int) -> ObjectContent {
        bucket.read(key, version: version, limit: limit)
    }

    func size(of key: String) -> Int? { bucket.size(of: key) }
    func supportsLocks() -> Bool { false }
    func lock(of version: ObjectVersion) -> ObjectLock? { nil }
    func hasLegalHold(_ version: ObjectVersion) -> Bool? { false }
    func delete(_ version: ObjectVersion) throws { try bucket.delete(version) }
}

/// The groups that a `ModelCoordinator` archives. At most one keyspace has shards or partitions.
protocol CoordinatedCluster: AnyObject {
    var now: UTCTime { get }
    var groups: [ArchiveGroup] { get }
    var stalled: Set<KeyspaceID> { get }
    var shardKeys: [String: KeyInterval] { get }
    var packBytes: Int { get }

    func tick() -> UTCTime
    func reader(of group: ArchiveGroup) throws -> RecordReader
    @discardableResult
    func run(_ body: Command.Body, in id: KeyspaceID) throws -> Result<
        CommandResult, CommandRefusal
    >?
    func moment(settles: Bool) throws -> UTCTime?
    func pointMoment() throws -> PointMoment?
    func addSettingsAndUsers(to builder: inout ManifestBuilder)
}

extension ModelCluster: CoordinatedCluster {
    var packBytes: Int { 600 }

    func pointMoment() throws -> PointMoment? {
        let revisions = shards.map(\.revision)
        return try moment(settles: true).map { PointMoment($0, of: shardMap, after: revisions) }
    }

    func addSettingsAndUsers(to builder: inout ManifestBuilder) {}
}

/// Performs the steps of `SegmentPlanner` and `PointPlanner` as `Archiver` does, and uploads as `GroupUploader` does.
/// Every step is a separate call, so that the caller can put writes and faults between any two.
final class ModelCoordinator {
    typealias Segments = SegmentPlanner<ManifestPart>
    typealias Points = PointPlanner<ManifestPart>

    static let secret = Bytes(repeating: 7, count: 32)

    private let cluster: any CoordinatedCluster
    private let policy: SealingPolicy
    private let key: SigningKey
    private var chain: ChainWriter
    private var lastSegment: UInt64 = 0
    private(set) var segments: Segments
    private var uploads: [Segments.Upload] = []
    private var point:
        (planner: Points, covered: UTCTime, uploads: [Points.Upload], base: StoredManifest?)?

    /// By the number of the upload.
    private var moments: [Int: UTCTime] = [:]
    private var pointMoment: PointMoment?

    var isTakingPoint: Bool { point != nil }
    var hasUploads: Bool { !uploads.isEmpty }

    /// Continues the repository's archive, or starts it.
    init(_ cluster: any CoordinatedCluster, _ store: any ObjectStore) async throws {
        self.cluster = cluster
        policy = SealingPolicy(
            recipients: [try AgeIdentity(secret: Self.secret).recipient], keepSeconds: 1 << 32,
            lockMode: nil)
        key = try SigningKey(seed: Self.secret)
        chain = ChainWriter(store: store)
        let covered = cluster.tick()
        segments = Segments(positions: [], cut: covered)
        if try await resume() { return }
        let positions = try cluster.groups.map {
            ArchivePosition(of: $0, revision: try cluster.reader(of: $0).revision, covered: covered)
        }
        segments = Segments(positions: positions, cut: covered)
        try hold(positions)
    }

    private func resume() async throws -> Bool {
        try await chain.synchronize()
        guard let first = try await StoredManifest.find(1, in: chain.store)?.manifest,
            case let last = try await chain.lastSegment(of: ClusterID(1)) ?? first
        else { return false }
        (segments, uploads, lastSegment) = (
            Segments(after: last), [], chain.head?.manifest.sequence ?? 0
        )
        return true
    }

    private func hold(_ positions: [ArchivePosition]) throws {
        for position in positions
        where cluster.groups.contains(where: { $0.identity == position.identity })
            && !cluster.stalled.contains(position.id) && (point == nil || !position.id.isShard)
        {
            try cluster.run(
                .retention(
                    .hold(
                        name: RetentionHold.archiveName, revision: position.revision,
                        seconds: 1 << 20)),
                in: position.id)
        }
    }

    private func builder(_ kind: ChainManifest.Kind) -> ManifestBuilder {
        var builder = ManifestBuilder(
            kind, origin: .scheduled, store: chain.store, policy: policy, now: cluster.now)
        // Mixes all versions of manifests in one chain.
        cluster.addSettingsAndUsers(to: &builder)
        return builder
    }

    private func writer(_ kind: ChainManifest.Kind) -> PartWriter {
        PartWriter(
            kind, origin: .scheduled, store: chain.store, policy: policy, now: cluster.now,
            packBytes: cluster.packBytes)
    }

    // MARK: Segments

    func beginSegment() throws {
        guard segments.cut == nil else { return }
        switch segments.begin(cluster.groups, covered: cluster.tick(), replaced: cluster.shardKeys)
        {
        case .upload(let new):
            uploads += new
            let moment = try cluster.moment(settles: lastSegment % 2 == 0)
            for upload in new { moments[upload.number] = moment }
        case .restart(let damage):
            throw ModelFailure(description: "the archive broke: \(damage)")
        }
    }

    /// Runs one of the requested uploads.
    func upload(_ random: inout SeededGenerator, fails: Bool, pageBytes: Int) async throws {
        guard !uploads.isEmpty else { return }
        let upload = uploads.remove(at: random.below(uploads.count))
        guard !fails, let reader = try? cluster.reader(of: upload.group) else {
            return segments.failed(upload, because: "unavailable")
        }
        if upload.group.isRestored, upload.after == .initial {
            var part: ManifestPart = try await self.export(reader)
            part.markRestored()
            return segments.delivered(
                Segments.Delivery(part: part, revision: reader.revision, nextWrite: nil),
                for: upload)
        }
        guard
            let export = SegmentExport(
                reader, after: upload.after, archived: upload.ancestors?.map(\.archived) ?? [],
                pageBytes: pageBytes)
        else {
            // A deposed coordinator's positions are no longer held.
            return segments.failed(upload, because: Segments.compacted)
        }
        var delivery = try await store(export, of: reader)
        if delivery.nextWrite == nil { delivery.part.moment = moments[upload.number] }
        segments.delivered(delivery, for: upload)
    }

    private func store(_ changes: SegmentExport, of reader: RecordReader) async throws
        -> Segments.Delivery
    {
        var (writer, export) = (writer(.segment), changes)
        while let page = try export.next() {
            for rows in page.chunks { try await writer.append(rows) }
        }
        let (metadata, hasAllLeases) = try export.metadata()
        let head = ManifestPart(
            reader.keyspace.name, export.point, after: changes.through,
            newest: UTCTime(microseconds: reader.newestTimestamp.microseconds), metadata: metadata,
            hasAllLeases: hasAllLeases)
        return Segments.Delivery(
            part: try await writer.finish(
                head, rowCount: export.count, digest: export.digest, agreeing: 2, voters: 3),
            revision: export.through,
            nextWrite: export.nextTimestamp.map { UTCTime(microseconds: $0.microseconds) })
    }

    func updateCatalogue() async throws {
        try await Catalogue.update(
            in: chain.store, through: chain.head?.manifest.sequence ?? 0, key: key, policy: policy,
            now: cluster.now,
            interval: 5)
    }

    /// - Returns: nil if no manifest is known to be stored.
    func finishSegment() async throws -> ChainManifest? {
        guard let covered = segments.cut?.covered else { return nil }
        var (builder, entries) = (builder(.segment), segments.entries)
        for entry in entries { builder.add(entry, covered: covered) }
        let draft = try builder.finish(cluster: ClusterID(1), covered: covered, now: cluster.tick())
        do {
            let stored = try await chain.append(
                draft, continuing: lastSegment, lock: nil, signing: key.signing)
            segments.stored(entries)
            lastSegment = stored.manifest.sequence
            entries.removeAll { $0.delivery == nil }
            try hold(entries.map(\.position))
            return stored.manifest
        } catch is ChainWriter.Superseded {
            _ = try await resume()
        } catch is ObjectStoreError {
            segments.abandon()
        }
        return nil
    }

    // MARK: Points

    /// - Returns: the point, once it is stored.
    func advancePoint(on base: StoredManifest?, _ random: inout SeededGenerator, fails: Bool)
        async throws -> StoredManifest?
    {
        var pending = point ?? (Points(cluster.groups, retryDelay: .zero), cluster.tick(), [], base)
        if point == nil { pointMoment = try cluster.pointMoment() }
        point = nil
        guard pending.planner.observed(cluster.groups) else { return nil }
        pending.uploads += pending.planner.nextUploads(at: .zero, stalled: [])
        if !pending.uploads.isEmpty {
            let upload = pending.uploads.remove(at: random.below(pending.uploads.count))
            if !fails, let reader = try? cluster.reader(of: upload.group) {
                let origin = pending.base.flatMap {
                    Segments(after: $0.manifest).origin(
                        of: upload.group, among: cluster.groups, replaced: cluster.shardKeys)
                }
                let changes = origin.flatMap {
                    SegmentExport(
                        reader, after: $0.after, archived: $0.archived, isWhole: true,
                        pageBytes: 300)
                }
                var part =
                    if let changes { try await store(changes, of: reader).part } else {
                        try await export(reader)
                    }
                if pointMoment?.isKept(by: upload.group, floor: reader.historyFloor) == true {
                    part.moment = pointMoment?.time
                }
                pending.planner.delivered(part, bytes: part.bytes, for: upload)
            } else {
                pending.planner.failed(upload, because: "unavailable", at: .zero)
            }
        }
        point = pending
        guard let parts = pending.planner.parts else { return nil }
        var builder = builder(.point)
        builder.base = pending.base?.link
        for (group, part) in parts { builder.add(part, of: group) }
        let draft = try builder.finish(
            cluster: ClusterID(1), covered: pending.covered, now: cluster.tick())
        do {
            let stored = try await chain.append(draft, lock: nil, signing: key.signing)
            point = nil
            return stored
        } catch is ObjectStoreError {
            return nil
        }
    }

    private func export(_ reader: RecordReader) async throws -> ManifestPart {
        var (writer, export) = (writer(.point), try reader.exportRows())
        while !export.isAtEnd {
            try await writer.append(try export.nextRows(maxBytes: cluster.packBytes / 3))
        }
        let head = ManifestPart(
            reader.keyspace.name, reader.restorePoint,
            newest: UTCTime(microseconds: reader.newestTimestamp.microseconds),
            metadata: try reader.metadata())
        return try await writer.finish(
            head, rowCount: export.count, digest: export.digest, agreeing: 2, voters: 3)
    }
}
