import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import SnapshotArchive
import Threading

/// Seals and uploads one group's rows: `append`…, `appendIndex`…, then `finish`.
package struct PartWriter: Sendable {
    /// Packs that are compressed, sealed or uploaded at once. `append` waits at the limit.
    private static let uploadsMax = 2

    private struct Uploaded: Sendable {
        var pack: Pack
        var digest = LogicalDigest()
        var lastKey: Bytes = []
        var revision = Revision.none
        var times: ClosedRange<UInt64> = 0...0
    }

    private let store: any ObjectStore
    private let policy: SealingPolicy
    private let kind: ChainManifest.Kind
    private let origin: ChainManifest.Origin
    private let keepUntil: UTCTime
    private let packBytes: Int
    private var buffer: Bytes = []
    private var uploads: [Task<Uploaded, any Error>] = []
    private var uploaded: [Uploaded] = []
    /// The number of packs before the index; nil until it begins.
    private var indexStart: Int?

    package init(
        _ kind: ChainManifest.Kind, origin: ChainManifest.Origin, store: any ObjectStore,
        policy: SealingPolicy, now: UTCTime, packBytes: Int = Pack.bytesTarget
    ) {
        self.store = store
        self.policy = policy
        self.kind = kind
        self.origin = origin
        self.packBytes = packBytes
        keepUntil = policy.keepUntil(kind, from: now)
    }

    /// - Parameter rows: whole rows.
    package mutating func append(_ rows: Bytes) async throws {
        guard rows.count <= ArchiveLimits.packUncompressedBytesMax else {
            throw BackupProblem(.malformed, "a row of \(rows.count) bytes does not fit in a pack")
        }
        if buffer.count + rows.count > packBytes { try await closePack() }
        if buffer.isEmpty, kind == .point { buffer.reserveCapacity(packBytes) }
        buffer += rows
    }

    /// - Parameter rows: whole rows of the group's derived index, each a key and a value with their lengths.
    package mutating func appendIndex(_ rows: Bytes) async throws {
        if indexStart == nil {
            try await closePack()
            indexStart = uploaded.count + uploads.count
        }
        try await append(rows)
    }

    /// Waits for the uploads. The writer can then take another group's rows.
    ///
    /// - Returns: `head` with the packs.
    package mutating func finish(
        _ head: ManifestPart, rowCount: UInt64, digest: LogicalDigest, agreeing: Int, voters: Int
    ) async throws -> ManifestPart {
        try await closePack()
        while !uploads.isEmpty { try await collect() }
        defer { uploaded = [] }
        var (keyspace, details) = (head.keyspace, head.details)
        if let start = indexStart.take() {
            keyspace.indexPacks = uploaded[start...].map(\.pack)
            uploaded.removeSubrange(start...)
        }
        keyspace.packs = uploaded.map(\.pack)
        keyspace.rowCount = keyspace.packs.reduce(0) { $0 + UInt64($1.rowCount) }
        let received = uploaded.reduce(into: LogicalDigest()) { $0.add($1.digest) }
        guard keyspace.rowCount == rowCount, origin == .scheduled || received == digest else {
            throw BackupProblem(
                .digestMismatch,
                "keyspace \(keyspace.name): the rows received are not those that were sent")
        }
        (keyspace.agreeing, keyspace.voters) = (agreeing, voters)
        keyspace.firstWrite = uploaded.map(\.times.lowerBound).min().map(
            UTCTime.init(microseconds:))
        // Otherwise compaction has removed the last change, and only its upper bound is known.
        if uploaded.map(\.revision.rawValue).max() ?? 1 == keyspace.revision {
            keyspace.lastWrite = UTCTime(microseconds: uploaded.map(\.times.upperBound).max() ?? 0)
        }
        details.digest = digest
        if keyspace.afterRevision == 0 { details.lastKeys = uploaded.map(\.lastKey) }
        return ManifestPart(keyspace: keyspace, details: details)
    }

    /// Packs that were uploaded stay until pruning removes them.
    package func abandon() { for upload in uploads { upload.cancel() } }

    private mutating func collect() async throws {
        uploaded.append(try await uploads.removeFirst().cancellableValue)
    }

    private mutating func closePack() async throws {
        guard !buffer.isEmpty else { return }
        if uploads.count == Self.uploadsMax { try await collect() }
        let lock = policy.lock(keepingUntil: keepUntil)
        // The cluster computes the digest of the very bytes that it seals.
        let isInCluster = origin == .scheduled
        uploads.append(
            TaskScope.spawn { [rows = buffer, store, policy, isIndex = indexStart != nil] in
                let (result, file) = try await offload(isBackground: isInCluster) {
                    try isIndex
                        ? Self.seal(index: rows, policy.recipients)
                        : Self.seal(rows, policy.recipients, digests: !isInCluster)
                }
                // The name is the hash of fresh ciphertext, so only an earlier attempt can have taken it.
                _ = try await store.create(result.pack.key, file, lock: lock)
                return result
            })
        buffer = []
    }

    private static func seal(index rows: Bytes, _ recipients: [AgeRecipient]) throws -> (
        Uploaded, file: Bytes
    ) {
        var (reader, count) = (ByteReader(rows), 0)
        while reader.remaining > 0 {
            _ = (try reader.readLengthPrefixed("key"), try reader.readLengthPrefixed("value"))
            count += 1
        }
        let (pack, file) = try Pack.seal(rows, count: count, to: recipients)
        return (Uploaded(pack: pack), file)
    }

    private static func seal(
        _ rows: Bytes, _ recipients: [AgeRecipient], digests: Bool
    ) throws -> (Uploaded, file: Bytes) {
        var (rest, count, lastKey) = (rows[...], 0, rows[..<0])
        var (revision, first, last) = (Revision.none, UInt64.max, UInt64.min)
        while !rest.isEmpty {
            let row = try RowView(taking: &rest)
            (count, lastKey, revision) = (count + 1, row.key, max(revision, row.modRevision))
            (first, last) = (min(first, row.microseconds), max(last, row.microseconds))
        }
        let (pack, file) = try Pack.seal(rows, count: count, to: recipients)
        var result = Uploaded(
            pack: pack, lastKey: Bytes(lastKey), revision: revision, times: first...last)
        if digests { result.digest.add(rows: rows[...]) }
        return (result, file)
    }
}
