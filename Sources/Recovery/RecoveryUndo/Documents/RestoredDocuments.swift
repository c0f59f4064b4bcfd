import AccessModel
import BackupRepository
import Cryptography
import ObjectStorage
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import SpineClient
import StoreAPI
import WireProtocol

/// The documents of a restore: `prepare` chooses their bucket, and `restore` fills it.
final class RestoredDocuments {
    /// Documents that are looked up at once after a list has been lost.
    private static let batchMax = 50_000

    /// For a backup that has documents, but whose settings are from before the first.
    private static let spareFolder = String(repeating: "0", count: 32)

    /// nil unless the backup is a repository.
    var origin: (plan: RestorePlan, chain: Chain, identities: [AgeIdentity])?
    /// The cluster is in use, and its own backups would miss documents that came after their rows. Otherwise the
    /// records come first, since they serve without the documents.
    private(set) var comeFirst = false
    /// Of a standby, which has the documents of the other manifests.
    var lacking: [Chain.Entry]?
    /// nil if there is nothing to copy.
    private var work: (source: any RestoreSource, bucket: DocumentBucket)?
    private var mark: StandingMark?
    private let workspace: Workspace

    init(_ workspace: Workspace) { self.workspace = workspace }

    var exist: Bool { work != nil }

    private var entries: [Chain.Entry] { lacking ?? origin?.plan.manifestsToRestore ?? [] }

    /// The bucket is the cluster's own, or else the one that `restore` names, or else the backup's.
    ///
    /// - Parameter connection: nil offline.
    /// - Returns: the source, with that bucket in its settings.
    func prepare(
        _ source: any RestoreSource, for restore: RestoreOperation,
        on connection: (any ClusterAccess)?
    ) async throws -> any RestoreSource {
        var location: DocumentLocation? = source.settings?.documentLocation
        // The setting can be cleared once the bucket has lost its objects, which the backup still has.
        guard try await location != nil || restore.needsBucket ? true : needsAny(source) else {
            guard restore.documentBucket == nil else {
                throw BackupProblem(.refused, "the backup has no documents; omit --document-bucket")
            }
            return source
        }
        if let url = restore.documentBucket {
            _ = try DocumentBucket.location(url)
            let folder: String = source.settings?[.documentFolder] ?? ""
            location = DocumentLocation(
                url: url, folder: folder.isEmpty ? Self.spareFolder : folder)
        }
        let own: DocumentLocation? = try await ask(connection, restore.administrator)
        if let own, own.url != restore.documentBucket ?? own.url {
            throw BackupProblem(
                .refused,
                "the cluster keeps its documents in \(own.url); omit --document-bucket; nothing was done"
            )
        }
        guard let chosen = own ?? location else {
            throw BackupProblem(
                .refused,
                "the backup has documents, and its settings name no bucket; name one with --document-bucket or the cluster's setting; nothing was done"
            )
        }
        if restore.member == nil, try await restore.needsBucket ? true : hasAny(of: source) {
            guard own != nil || restore.newKeyspace == nil else {
                throw BackupProblem(
                    .refused,
                    "the keyspace has documents, and the cluster has no bucket; name one with `spinectl settings set document-bucket`; nothing was done"
                )
            }
            let bucket: DocumentBucket = try chosen.open(workspace)
            do { mark = try await StandingMark(in: bucket, workspace) } catch let error
                as ObjectStoreError
            {
                throw BackupProblem(
                    .refused,
                    "cannot write to the bucket for the documents: \(error); give this command access to it, or name another with --document-bucket or the cluster's setting; nothing was done"
                )
            }
            work = (source, bucket)
            if restore.newKeyspace != nil { comeFirst = true }
        }
        return Relocated(source, to: chosen)
    }

    private func ask(_ connection: (any ClusterAccess)?, _ administrator: Administrator?)
        async throws -> DocumentLocation?
    {
        guard let connection else { return nil }
        if let administrator {
            // An interrupted run has turned authentication on.
            let isSecured: Bool? = try await connection.run(keyspace: "default") {
                try await $0.isAuthenticationEnabled()
            }
            if isSecured == true { connection.logIn(with: administrator.credentials) }
        }
        return try await connection.run(keyspace: "default") { client in
            let backups = try await client.backupStatus()
            comeFirst = backups?.hasSettings == true && backups?.paused == false
            return try await client.documentLocation()
        }
    }

    private func hasAny(of source: any RestoreSource) async throws -> Bool {
        let bases = Set(source.keyspaces.map(\.id.whole.name))
        for entry in entries where entry.documents > 0 {
            let groups = try await origin?.chain.manifest(of: entry).keyspaces ?? []
            let names = groups.filter { $0.documents != nil }.map { $0.name.prefix { $0 != "." } }
            if names.contains(where: { bases.contains(String($0)) }) { return true }
        }
        return false
    }

    /// The lists also name the documents of versions that have been erased since, so the rows decide.
    private func needsAny(_ source: any RestoreSource) async throws -> Bool {
        guard try await hasAny(of: source) else { return false }
        for keyspace in source.keyspaces where keyspace.id.isFHIR {
            let rows = try source.rows(of: keyspace.id, skippingThrough: nil)
            while let piece = try await rows.next() {
                if try !DocumentUse.all(inRows: piece[...]).isEmpty { return true }
            }
        }
        return false
    }

    /// - Returns: the documents that the restored versions need, and that neither the bucket nor any backup has.
    func restore() async throws -> [DocumentUse] {
        guard let (source, bucket) = work, let origin else { return [] }
        workspace.note("restoring the documents into \(bucket.store)")
        var copier = DocumentRestore(
            from: origin.chain, identities: origin.identities, into: bucket, workspace: workspace)
        let failed: [DocumentUse]? = try await copier.copyAll(
            in: entries, of: Set(source.keyspaces.map(\.id.whole.name)))
        var lacking: [DocumentUse] = []
        if failed?.isEmpty != true {
            // The lists also name documents of versions that are not restored, so the rows decide.
            let doubtful: Set<DocumentObject>? = failed.map { Set($0.map(\.object)) }
            var batch: [DocumentUse] = []
            for keyspace in source.keyspaces where keyspace.id.isFHIR {
                let rows = try source.rows(of: keyspace.id, skippingThrough: nil)
                while let piece = try await rows.next() {
                    batch += try DocumentUse.all(inRows: piece[...]).filter {
                        doubtful?.contains($0.object) != false
                    }
                    guard batch.count >= Self.batchMax else { continue }
                    lacking += try await copier.copy(exchange(&batch, with: []))
                }
            }
            lacking += try await copier.copy(batch)
        }
        workspace.note("\(copier.copied.counting("document")) copied from the backups")
        return lacking
    }

    /// The cluster has looked for its documents while they were still being copied.
    func startCheck(on connection: any ClusterAccess) async throws {
        guard exist else { return }
        let _: Spine_V1_CheckDocumentsResponse = try await connection.run(keyspace: "default") {
            try await $0.askOfDocuments(
                MethodPath.Backup.checkDocuments, Spine_V1_CheckDocumentsRequest())
        }
    }
}

private final class Relocated: RestoreSource {
    private let source: any RestoreSource
    let settings: ClusterSettings?

    init(_ source: any RestoreSource, to location: DocumentLocation) {
        var settings = source.settings
        settings?.values[.documentBucket] = location.url
        settings?.values[.documentFolder] = location.folder
        (self.source, self.settings) = (source, settings)
    }

    var id: String { source.id }
    var cluster: ClusterID? { source.cluster }
    var keyspaces: [RestoredKeyspace] { source.keyspaces }
    var policy: Policy? { source.policy }

    func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream {
        try source.rows(of: keyspace, skippingThrough: key)
    }
}
