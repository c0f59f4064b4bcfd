import AccessModel
import BackupRepository
import Cryptography
import FHIRSearch
import ObjectStorage
import OutgoingHTTP
import Primitives
import RecordModel
import RecoveryRepository
import SnapshotArchive
import StoreAPI

/// What the source of a recovery point states before a keyspace's rows.
package struct KeyspaceHead: Sendable {
    var name: String
    var cluster: ClusterID
    var point: RestoreCommand.Point
    var newest: UTCTime
    var metadata = KeyspaceMetadata()
    /// Every write acknowledged before this time is included; nil if that is not known.
    var covered: UTCTime?
    var created: KeyspaceCreation?
}

/// Where a recovery point is written: `begin`, `append`…, `appendIndex`…, `end` for each keyspace, then `finish`.
package protocol PointSink: AnyObject {
    /// Discards what has been received, for a stream that starts again.
    func restart() throws
    func begin(_ head: KeyspaceHead) async throws
    func append(_ rows: Bytes, count: UInt64) async throws
    /// - Parameter rows: whole rows of `IndexExport`.
    func appendIndex(_ rows: Bytes) async throws
    func end(rowCount: UInt64, digest: LogicalDigest, agreeing: Int, voters: Int) async throws
    /// After the last keyspace, as in `SnapshotEvent.moments`.
    func state(_ moments: [String: UTCTime?])
    /// - Parameter policy: without credentials; nil if authentication is off.
    /// - Returns: the manifest's SHA-256.
    func finish(policy: Policy?, settings: ClusterSettings) async throws -> String
}

/// A clear-text directory of format version 1. It is made when the first rows arrive, so that an unreachable cluster
/// leaves nothing behind.
package final class DirectorySink: PointSink {
    private let path: String
    private let productVersion: String
    private let workspace: Workspace
    private var writer: ArchiveWriter?
    private var isInFHIRBase = false

    package init(path: String, productVersion: String, workspace: Workspace) {
        self.path = path
        self.productVersion = productVersion
        self.workspace = workspace
    }

    private func opened() throws -> ArchiveWriter {
        if let writer { return writer }
        let made = try ArchiveWriter(
            creating: path, created: HybridTimestamp(microseconds: UTCTime.now.microseconds),
            productVersion: productVersion)
        made.warnings.forEach(workspace.warn)
        writer = made
        return made
    }

    package func restart() throws { try writer?.restart() }

    package func begin(_ head: KeyspaceHead) throws {
        isInFHIRBase = KeyspaceID(nameOrShard: head.name)?.isFHIR == true
        try opened().beginKeyspace(
            head.name, revision: head.point.revision, compactRevision: head.point.compactRevision,
            historyFloor: head.point.historyFloor, skippedRevisions: head.point.skippedRevisions,
            timestamp: HybridTimestamp(microseconds: head.newest.microseconds),
            clusterID: head.cluster, metadata: head.metadata, replicas: head.created?.replicas)
    }

    package func append(_ rows: Bytes, count: UInt64) throws {
        if isInFHIRBase, let use = try DocumentUse.all(inRows: rows[...]).first {
            throw BackupProblem(
                .refused,
                "\(use.resource) has a document in the bucket, which a clear-text point cannot hold; give --recipient, and a new directory"
            )
        }
        let writer: ArchiveWriter = try opened()
        if isInFHIRBase, !writer.needsLevelSix {
            writer.needsLevelSix = try RecordTerms.lackEarlier(inRows: rows)
        }
        try writer.append(rows: rows, count: count)
    }

    package func appendIndex(_ rows: Bytes) throws { try opened().appendIndex(rows: rows) }

    package func end(rowCount: UInt64, digest: LogicalDigest, agreeing: Int, voters: Int) throws {
        try opened().endKeyspace(rowCount: rowCount, digest: digest)
    }

    /// The shards have their moment as their timestamp, and no later rows.
    package func state(_ moments: [String: UTCTime?]) {}

    package func finish(policy: Policy?, settings: ClusterSettings) throws -> String {
        // Even a default is stated, so that no flag of the restored cluster takes its place.
        let text: Bytes? =
            settings.values.isEmpty && settings.notRestored.isEmpty
            ? nil : Bytes(settings.text.utf8)
        return "\(try opened().finish(policy: policy?.encoded, settings: text))"
    }
}

/// A sealed and signed point at the end of a repository's chain.
package final class RepositorySink: PointSink {
    private let location: RepositoryLocation
    private let policy: SealingPolicy
    private let origin: ChainManifest.Origin
    private let signing: SignedDocument.Signing
    private let workspace: Workspace
    private var open: (chain: ChainWriter, builder: ManifestBuilder, head: KeyspaceHead)?
    /// Of the FHIR groups, by name. They are copied at the end, once the settings have named the bucket.
    private var documents: ExternalSorter?
    private var documentBytes: UInt64 = 0
    /// nil outside a FHIR base.
    private var fhirGroup: String?
    /// Set by `finish`.
    package private(set) var stored: StoredManifest?

    package init(
        _ location: RepositoryLocation, policy: SealingPolicy, origin: ChainManifest.Origin,
        workspace: Workspace, signing: @escaping SignedDocument.Signing
    ) {
        self.location = location
        self.policy = policy
        self.origin = origin
        self.signing = signing
        self.workspace = workspace
    }

    package func restart() {
        open?.builder.abandon()
        (open, documents, documentBytes) = (nil, nil, 0)
    }

    package func begin(_ head: KeyspaceHead) async throws {
        if open == nil {
            var chain = try await ChainWriter.prepare(
                location, locking: policy.lockMode != nil,
                retries: .patient.reporting(to: workspace.warn))
            try await chain.synchronize()
            try chain.requireCluster(head.cluster)
            open = (
                chain,
                ManifestBuilder(
                    .point, origin: origin, store: chain.store, policy: policy, now: .now), head
            )
        }
        open?.builder.begin(
            head.name, head.point, newest: head.newest, metadata: head.metadata,
            created: head.created)
        fhirGroup = KeyspaceID(nameOrShard: head.name)?.isFHIR == true ? head.name : nil
    }

    package func append(_ rows: Bytes, count: UInt64) async throws {
        try await open?.builder.append(rows)
        guard let fhirGroup else { return }
        for use in try DocumentUse.all(inRows: rows[...]) {
            var value = ByteWriter()
            use.encode(into: &value)
            documents = documents ?? ExternalSorter(scratch: workspace.scratch)
            try documents?.add(key: Bytes(fhirGroup.utf8)[...], value: value.bytes[...])
            documentBytes += UInt64(use.object.bytes)
        }
        if open?.builder.needsLevelSix == false, try RecordTerms.lackEarlier(inRows: rows) {
            open?.builder.needsLevelSix = true
        }
    }

    package func end(rowCount: UInt64, digest: LogicalDigest, agreeing: Int, voters: Int)
        async throws
    {
        try await open?.builder.end(
            rowCount: rowCount, digest: digest, agreeing: agreeing, voters: voters)
    }

    package func appendIndex(_ rows: Bytes) async throws {
        try await open?.builder.appendIndex(rows)
    }

    package func state(_ moments: [String: UTCTime?]) { open?.builder.state(moments) }

    package func finish(policy users: Policy?, settings: ClusterSettings) async throws -> String {
        guard case (var chain, var builder, let head)? = open else {
            preconditionFailure("a point without a keyspace")
        }
        if let users {
            builder.add(ArchivedPolicy(revision: users.revision, encoded: users.encoded))
        }
        // Either shows that the cluster has level 6.
        let form: DocumentPacker.Form =
            builder.needsLevelSix || chain.head?.manifest.formatVersion ?? 0 >= 6
            ? .shared(total: documentBytes, turn: UTCTime.now.microseconds) : .packed
        let cursor: ExternalSorter.Cursor? = try documents?.cursor()
        var next: ExternalSorter.Entry? = try cursor?.next()
        while let name = next?.key {
            let group = String(decoding: name, as: UTF8.self)
            let bucket: DocumentBucket? = try settings.documentLocation?.open(workspace)
            var packer = DocumentPacker(.point, store: chain.store, policy: policy, now: .now)
            while let entry = next, entry.key == name {
                var value = ByteReader(Bytes(entry.value))
                packer.note(try DocumentUse(decoding: &value))
                next = try cursor?.next()
                if packer.isFull || next?.key != name {
                    try await packer.copy(from: bucket, as: form)
                }
            }
            builder.add(try await packer.finish(), to: group)
            guard !packer.lost.isEmpty else { continue }
            workspace.warn(
                "the point lacks the documents of \(packer.lost.resources) in \(group), which are missing or altered in the bucket"
            )
        }
        builder.settings = settings.text
        let draft = try builder.finish(
            cluster: head.cluster, covered: origin.isCurrent ? head.covered : nil, now: .now)
        let appended = try await chain.append(
            draft, lock: policy.lock(keepingUntil: draft.keepUntil), signing: signing)
        stored = appended
        return appended.sha256
    }
}
