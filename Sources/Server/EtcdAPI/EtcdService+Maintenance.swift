import Consensus
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// `etcdserverpb.Maintenance`: Alarm, Status, MoveLeader, Hash, HashKV and Defragment. Snapshot is served by
/// `RecoveryService`; Downgrade answers UNIMPLEMENTED.
extension EtcdService {
    var maintenanceMethods: [String: RPCMethod] {
        [
            MethodPath.Maintenance.alarm: unary(Etcdserverpb_AlarmRequest.self, alarm),
            MethodPath.Maintenance.status: unary(Etcdserverpb_StatusRequest.self, status),
            MethodPath.Maintenance.moveLeader: unary(
                Etcdserverpb_MoveLeaderRequest.self, moveLeader),
            MethodPath.Maintenance.hash: unary(Etcdserverpb_HashRequest.self, hash),
            MethodPath.Maintenance.hashKV: unary(Etcdserverpb_HashKVRequest.self, hashKV),
            MethodPath.Maintenance.defragment: unary(
                Etcdserverpb_DefragmentRequest.self, defragment),
        ]
    }

    /// Speaks of keyspace `default`, and of this node alone: it asks nobody.
    private func status(_ wire: Etcdserverpb_StatusRequest, _ call: ServiceCall) throws(EtcdError) {
        let named = try call.keyspace()
        // A storage member has no replica of `default`.
        let isHeld = store.location(of: named) == .here || store.status(of: named) != nil
        let keyspace = isHeld ? named : .system
        guard let status = store.status(of: keyspace), let revision = store.revision(of: keyspace)
        else {
            throw .stopped
        }
        let health = store.health(call.context(keyspace))
        var response = Etcdserverpb_StatusResponse()
        response.header = header(revision: revision, keyspace: keyspace)
        response.version = Self.version
        response.dbSize = Int64(health.stateBytes)
        response.dbSizeInUse = response.dbSize
        response.dbSizeQuota = health.quotaBytes
        response.leader = status.leaderNode?.rawValue ?? 0
        response.raftTerm = status.term.rawValue
        response.raftIndex = status.commitIndex.rawValue
        response.raftAppliedIndex = status.appliedIndex.rawValue
        response.isLearner = status.isLearner
        if status.leader == nil { response.errors = ["etcdserver: no leader"] }
        response.errors += health.alarms.map(\.text)
        response.errors += health.wrongClocks.map { "memberID:\($0.rawValue) alarm:CLOCK " }
        call.succeed(response)
    }

    /// Answers once the target leads. Only the leader takes it, as in etcd: clients find that member
    /// by Status.
    private func moveLeader(
        _ wire: Etcdserverpb_MoveLeaderRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try call.keyspace()
        guard let status = store.status(of: keyspace) else { throw .stopped }
        guard status.role == .leader else { throw .notLeader }
        store.transferLeader(to: NodeID(wire.targetID), call.context(keyspace)) { result in
            switch result {
            // Without a header, as etcd's.
            case .success: call.succeed(Etcdserverpb_MoveLeaderResponse())
            case .failure(.notLeader): call.fail(EtcdError.notLeader)
            case .failure(.badTarget): call.fail(EtcdError.badTransferee)
            case .failure(.failed): call.fail(EtcdError.timedOut)
            }
        }
    }

    /// Of what all entries have done so far: equal on members that have applied the same ones, and
    /// read in no time.
    private func hash(_ wire: Etcdserverpb_HashRequest, _ call: ServiceCall) throws(EtcdError) {
        let keyspace = try call.keyspace()
        store.read(.serializable, call.context(keyspace)) { result in
            guard let reader = call.valueOrFail(result) else { return }
            var response = Etcdserverpb_HashResponse()
            response.header = header(revision: reader.revision, keyspace: keyspace)
            response.hash = Self.folded(reader.effectDigest.value)
            call.succeed(response)
        }
    }

    private func hashKV(_ wire: Etcdserverpb_HashKVRequest, _ call: ServiceCall) throws(EtcdError) {
        let keyspace = try call.keyspace()
        KeyspaceHash.compute(
            store, call.context(keyspace), at: wire.revision > 0 ? Revision(wire.revision) : nil,
            completion: { result in
                guard let answer = call.valueOrFail(result) else { return }
                var response = Etcdserverpb_HashKVResponse()
                response.header = header(revision: answer.revision, keyspace: keyspace)
                response.hash = Self.folded(answer.digest.high ^ answer.digest.low)
                // etcd says -1 where nothing was ever compacted.
                response.compactRevision =
                    answer.compactRevision == .none ? -1 : answer.compactRevision.rawValue
                response.hashRevision =
                    wire.revision > 0 ? wire.revision : answer.revision.rawValue
                call.succeed(response)
            })
    }

    private static func folded(_ digest: UInt64) -> UInt32 {
        UInt32(truncatingIfNeeded: digest ^ digest >> 32)
    }

    /// There is nothing to stop the world for: the engine gives space back by itself.
    private func defragment(
        _ wire: Etcdserverpb_DefragmentRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        call.succeed(Etcdserverpb_DefragmentResponse())
    }
}
