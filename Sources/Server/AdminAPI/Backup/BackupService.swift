import AccessControl
import BackupRepository
import Cryptography
import struct Foundation.Data
import ObjectStorage
import OutgoingHTTP
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import SwiftProtobuf
import Transfers
import WireProtocol

/// `spine.v1.Backup` (docs/operations/backup.md).
package struct BackupService: StoreService {
    private static let yearSeconds: Int64 = 366 * 86_400

    package let store: any Store
    private let scheduler: BackupScheduler

    package init(store: any Store, scheduler: BackupScheduler) {
        self.store = store
        self.scheduler = scheduler
    }

    package var methods: [String: RPCMethod] {
        [
            MethodPath.Backup.status: method(Spine_V1_BackupRequest.self) { request, context in
                let status = try await status(context)
                if status.hasSettings { scheduler.wakeCoordinator(settles: request.settles) }
                return status
            },
            MethodPath.Backup.enable: method(Spine_V1_BackupSettings.self, audited: "backup enable")
            {
                try await enable($0, $1)
            },
            MethodPath.Backup.disable: method(
                Spine_V1_BackupRequest.self, audited: "backup disable"
            ) { _, context in
                try await change(context) { _ in
                    [.deleteRange(DeleteRangeRequest(range: .key(BackupSettings.key)))]
                }
                await ArchiveHold.release(store, scheduler.archive, context, scheduler.logger)
                return try await status(context)
            },
            MethodPath.Backup.takePoint: method(
                Spine_V1_BackupRequest.self, audited: "recovery point"
            ) { _, context in
                try await change(context) { settings in
                    guard var settings else {
                        throw EtcdError.precondition("backups are not enabled")
                    }
                    settings.requested = store.now
                    return [try BackupRecords.put(settings, under: BackupSettings.key)]
                }
                return try await status(context)
            },
            MethodPath.Backup.release: method(
                Spine_V1_BackupRequest.self, audited: "release after a restore"
            ) {
                try await release($1)
            },
            MethodPath.Backup.sign: method(
                Spine_V1_SignManifestRequest.self, audited: "manifest signature"
            ) {
                try await sign(Bytes($0.manifest), $1)
            },
            MethodPath.Backup.checkDocuments: method(Spine_V1_CheckDocumentsRequest.self) {
                request, _ in try await documents.requestCheck(inFull: request.readsContent)
            },
            MethodPath.Backup.getDocumentReport: method(Spine_V1_BackupRequest.self) { _, _ in
                try await documents.report()
            },
            MethodPath.Backup.adoptDocuments: method(
                Spine_V1_BackupRequest.self, audited: "adoption of the documents' folder"
            ) { _, _ in try await documents.adopt() },
        ]
    }

    private var documents: DocumentAdministration { DocumentAdministration(store: scheduler.store) }

    private func method<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>(
        _ type: Request.Type, audited operation: String? = nil,
        _ handle: @escaping @Sendable (Request, RequestContext) async throws -> Response
    ) -> RPCMethod {
        let isSmall = type == Spine_V1_BackupRequest.self || type == Spine_V1_BackupSettings.self
        return unary(type, limits: isSmall ? nil : .command()) { request, call in
            let context = call.context(.system)
            if let operation { store.auditRequest(operation, context) }
            call.respond {
                try await handle(request, context)
            } failed: { refusal in
                if let operation {
                    store.auditRefusal(operation, because: refusal.message, context)
                }
            }
        }
    }

    private func status(_ context: RequestContext) async throws -> Spine_V1_BackupStatus {
        var (_, status) = try await scheduler.status(.linearizable, context)
        status.awaitsRelease = await !store.isReleased(.fhir, context)
        if let position = scheduler.standbyPosition { status.standby = position }
        if let summary = try await documents.summary() { status.documents = summary }
        return status
    }

    /// Writes to the `system` keyspace, starting over if the settings change meanwhile.
    private func change(
        _ context: RequestContext, _ operations: (BackupSettings?) throws -> [RecordModel.Operation]
    ) async throws {
        while true {
            let records = try await BackupRecords.read(.linearizable, store, context)
            if try await records.write(try operations(records.settings), store, context) { return }
        }
    }

    private func restoreMarks(_ context: RequestContext) async throws -> [KeyspaceID: Int64] {
        let marks = try await store.restoreMarks(.linearizable, context)
        if marks.count == RecoveryService.keyspaces.count { return marks }
        guard try await scheduler.archive.servesAnyKeyspace() else {
            throw EtcdError.precondition("a restore is in progress; finish or abort it first")
        }
        return marks
    }

    private func enable(_ wire: Spine_V1_BackupSettings, _ context: RequestContext) async throws
        -> Spine_V1_BackupStatus
    {
        let location = try RepositoryLocation(parsing: wire.repository)
        let lock = try Self.check(wire, location)
        var settings = BackupSettings(
            repository: location.description, recipients: wire.recipients,
            fullEverySeconds: wire.fullEverySeconds,
            archiveIntervalSeconds: wire.archiveIntervalSeconds, keepSeconds: wire.keepSeconds,
            objectLock: lock,
            restoreMark: 0, requested: store.now,
            differentialEverySeconds: wire.differentialEverySeconds > 0
                ? wire.differentialEverySeconds : nil,
            keepArchiveSeconds: wire.keepArchiveSeconds > 0 ? wire.keepArchiveSeconds : nil)
        settings.accept(try await restoreMarks(context))
        settings.recipients = try settings.policy().recipients.map(\.description)
        let records = try await BackupRecords.read(.linearizable, store, context)
        let known = records.progress
        if location.isDirectory, records.settings?.repository == settings.repository {
            // A change of the settings must not create a second repository on an empty mount point.
            _ = try await location.openExisting().size(of: ChainManifest.key(1))
        }
        var chain = try await ChainWriter.prepare(
            location, locking: lock != nil, retries: .immediate)
        try await chain.synchronize(
            from: known?.repository == settings.repository ? known?.point?.sequence ?? 1 : 1)
        try chain.requireCluster(store.cluster)
        try await chain.requireSchedule(signedBy: records.key?.signers ?? [])
        try await chain.checkWritable(
            lock: try settings.policy().lock(
                keepingUntil: store.now.adding(seconds: settings.keepSeconds)))
        if chain.head != nil {
            let earlier =
                records.settings?.repository == settings.repository ? records.settings : nil
            try await KeepNotice(try settings.policy()).announce(
                replacing: try earlier.map { KeepNotice(try $0.policy()) }, in: chain.store,
                now: store.now)
        }
        _ = try await ClusterKey.backup.current(in: scheduler.store)
        try await change(context) { _ in
            var operations = [try BackupRecords.put(settings, under: BackupSettings.key)]
            if known?.point?.revisions.max() ?? .max < settings.restoreMark {
                operations.append(.deleteRange(DeleteRangeRequest(range: .key(BackupProgress.key))))
            }
            return operations
        }
        return try await status(context)
    }

    private static func check(
        _ wire: Spine_V1_BackupSettings, _ location: RepositoryLocation
    ) throws(EtcdError) -> ObjectLock.Mode? {
        let lock = ObjectLock.Mode(rawValue: wire.objectLock)
        let rules: [(holds: Bool, text: String)] = [
            (
                !location.isDirectory || location.description.hasPrefix("/"),
                "a repository's directory must be an absolute path"
            ),
            (
                1...Age.recipientsMax ~= wire.recipients.count,
                "backups need 1 to \(Age.recipientsMax) recipients"
            ),
            (1...900 ~= wire.archiveIntervalSeconds, "the archive interval must be from 1s to 15m"),
            (
                1...yearSeconds ~= wire.fullEverySeconds,
                "the time between recovery points must be from 1s to 366d"
            ),
            (
                1...10 * yearSeconds ~= wire.keepSeconds,
                "the time to keep backups must be from 1s to 3660d"
            ),
            (
                0...yearSeconds ~= wire.differentialEverySeconds,
                "the time between differential points must be from 1s to 366d"
            ),
            (
                0 <= wire.keepArchiveSeconds && wire.keepArchiveSeconds <= wire.keepSeconds,
                "the time to keep the archive (--keep-archive) must not exceed the time to keep backups"
            ),
            (
                lock != nil || wire.objectLock == "none",
                "the object lock must be compliance, governance or none"
            ),
        ]
        if let broken = rules.first(where: { !$0.holds }) { throw .malformed(broken.text) }
        return lock
    }

    private func release(_ context: RequestContext) async throws -> Spine_V1_BackupStatus {
        let marks = try await restoreMarks(context)
        let restore = try await store.reading(
            .linearizable, context.with(.fhir), RestoreRelease.value(for:))
        let bases = try await restoredBases()
        try await change(context) { settings in
            var operations =
                restore.map { [Operation.put(PutRequest(key: RestoreRelease.key, value: $0))] }
                ?? []
            if !bases.isEmpty {
                operations.append(.put(PutRequest(key: RestoreRelease.basesKey, value: bases)))
            }
            if var settings, settings.isPaused(by: marks) {
                settings.accept(marks)
                settings.requested = store.now
                operations.append(try BackupRecords.put(settings, under: BackupSettings.key))
                // The archive so far describes the cluster before the restore.
                operations.append(.deleteRange(DeleteRangeRequest(range: .key(BackupProgress.key))))
            }
            return operations
        }
        return try await status(context)
    }

    /// The record that releases the created FHIR bases as they are now.
    private func restoredBases() async throws -> Bytes {
        var lines = Bytes()
        for base in try await scheduler.archive.created() where base.id.isFHIR {
            let position = try await scheduler.archive.position(of: base)
            guard position.hasRestore_p else { continue }
            lines += RestoreRelease.line(
                base: base.id, incarnation: base.created?.incarnation ?? 0,
                revision: Revision(position.revision))
        }
        return lines
    }

    private func sign(_ content: Bytes, _ context: RequestContext) async throws
        -> Spine_V1_SignManifestResponse
    {
        let manifest = try ChainManifest(decoding: content, named: "the request")
        guard manifest.clusterId == "\(store.cluster)", manifest.origin == .manual else {
            throw EtcdError.malformed("only a manual recovery point of this cluster can be signed")
        }
        let key = try await ClusterKey.backup.current(in: scheduler.store).key()
        var response = Spine_V1_SignManifestResponse()
        response.signer = "\(key.signer)"
        response.succession = Data(key.succession.encoded)
        response.signature = Data(try key.signature(of: content))
        return response
    }
}
