import AccessModel
import BackupRepository
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Transfers
import WireProtocol

/// The built-in keyspaces at one moment, and the created keyspaces that existed then.
struct SnapshotCut: Sendable {
    var readers: [RecordReader] = []
    var created: [ArchiveGroup] = []
    var holds: [PointHold] = []
    /// Taken before the reads, so they see every write acknowledged by then.
    var covered: UTCTime
    /// Read after the records, so that records written under authentication never come without it.
    var policy: ArchivedPolicy?

    /// - Parameter isHeld: keep the history floors where they are, until `release`.
    init(
        _ store: any Store, _ context: RequestContext, archive: ArchiveClient,
        linearizable: Bool = true,
        isHeld: Bool
    ) async throws(NodeError) {
        var context = context
        context.readsWhileClosed = true
        for keyspace in RecoveryService.keyspaces where isHeld {
            holds.append(await PointHold(store, context.with(keyspace)))
        }
        let mode = ReadMode(linearizable: linearizable)
        covered = store.now
        do throws(NodeError) {
            for keyspace in RecoveryService.keyspaces {
                readers.append(
                    try await store.value(mode, context.with(keyspace), { $0 }).get())
            }
            if readers.allSatisfy(\.restoreProgress.isClosed), linearizable,
                try await !archive.servesAnyKeyspace()
            {
                throw .refused(.restoring(restoreID: readers[0].restoreProgress.restoreID))
            }
            created = try await archive.created(linearizable: linearizable)
            policy = try await store.archivedPolicy(mode, context)
        } catch {
            Task { [holds] in for hold in holds { await hold.release() } }
            throw error
        }
    }

    func release() async { for hold in holds { await hold.release() } }
}

extension Store {
    /// nil while authentication is off.
    func archivedPolicy(_ mode: ReadMode, _ context: RequestContext) async throws(NodeError)
        -> ArchivedPolicy?
    {
        let found = await value(mode, context.with(.system)) { reader in
            Result { () throws(RecordReadFailure) in try reader.record(ArchivedPolicy.recordKey)
            }
            .mapError { failed($0, of: reader) }
        }
        guard let record = try found.get().get() else { return nil }
        guard let policy = try? Policy(decoding: record.value) else {
            throw .storage("cannot decode the users and roles in the system keyspace")
        }
        guard policy.isEnabled else { return nil }
        return ArchivedPolicy(
            revision: policy.revision,
            changed: UTCTime(microseconds: record.timestamp.microseconds),
            encoded: policy.withoutCredentials.encoded)
    }
}
