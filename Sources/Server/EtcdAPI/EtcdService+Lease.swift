import struct Foundation.Data
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import WireProtocol

/// `etcdserverpb.Lease`. Grant and revoke go through the log; what only the leader knows is asked of
/// it by the store (docs/client/leases.md). A keyspace has leases of its own.
extension EtcdService {
    var leaseMethods: [String: RPCMethod] {
        [
            MethodPath.Lease.grant: unary(Etcdserverpb_LeaseGrantRequest.self, leaseGrant),
            MethodPath.Lease.revoke: unary(Etcdserverpb_LeaseRevokeRequest.self, leaseRevoke),
            MethodPath.Lease.timeToLive: unary(
                Etcdserverpb_LeaseTimeToLiveRequest.self, leaseTimeToLive),
            MethodPath.Lease.leases: unary(Etcdserverpb_LeaseLeasesRequest.self, leaseLeases),
            MethodPath.Lease.keepAlive: .bidirectional { context, writer in
                LeaseKeepAliveStream(service: self, rpc: context, writer: writer)
            },
        ]
    }

    private func leaseGrant(
        _ wire: Etcdserverpb_LeaseGrantRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try call.writableKeyspace()
        guard wire.ttl <= Lease.secondsMax else { throw .leaseTTLTooLarge }
        grant(wire.id, seconds: max(wire.ttl, store.leaseSecondsMin), keyspace, call)
    }

    /// - Parameter id: 0: one that no lease has.
    private func grant(_ id: Int64, seconds: Int64, _ keyspace: KeyspaceID, _ call: ServiceCall) {
        var generator = SystemRandomNumberGenerator()
        let chosen = LeaseID(id != 0 ? id : Int64.random(in: 1...Int64.max, using: &generator))
        submit(.grant(chosen, seconds: seconds), to: keyspace, call) { outcome, result in
            switch result {
            case .success(.granted(let lease)):
                var response = Etcdserverpb_LeaseGrantResponse()
                response.header = header(revision: outcome.revision, keyspace: keyspace)
                response.id = lease.id.rawValue
                response.ttl = lease.seconds
                call.succeed(response)
            case .failure(.leaseExists) where id == 0:
                grant(0, seconds: seconds, keyspace, call)
            case .failure(let refusal): call.fail(EtcdError(refusal))
            case .success(.ended), .success(.ending), .success(.checkpointed), .success(.renewed):
                preconditionFailure("a grant was answered as something else")
            }
        }
    }

    private func leaseRevoke(
        _ wire: Etcdserverpb_LeaseRevokeRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try call.writableKeyspace()
        submit(.revoke(LeaseID(wire.id)), to: keyspace, call) { outcome, result in
            if case .failure(let refusal) = result { return call.fail(EtcdError(refusal)) }
            var response = Etcdserverpb_LeaseRevokeResponse()
            response.header = header(revision: outcome.revision, keyspace: keyspace)
            call.succeed(response)
        }
    }

    private func leaseTimeToLive(
        _ wire: Etcdserverpb_LeaseTimeToLiveRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try call.keyspace()
        let id = LeaseID(wire.id)
        let context = try store.authorize(reading: [], call.context(keyspace))
        store.timeToLive(of: id, context) { result in
            switch result {
            case .failure(let error): call.fail(error)
            case .success(let (seconds, granted)?):
                leaseFound(id, seconds, granted, context, wantsKeys: wire.keys, call)
            case .success(nil):
                call.succeed(
                    Etcdserverpb_LeaseTimeToLiveResponse(
                        missing: id,
                        header: header(
                            revision: newestRevision(of: keyspace), keyspace: keyspace)))
            }
        }
    }

    /// The keys are read here, where the lease may have ended meanwhile.
    private func leaseFound(
        _ id: LeaseID, _ seconds: Int64, _ granted: Int64, _ context: RequestContext,
        wantsKeys: Bool, _ call: ServiceCall
    ) {
        let keyspace = context.keyspace
        @Sendable func answer(
            _ reader: RecordReader
        ) throws(RecordReadFailure) -> Etcdserverpb_LeaseTimeToLiveResponse {
            let header = header(revision: reader.revision, keyspace: keyspace)
            guard try reader.lease(id) != nil else {
                return Etcdserverpb_LeaseTimeToLiveResponse(missing: id, header: header)
            }
            let keys = wantsKeys ? try reader.keys(of: id) : nil
            return Etcdserverpb_LeaseTimeToLiveResponse(
                id, seconds: seconds, granted: granted, keys: keys, header: header)
        }
        guard wantsKeys else {
            return read(context, linearizable: true, isScan: false, call, answer)
        }
        store.scan(
            mode: .linearizable, context, answer,
            completion: { result in
                do throws(EtcdError) {
                    let response = try result.mapError { EtcdError($0) }.get()
                    let keys: [KeyRange] = response.keys.map { .key(Bytes($0)) }
                    // A read waits for the audit entry, if responses must.
                    store.read(.serializable, try store.authorize(reading: keys, context)) {
                        if case .failure(let error) = $0 {
                            call.fail(error)
                        } else {
                            call.succeed(response)
                        }
                    }
                } catch {
                    call.fail(error)
                }
            })
    }

    private func leaseLeases(
        _ wire: Etcdserverpb_LeaseLeasesRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try call.keyspace()
        @Sendable func answer(
            _ reader: RecordReader
        ) throws(RecordReadFailure) -> Etcdserverpb_LeaseLeasesResponse {
            let leases = try reader.leases()
            return Etcdserverpb_LeaseLeasesResponse(
                leases, header: header(revision: reader.revision, keyspace: keyspace))
        }
        let context = try store.authorize(reading: [], call.context(keyspace))
        read(context, linearizable: true, isScan: true, call, answer)
    }

    func newestRevision(of keyspace: KeyspaceID) -> Revision {
        store.revision(of: keyspace) ?? .initial
    }

    private func submit(
        _ command: LeaseCommand, to keyspace: KeyspaceID, _ call: ServiceCall,
        _ answer:
            @escaping @Sendable (CommandOutcome, Result<LeaseResult, CommandRefusal>) -> Void
    ) {
        store.submit(.lease(command), call.context(keyspace)) { result in
            guard let outcome = call.valueOrFail(result) else { return }
            switch outcome.result {
            case .success(.lease(let result)): answer(outcome, .success(result))
            case .failure(let refusal): answer(outcome, .failure(refusal))
            case .success:
                preconditionFailure("a lease command was answered as something else")
            }
        }
    }
}
