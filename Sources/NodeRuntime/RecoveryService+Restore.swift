import struct Foundation.Data
import Primitives
import RPC
import RecordModel
import RecordStore
import SwiftProtobuf
import WireProtocol

/// The restore RPCs of `spine.v1.Recovery` (docs/formats/recovery-point.md, "Restore").
extension RecoveryService {
    var restoreMethods: [String: RPCMethod] {
        let etcd = EtcdService(node: node)
        return [
            MethodPath.Recovery.beginRestore: etcd.unary(
                Spine_V1_BeginRestoreRequest.self, beginRestore),
            MethodPath.Recovery.applyRestoreRows: etcd.unary(
                Spine_V1_ApplyRestoreRowsRequest.self, limits: .command()
            ) { request, call throws(EtcdError) in
                let body = Command.Body.restoreRows(
                    restoreID: request.restoreID, sequence: request.sequence,
                    rows: Bytes(request.encodedRows))
                submit(body, named: "restore rows", to: try keyspace(request.keyspace), call)
            },
            MethodPath.Recovery.finishRestore: etcd.unary(Spine_V1_FinishRestoreRequest.self) {
                request, call throws(EtcdError) in
                guard let digest = LogicalDigest(bytes: Bytes(request.digest)) else {
                    throw .malformed("the digest of a keyspace has 16 bytes")
                }
                let body = Command.Body.restoreFinish(
                    restoreID: request.restoreID, rowCount: request.rowCount, digest: digest)
                submit(body, named: "restore finish", to: try keyspace(request.keyspace), call)
            },
            MethodPath.Recovery.activateRestore: etcd.unary(
                Spine_V1_ActivateRestoreRequest.self
            ) { request, call throws(EtcdError) in
                let command = RestoreCommand.activate(
                    restoreID: request.restoreID, clockMicroseconds: node.clock.now())
                run(command, named: "restore activation", in: try keyspace(request.keyspace), call)
            },
            MethodPath.Recovery.abortRestore: etcd.unary(Spine_V1_AbortRestoreRequest.self) {
                request, call throws(EtcdError) in
                let command = RestoreCommand.abort(restoreID: request.restoreID)
                run(command, named: "restore abort", in: try keyspace(request.keyspace), call)
            },
            MethodPath.Recovery.status: etcd.unary(
                Spine_V1_RestoreStatusRequest.self, restoreStatus),
        ]
    }

    private var audit: AuditLog { AuditLog(logger: node.logger) }

    private func beginRestore(
        _ request: Spine_V1_BeginRestoreRequest, _ call: EtcdService.Call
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
        _ call: EtcdService.Call
    ) {
        audit.requested(operation, in: keyspace, by: call.peer)
        Task {
            do throws(EtcdError) {
                if case .begin = command { try await requireEmptyCluster() }
                guard await node.awaitLevel(.two) else {
                    throw EtcdError.precondition(
                        "a restore needs cluster level 2: every member must be upgraded and "
                            + "started (or removed), and the level not held (spinectl upgrade status)"
                    )
                }
                submit(.restore(command), named: operation, to: keyspace, call)
            } catch {
                audit.refused(operation, in: keyspace, because: error.message)
                call.fail(error)
            }
        }
    }

    /// Keeps a restore from taking an empty keyspace of a live cluster out of service. A write can
    /// still follow this check; its keyspace then refuses to begin, and the client aborts the others.
    private func requireEmptyCluster() async throws(EtcdError) {
        for keyspace in Self.keyspaces {
            switch await node.read(keyspace, { ($0.revision, $0.restoreProgress.phase) }) {
            case .success(let (revision, phase)):
                guard phase == .none, revision > .initial else { continue }
                throw .precondition(
                    "keyspace is not empty (\(keyspace), revision \(revision)): restore into a new "
                        + "cluster")
            // The read is harmless, so its timeout must not look like a write of unknown outcome.
            case .failure(.readTimedOut): throw .noLeader
            case .failure(let error): throw EtcdError(error)
            }
        }
    }

    private func submit(
        _ body: Command.Body, named operation: String, to keyspace: KeyspaceID,
        _ call: EtcdService.Call
    ) {
        node.submit(body, to: keyspace) { result in
            switch result {
            case .success(let outcome):
                switch outcome.result {
                case .success(.restore(let progress)): call.succeed(message(progress))
                case .success:
                    preconditionFailure("a restore step was answered as something else")
                case .failure(let refusal):
                    let error = EtcdError(refusal)
                    audit.refused(operation, in: keyspace, because: error.message)
                    call.fail(error)
                }
            case .failure(let error): call.fail(error)
            }
        }
    }

    private func restoreStatus(
        _ request: Spine_V1_RestoreStatusRequest, _ call: EtcdService.Call
    ) throws(EtcdError) {
        let keyspace = try keyspace(request.keyspace)
        node.read(keyspace, linearizable: true) { result in
            switch result {
            case .success(let reader): call.succeed(message(reader.restoreProgress))
            case .failure(let error): call.fail(error)
            }
        }
    }

    private func keyspace(_ name: String) throws(EtcdError) -> KeyspaceID {
        guard let keyspace = KeyspaceID(name: name), Self.keyspaces.contains(keyspace) else {
            throw .unknownKeyspace(name)
        }
        return keyspace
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
        status.resumedRevision = UInt64(progress.resumedRevision.rawValue)
        status.supportsRevisionJump = node.clusterLevel >= .two
        return status
    }
}
