import struct Foundation.Data
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import SwiftProtobuf
import Transfers
import WireProtocol

/// The restore RPCs of `spine.v1.Recovery` (docs/formats/recovery-point.md, "Restore").
extension RecoveryService {
    var restoreMethods: [String: RPCMethod] {
        return [
            MethodPath.Recovery.beginRestore: unary(
                Spine_V1_BeginRestoreRequest.self, beginRestore),
            MethodPath.Recovery.ingestRestoreRows: unary(
                Spine_V1_IngestRestoreRowsRequest.self, limits: .command(), ingest),
            MethodPath.Recovery.finishRestore: unary(Spine_V1_FinishRestoreRequest.self) {
                request, call throws(EtcdError) in
                guard let digest = LogicalDigest(bytes: Bytes(request.digest)) else {
                    throw .malformed("a keyspace's digest must have 16 bytes")
                }
                let body = Command.Body.restoreFinish(
                    restoreID: request.restoreID, rowCount: request.rowCount, digest: digest)
                submit(body, named: "restore finish", to: try keyspace(request.keyspace), call)
            },
            MethodPath.Recovery.activateRestore: unary(
                Spine_V1_ActivateRestoreRequest.self, limits: .command()
            ) { request, call throws(EtcdError) in
                let encoded =
                    request.metadata.isEmpty ? KeyspaceMetadata().encoded : Bytes(request.metadata)
                guard let metadata = try? KeyspaceMetadata(decoding: encoded[...]) else {
                    throw .malformed("the metadata of the keyspace is invalid")
                }
                let command = RestoreCommand.activate(
                    restoreID: request.restoreID, clockMicroseconds: store.clockMicroseconds,
                    metadata: metadata)
                run(command, named: "restore activation", in: try keyspace(request.keyspace), call)
            },
            MethodPath.Recovery.abortRestore: unary(Spine_V1_AbortRestoreRequest.self) {
                request, call throws(EtcdError) in
                let command = RestoreCommand.abort(restoreID: request.restoreID)
                run(command, named: "restore abort", in: try keyspace(request.keyspace), call)
            },
            MethodPath.Recovery.status: unary(
                Spine_V1_RestoreStatusRequest.self, restoreStatus),
        ]
    }

    private func ingest(_ request: Spine_V1_IngestRestoreRowsRequest, _ call: ServiceCall)
        throws(EtcdError)
    {
        let context = call.context(try keyspace(request.keyspace))
        let step = RestoreIngestion(
            request: request, store: store, context: context, archive: archive)
        Task {
            do throws(EtcdError) { call.succeed(try await step.run()) } catch {
                store.auditRefusal("restore rows", because: error.message, context)
                call.fail(error)
            }
        }
    }

    private func beginRestore(
        _ request: Spine_V1_BeginRestoreRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        guard let skipped = SkippedRevisions(wire: request.skippedRevisions) else {
            throw .malformed("skipped_revisions overlap, are out of order or are too many")
        }
        let point = RestoreCommand.Point(
            revision: Revision(Int64(clamping: request.revision)),
            compactRevision: Revision(Int64(clamping: request.compactRevision)),
            historyFloor: request.hasHistoryFloor
                ? Revision(Int64(clamping: request.historyFloor)) : nil,
            skippedRevisions: skipped)
        let command = RestoreCommand.begin(
            restoreID: request.restoreID, point, keepsOtherRestore: request.keepOtherRestore)
        run(command, named: "restore", in: try keyspace(request.keyspace), call)
    }

    /// Checks the preconditions that lie outside the keyspace, then proposes the command.
    private func run(
        _ command: RestoreCommand, named operation: String, in keyspace: KeyspaceID,
        _ call: ServiceCall
    ) {
        store.auditRequest(operation, call.context(keyspace))
        Task {
            do throws(EtcdError) {
                var command = command
                let live = try await LiveRestore(of: keyspace, in: archive.store)
                switch command {
                case .begin where live == nil: try await requireEmptyCluster(for: keyspace, call)
                case .activate(let id, let clock, var metadata):
                    try await live?.prepareActivation(of: id)
                    guard let hold = try await ArchiveHold.atActivation(in: archive.store) else {
                        break
                    }
                    metadata.holds = [hold] + metadata.holds.prefix(RetentionHold.countMax - 1)
                    command = .activate(restoreID: id, clockMicroseconds: clock, metadata: metadata)
                case .abort(let id):
                    guard try await live?.abort(id) == true else { break }
                    return call.succeed(Spine_V1_RestoreStatus.with { $0.state = "none" })
                case .begin, .index, .indexRows, .stage, .adopt, .follow, .demote: break
                }
                submit(.restore(command), named: operation, to: keyspace, call)
            } catch {
                store.auditRefusal(operation, because: error.message, call.context(keyspace))
                call.fail(error)
            }
        }
    }

    /// Keeps a restore from taking an empty keyspace of a live cluster out of service. A write can
    /// still follow this check; its keyspace then refuses to begin, and the client aborts the others.
    ///
    /// The built-in keyspaces begin first, so only they check the created ones.
    private func requireEmptyCluster(for begun: KeyspaceID, _ call: ServiceCall)
        async throws(EtcdError)
    {
        // A closed keyspace has no service to lose, and may be filled long after the others have opened.
        if case .success(true) = await store.value(
            .linearizable, call.context(begun), { $0.restoreProgress.isClosed })
        {
            return
        }
        var keyspaces = Self.keyspaces.map { keyspace in
            guard case .elsewhere(let holders) = store.location(of: keyspace) else {
                return ArchiveGroup(id: keyspace, created: nil, holders: [])
            }
            return ArchiveGroup(id: keyspace, created: nil, holders: holders)
        }
        if !begun.isPlaced {
            guard let created = try? await archive.created() else { throw .noLeader }
            keyspaces += created
        }
        for keyspace in keyspaces {
            let position = try await position(of: keyspace, call)
            guard !position.hasRestore_p, position.revision > Revision.initial.rawValue else {
                continue
            }
            throw .precondition(
                "keyspace is not empty (\(keyspace.id), revision \(position.revision)): restore into a new cluster"
            )
        }
    }

    private func position(of keyspace: ArchiveGroup, _ call: ServiceCall)
        async throws(EtcdError)
        -> Spine_V1_ArchivePosition
    {
        guard keyspace.holders.isEmpty else {
            guard let position = try? await archive.position(of: keyspace) else { throw .noLeader }
            return position
        }
        switch await store.value(
            .linearizable, call.context(keyspace.id), { Spine_V1_ArchivePosition($0) })
        {
        case .success(let position): return position
        // The read is harmless, so its timeout must not look like a write of unknown outcome.
        case .failure(.readTimedOut): throw .noLeader
        case .failure(let error): throw EtcdError(error)
        }
    }

    func submit(
        _ body: Command.Body, named operation: String, to keyspace: KeyspaceID,
        _ call: ServiceCall
    ) {
        store.submit(body, call.context(keyspace)) { result in
            switch result {
            case .success(let outcome):
                switch outcome.result {
                case .success(.restore(let progress)): call.succeed(message(progress))
                case .success:
                    preconditionFailure("a restore step was answered as something else")
                case .failure(let refusal):
                    let error = EtcdError(refusal)
                    store.auditRefusal(operation, because: error.message, call.context(keyspace))
                    call.fail(error)
                }
            case .failure(let error): call.fail(error)
            }
        }
    }

    private func restoreStatus(
        _ request: Spine_V1_RestoreStatusRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try keyspace(request.keyspace)
        var context = call.context(keyspace)
        context.readsWhileClosed = true
        store.read(.linearizable, context) { result in
            switch result {
            case .success(let reader): call.succeed(message(reader))
            case .failure(let error): call.fail(error)
            }
        }
    }

    func keyspace(_ name: String) throws(EtcdError) -> KeyspaceID {
        guard let keyspace = KeyspaceID(nameOrShard: name), keyspace != .system,
            store.location(of: keyspace) == .here
        else {
            throw .unknownKeyspace(name)
        }
        return keyspace
    }

    func message(_ given: RecordReader) -> Spine_V1_RestoreStatus {
        var (status, reader) = (message(given.restoreProgress), given)
        reader.readsStandby = true
        status.revision = UInt64(reader.revision.rawValue)
        status.newestUs = reader.newestRestored.microseconds
        status.stopped =
            reader.transactionStatus.prepared.isEmpty
            && (reader.restoreProgress.isClosed
                || [.fenced, .abandoned].contains(reader.transfer.phase))
        // A promotion only waits for the index, and the indexer reports its own failures.
        if reader.keyspace.isFHIR, reader.restoreProgress.isFollowing,
            (try? reader.unindexedKeys(limit: 1))?.isEmpty == false
        {
            status.indexingAt = reader.appliedIndex.rawValue
        }
        return status
    }

    private func message(_ progress: RestoreProgress) -> Spine_V1_RestoreStatus {
        var status = Spine_V1_RestoreStatus()
        switch progress.phase {
        case .none: status.state = "none"
        case .loading: status.state = "loading"
        case .verified: status.state = "verified"
        case .active: status.state = "active"
        }
        status.nextSequence = progress.nextSequence
        status.rowCount = progress.rowCount
        status.digest = Data(progress.digest.bytes)
        status.restoreID = progress.restoreID
        status.cursor = Data(progress.cursor)
        status.resumedRevision = UInt64(progress.resumedRevision.rawValue)
        return status
    }
}
