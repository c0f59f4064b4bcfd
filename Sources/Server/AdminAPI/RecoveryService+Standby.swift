import AccessControl
import Foundation
import MultiRaft
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// The RPCs of `spine.v1.Recovery` for a standby, and for a cluster that becomes one (docs/formats/standby.md).
extension RecoveryService {
    /// In the `system` keyspace: when the permit ends, in microseconds since 1970.
    private static let permitKey = Bytes("step-down".utf8)
    private static let permitSeconds: Int64 = 86_400

    var standbyMethods: [String: RPCMethod] {
        [
            MethodPath.Recovery.followRestore: unary(
                Spine_V1_FollowRestoreRequest.self, limits: .command()
            ) {
                request, call throws(EtcdError) in
                try requireLevel()
                var reader = ByteReader(Bytes(request.step))
                guard let step = try? FollowStep(decoding: &reader), reader.remaining == 0 else {
                    throw .malformed("the standby's step cannot be decoded")
                }
                submit(
                    .restore(.follow(restoreID: request.restoreID, step)), named: "standby step",
                    to: try keyspace(request.keyspace), call)
            },
            MethodPath.Recovery.shapeStandby: unary(
                Spine_V1_ShapeStandbyRequest.self, limits: .command()
            ) {
                request, call in
                call.respond {
                    try await shape(request)
                    return Spine_V1_RestoreStatus()
                }
            },
            MethodPath.Recovery.stepDown: unary(Spine_V1_StepDownRequest.self) {
                request, call throws(EtcdError) in
                try requireLevel()
                let group: KeyspaceID = try keyspace(request.keyspace)
                call.respond {
                    try await stepDown(request, in: group)
                    return message(try await reader(of: group))
                }
            },
        ]
    }

    private func requireLevel() throws(EtcdError) {
        guard store.clusterLevel >= .six else {
            throw .precondition("a standby needs cluster level 6; see spinectl upgrade status")
        }
    }

    // The method's permission has been checked, and these steps need none on keys.
    private func reader(of group: KeyspaceID) async throws -> RecordReader {
        var context: RequestContext = RequestContext.system.with(group)
        context.readsWhileClosed = true
        return try await archive.store.reading(.linearizable, context) { $0 }
    }

    private func shape(_ request: Spine_V1_ShapeStandbyRequest) async throws {
        let store: any Store = archive.store
        guard try await reader(of: .default).restoreProgress.isStandby else {
            throw EtcdError.precondition("this cluster is not a standby")
        }
        let (replicas, encoded) = (Int(request.replicas), Bytes(request.shardMap))
        let map: ShardMap? = try? ShardMap(decoding: encoded)
        guard let keyspace = KeyspaceID(name: request.name), keyspace.isPlaced,
            replicas == 0 || Placement.replicaCounts.contains(replicas),
            encoded.isEmpty
                || map?.keyspace.name == keyspace.name && map == map?.settled
                    && map?.replicas == replicas
        else {
            throw EtcdError.malformed("the keyspace's name, replica count or shard map is invalid")
        }
        // These need no approval, so they must not reach records that serve.
        func discard(_ change: KeyspaceRequest) async throws {
            guard try await !archive.servesAnyKeyspace() else {
                throw EtcdError.precondition(
                    "a keyspace of this standby serves; delete it with spinectl keyspace delete")
            }
            try await store.change(change, .system).get()
        }
        guard replicas > 0 else { return try await discard(.delete(keyspace)) }

        let report: KeyspaceReport = try await store.keyspaces(linearizable: true, .system).get()
        if !report.placements.contains(where: {
            $0.keyspace.whole.name == keyspace.name && !$0.isDeleted
        }) {
            let creation: KeyspaceRequest =
                map.map { .createSharded($0, allowsFewer: true, restoring: keyspace) }
                ?? .create(keyspace, replicas: replicas, allowsFewer: true, restoring: keyspace)
            try await store.change(creation, .system).get()
        }
        // Its replicas are then moved and repaired like any others.
        try await store.change(.endRestore(keyspace, keeps: true), .system).get()
        guard let old = report.shardMap(of: keyspace), var map, old != map else { return }
        map.replicas = old.replicas
        try await discard(.replace(old, with: map))
    }

    private func stepDown(_ request: Spine_V1_StepDownRequest, in group: KeyspaceID) async throws {
        let store: any Store = archive.store
        func run(_ body: Command.Body) async throws {
            let outcome: CommandOutcome = try await store.submit(
                body, RequestContext.system.with(group)
            ).get()
            if case .failure(let refusal) = outcome.result { throw EtcdError(refusal) }
        }
        func transfer(_ step: TransferCommand.Step, from phase: TransferState.Phase) async throws {
            let current: RecordReader = try await reader(of: group)
            let state: TransferState = current.transfer
            // A keyspace that a mirror or a restore has closed stays as it is.
            guard state.phase == phase, !current.restoreProgress.isClosed,
                step == .fence || state.id == TransferState.stepDownID
            else { return }
            try await run(
                .transfer(
                    TransferCommand(id: TransferState.stepDownID, sequence: state.sequence, step)))
        }
        switch request.step {
        case .permit:
            let end: UInt64 = store.now.adding(seconds: Self.permitSeconds).microseconds
            let put = PutRequest(key: Self.permitKey, value: Bytes("\(end)".utf8))
            _ = try await store.write(TxnRequest(success: [.put(put)]), .system)
        case .end:
            let deletion = DeleteRangeRequest(range: .key(Self.permitKey))
            _ = try await store.write(TxnRequest(success: [.deleteRange(deletion)]), .system)
        case .fence:
            try await requirePermit()
            try await transfer(.fence, from: .serving)
        case .release:
            try await requirePermit()
            try await transfer(.release, from: .fenced)
        case .demote:
            try await requirePermit()
            try await run(.restore(.demote(restoreID: request.restoreID)))
        case .UNRECOGNIZED: throw EtcdError.malformed("the step is unknown")
        }
    }

    private func requirePermit() async throws {
        let end: UInt64? = try await archive.store.reading(.linearizable, .system) {
            try $0.record(Self.permitKey).flatMap {
                UInt64(String(decoding: $0.value, as: UTF8.self))
            }
        }
        guard end ?? 0 > archive.store.clockMicroseconds else {
            throw EtcdError.precondition(
                "the cluster has no permit to step down; run the command again")
        }
    }
}

extension BackupScheduler {
    /// nil unless this member's replica of keyspace `default` is a standby's. It needs no read, so it is also known while
    /// that replica refuses reads.
    var standbyPosition: Spine_V1_StandbyPosition? {
        guard let progress = restoreProgress(.default), progress.isStandby else { return nil }
        do {
            return try Spine_V1_StandbyCursor(serializedBytes: progress.cursor).position
        } catch {
            var damaged = Spine_V1_StandbyPosition()
            damaged.failure = "the stored position is damaged: \(error)"
            return damaged
        }
    }

    /// In Prometheus's text format. The lag grows by this member's clock, so it needs neither a follower nor a primary.
    package func standbyMetrics() -> String {
        let position: Spine_V1_StandbyPosition? = standbyPosition
        func age(_ microseconds: UInt64) -> Double? {
            microseconds == 0
                ? nil : max(0, store.now.seconds(since: UTCTime(microseconds: microseconds)))
        }
        func gauge(_ name: String, _ help: String, _ value: (Spine_V1_StandbyPosition) -> Double?)
            -> MetricLine
        {
            MetricLine(
                name: name, help: help, type: "gauge",
                samples: position.flatMap(value).map { [("", "\($0)")] } ?? [])
        }
        return MetricLine.text([
            gauge("spine_standby", "1 while the cluster is a standby.") { _ in 1 },
            gauge("spine_standby_delay_seconds", "How far the standby is meant to stay behind.") {
                Double($0.delaySeconds)
            },
            gauge("spine_standby_failing", "1 if the follower's last attempt failed.") {
                $0.failure.isEmpty ? 0 : 1
            },
            gauge(
                "spine_standby_lag_seconds", "Age of the moment through which writes are applied."
            ) { age($0.throughUs) },
            gauge(
                "spine_standby_copy_age_seconds",
                "Age of the moment through which the archive is copied."
            ) { age($0.fetchedUs) },
        ])
    }
}
