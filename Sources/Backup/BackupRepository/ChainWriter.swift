import Cryptography
import ObjectStorage
import OutgoingHTTP
import Primitives
import RecordModel

/// Appends manifests to a repository's chain. A manifest's name is its sequence number and is created only if it is
/// free, so concurrent writers take turns instead of forking the chain.
package struct ChainWriter: Sendable {
    /// Manifests that one search reads, going backwards from the end.
    private static let searchMax = 20_000
    private static let attemptsMax = 20
    private static let readBackMax = 200
    static let writeCheckKey = "checks/write"
    /// Bounds the disagreement between the clocks of different writers.
    private static let clockMarginSeconds: Int64 = 60

    package let store: any ObjectStore
    /// From the sequence number of the last `synchronize` on.
    private(set) var listed: [ListedManifest] = []
    package private(set) var head: StoredManifest?
    /// The last manifest that the store refuses to read, if that is after the head. It may be valid, so a link to the
    /// head could fork the chain. The next manifest follows a break instead.
    package private(set) var unreadableTail: (sequence: UInt64, problem: BackupProblem)?

    package init(store: any ObjectStore) { self.store = store }

    /// A writer for a repository that an operator has just named. Creates its directory, and checks that its bucket
    /// can lock objects.
    package static func prepare(_ location: RepositoryLocation, locking: Bool, retries: RetryPolicy)
        async throws -> ChainWriter
    {
        let store = try location.open().retrying(retries)
        if locking, try await !store.supportsLocks() {
            // Some servers say the same of a bucket that does not exist. A listing tells the two apart.
            if !location.isDirectory {
                try await store.list(prefix: ChainManifest.key(1), after: nil) { _ in }
            }
            throw BackupProblem(
                .refused,
                "\(store) cannot lock objects; use a bucket with Object Lock enabled, or --object-lock none"
            )
        }
        try await (store as? DirectoryStore)?.prepare()
        return ChainWriter(store: store)
    }

    /// Throws unless this process can store an object with this lock.
    package func checkWritable(lock: ObjectLock?) async throws {
        do {
            if let directory = store as? DirectoryStore {
                return try await directory.checkWritable()
            }
            // S3 checks permissions before `If-None-Match`, so one object serves every later check too.
            _ = try await store.create(Self.writeCheckKey, [0], lock: lock)
        } catch let error as ObjectStoreError {
            throw BackupProblem(
                .refused,
                "cannot write to \(store): \(error); give every member permission to, and try again"
            )
        }
    }

    /// Finds the end of the chain. A head that this writer has seen is kept even if it has vanished, so that the
    /// next manifest exposes the gap.
    ///
    /// - Parameter first: no manifest before this one is of interest, if a later one exists.
    package mutating func synchronize(from first: UInt64 = 1) async throws {
        listed = try await StoredManifest.list(from: first, in: store)
        if listed.isEmpty, first > 1 { listed = try await StoredManifest.list(in: store) }
        try await rereadHead()
        let known = head?.manifest.sequence ?? 0
        var tail: (sequence: UInt64, problem: BackupProblem)?
        for entry in listed.reversed().prefix(Self.searchMax) where entry.sequence > known {
            do {
                head = try await entry.read(from: store)
                break
            } catch let problem as BackupProblem {
                if let found = try await entry.next?.first(in: store) {
                    head = found.stored
                    break
                }
                if problem.kind == .unreadable { tail = tail ?? (entry.sequence, problem) }
            }
        }
        unreadableTail = tail
        guard head == nil, let tail else { return }
        // A lifecycle rule may have archived a whole chain, even another cluster's. A new one must not start beside it.
        guard first > 1 else { throw tail.problem }
        try await synchronize()
    }

    /// Takes a manifest's number with an invalid object. Every reader takes a link to that for a gap, whether or not it
    /// can read the manifests before it.
    ///
    /// - Returns: nil if another writer has taken the number.
    private func placeBreak(at sequence: UInt64, keepUntil: UTCTime, lock: ObjectLock?) async throws
        -> ChainManifest.Link?
    {
        let file = Bytes("The chain breaks here, because its writer could not read its end.\n".utf8)
        let key: String = ChainManifest.key(sequence)
        guard try await store.create(key, file, lock: lock),
            try await StoredManifest.find(sequence, in: store) == nil
        else { return nil }
        return ChainManifest.Link(
            sequence: sequence, sha256: Hex.encode(try Crypto.sha256(file)), keepUntil: keepUntil)
    }

    private func valid(_ entry: ListedManifest) async throws -> StoredManifest? {
        try await entry.first(in: store)?.stored
    }

    /// Another volume at the same path can hold another manifest under the head's number. A link to the old head
    /// would fork that chain, which no later point repairs.
    private mutating func rereadHead() async throws {
        guard !store.hasVersions, let known = head,
            let found = try await StoredManifest.find(known.manifest.sequence, in: store)
        else { return }
        head = found
    }

    /// A repository holds one cluster's history. A restored cluster must not write into the evidence of its source.
    package func requireCluster(_ cluster: ClusterID) throws(BackupProblem) {
        guard let other = head?.manifest.clusterId, other != "\(cluster)" else { return }
        throw BackupProblem(
            .refused,
            "\(store) holds the backups of cluster \(other), and this is cluster \(cluster); use another "
                + "directory or prefix")
    }

    /// A cluster that is created again with the same flags has the same ID, but another key, or none yet.
    package func requireSchedule(signedBy signers: [Signer]) async throws {
        for entry in listed.reversed().prefix(Self.readBackMax) {
            guard let found = try await valid(entry), found.manifest.origin == .scheduled else {
                continue
            }
            guard !signers.contains(found.signer) else { return }
            throw BackupProblem(
                .refused,
                "\(store) holds the backups of an earlier cluster with the same ID (signer \(found.signer)); "
                    + "restore from it if the data was lost, and use another directory or prefix")
        }
    }

    /// An invalid object with a number above the head's. A restore of the latest state cannot tell it from a damaged
    /// end of the chain.
    package var invalidAfterHead: UInt64? {
        listed.last.flatMap { $0.sequence > head?.manifest.sequence ?? 0 ? $0.sequence : nil }
    }

    /// nil if there is none among the last manifests, or one of those is missing.
    package func lastSegment(of cluster: ClusterID) async throws -> ChainManifest? {
        var current = head?.manifest
        for _ in 0..<Self.readBackMax {
            guard let found = current else { break }
            if found.kind == .segment, found.clusterId == "\(cluster)" { return found }
            current = try await predecessor(of: found)
        }
        return nil
    }

    /// Another coordinator has extended the archive.
    package struct Superseded: Error {}

    /// - Parameters:
    ///   - known: throw `Superseded` if the chain has a segment above this sequence number, and refuse to break it.
    ///   - begun: the end of the chain when a point was cut.
    package mutating func append(
        _ draft: ChainManifest, continuing known: UInt64? = nil,
        begunAt begun: ChainManifest.Link? = nil, lock: ObjectLock?,
        signing: SignedDocument.Signing
    ) async throws -> StoredManifest {
        try await rereadHead()
        for _ in 0..<Self.attemptsMax {
            for entry in listed.reversed().prefix(while: { $0.sequence > known ?? .max })
            where try await valid(entry)?.manifest.kind == .segment {
                throw Superseded()
            }
            var manifest = draft
            manifest.follow(head)
            manifest.sequence = (unreadableTail?.sequence ?? head?.manifest.sequence ?? 0) + 1
            // Names that are taken by invalid objects.
            for entry in listed where entry.sequence == manifest.sequence { manifest.sequence += 1 }
            if let tail = unreadableTail, manifest.sequence <= ChainManifest.sequenceMax {
                guard known == nil else { throw tail.problem }
                manifest.previous = try await placeBreak(
                    at: manifest.sequence, keepUntil: manifest.keepUntil, lock: lock)
                guard manifest.previous != nil else {
                    try await synchronize(from: head?.manifest.sequence ?? 1)
                    continue
                }
                manifest.sequence += 1
            }
            if manifest.kind == .point, manifest.origin.isCurrent {
                manifest.archiveFrom = try await archiveStart(of: manifest, begunAt: begun)
            }
            let document = try await SignedDocument(
                signing: try manifest.storedForm(), with: signing)
            let (key, file) = (ChainManifest.key(manifest.sequence), document.bytes)
            guard manifest.sequence <= ChainManifest.sequenceMax else {
                throw BackupProblem(
                    .refused,
                    "the last manifest number in \(store) is taken, which means that somebody else wrote "
                        + "to it; use another directory or prefix")
            }
            guard file.count <= ChainManifest.fileBytesMax else {
                throw BackupProblem(.refused, object: key, "exceeds the limits of a manifest")
            }
            // With every point, so that one is locked for as long as the key's manifests are needed.
            if !document.succession.steps.isEmpty,
                manifest.kind == .point || head?.signer != document.signer
            {
                _ = try await store.create(
                    SuccessionObject.key(manifest.sequence, document.signer),
                    document.succession.encoded, lock: lock)
            }
            let isCreated = try await store.create(key, file, lock: lock)
            let stored = StoredManifest(
                manifest: manifest, sha256: Hex.encode(try Crypto.sha256(file)),
                signer: document.signer)
            if try await isFirstValid(stored, isCreated: isCreated) {
                (head, unreadableTail) = (stored, nil)
                return stored
            }
            try await synchronize(from: head?.manifest.sequence ?? 1)
        }
        throw BackupProblem(
            .refused, "other writers keep extending the chain in \(store); try again")
    }

    /// A creation succeeds over a delete marker, and fails when a retry meets the first attempt's object.
    private func isFirstValid(_ stored: StoredManifest, isCreated: Bool) async throws -> Bool {
        let sequence = stored.manifest.sequence
        if isCreated {
            guard store.hasVersions else { return true }
            let versions = try await store.versions(of: ChainManifest.key(sequence))
            if versions.originalFirst.count <= 1 { return true }
        }
        return try await StoredManifest.find(sequence, in: store)?.sha256 == stored.sha256
    }

    /// The archive goes on while a point is uploaded, so segments after the point's cut may precede it in the chain.
    private func archiveStart(of point: ChainManifest, begunAt begun: ChainManifest.Link?)
        async throws -> UInt64
    {
        var (start, current) = (point.sequence, head?.manifest)
        // A point that waits for a stalled group can be any number of segments long.
        if let begun, begun.sequence + UInt64(Self.readBackMax) < point.sequence {
            start = begun.sequence + 1
            current = try await StoredManifest.find(
                begun.sequence, sha256: begun.sha256, in: store)?.manifest
        }
        let revisions = Dictionary(
            point.keyspaces.map { ($0.identity, $0.revision) }, uniquingKeysWith: max)
        let earliest = point.covered.adding(seconds: -Self.clockMarginSeconds)
        for _ in 0..<Self.searchMax {
            guard let manifest = current, manifest.created > earliest,
                manifest.clusterId == point.clusterId
            else { break }
            if manifest.kind == .segment {
                let isLater = manifest.keyspaces.contains {
                    if let revision = revisions[$0.identity] { return $0.revision > revision }
                    guard $0.name.utf8.contains(UInt8(ascii: ".")) else {
                        return $0.revision > Revision.initial.rawValue
                    }
                    // Otherwise the shard had been replaced before the point was cut.
                    return $0.ancestors != nil || manifest.covered > point.covered
                }
                let hasLaterPolicy = manifest.policy?.revision ?? 0 > point.policy?.revision ?? 0
                if isLater || hasLaterPolicy { start = manifest.sequence }
                // An earlier segment may still have a keyspace that this one lacks.
                guard isLater || hasLaterPolicy || manifest.covered > point.covered else { break }
            }
            current = try await predecessor(of: manifest)
        }
        return start
    }

    private func predecessor(of manifest: ChainManifest) async throws -> ChainManifest? {
        guard let link = manifest.previous else { return nil }
        return try await StoredManifest.find(link.sequence, sha256: link.sha256, in: store)?
            .manifest
    }
}
