import struct Foundation.Data
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import WireProtocol

/// `spine.v1.Records` as this node serves it (docs/client/records.md, docs/client/sessions.md). A write goes
/// through the log with its session's token in it, so that every replica knows it again.
package struct RecordsService: StoreService {
    package let store: any Store
    let limits: RecordLimits
    private let coordinator: WriteCoordinator?

    /// - Parameter coordinator: nil if the service gets no writes for sharded keyspaces.
    package init(store: any Store, coordinator: WriteCoordinator? = nil) {
        self.coordinator = coordinator
        self.store = store
        limits = store.limits.records
    }

    package var methods: [String: RPCMethod] {
        [
            MethodPath.Records.get: unary(Spine_V1_GetRequest.self, record),
            MethodPath.Records.query: unary(
                Spine_V1_QueryRequest.self, limits: .command(.queryRequest), query),
            MethodPath.Records.history: unary(Spine_V1_HistoryRequest.self, history),
            MethodPath.Records.feed: feed,
            MethodPath.Records.write: unary(
                Spine_V1_WriteRequest.self, limits: .command(.writeRequest), write),
            MethodPath.Records.openSession: unary(
                Spine_V1_OpenSessionRequest.self, openSession),
            MethodPath.Records.keepSession: unary(
                Spine_V1_KeepSessionRequest.self, keepSession),
            MethodPath.Records.closeSession: unary(
                Spine_V1_CloseSessionRequest.self, closeSession),
            MethodPath.Records.pipeline: pipeline,
            MethodPath.Records.retention: unary(Spine_V1_RetentionRequest.self, retention),
            MethodPath.Records.setRetention: unary(
                Spine_V1_SetRetentionRequest.self, setRetention),
            MethodPath.Records.hold: unary(Spine_V1_HoldRequest.self, hold),
            MethodPath.Records.releaseHold: unary(
                Spine_V1_ReleaseHoldRequest.self, releaseHold),
            MethodPath.Records.openSnapshot: unary(
                Spine_V1_OpenSnapshotRequest.self, openSnapshot),
            MethodPath.Records.readSnapshot: unary(
                Spine_V1_ReadSnapshotRequest.self, limits: .command(.readSnapshotRequest),
                readSnapshot),
            MethodPath.Records.closeSnapshot: unary(
                Spine_V1_CloseSnapshotRequest.self, closeSnapshot),
        ]
    }

    private func write(
        _ wire: Spine_V1_WriteRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try call.writableKeyspace()
        let body = try command(of: wire)
        if call.instruction(.replayOnly) != nil, case .write(let batch, let token?) = body {
            return try replay(batch, token, keyspace, call)
        }
        let completion: ProposalCompletion = { result in
            do throws(EtcdError) {
                call.succeed(try Spine_V1_WriteResponse(result))
            } catch {
                call.fail(error)
            }
        }
        guard call.instruction(.coordinate) != nil, case .write(let batch, let token) = body else {
            return store.submit(body, call.context(keyspace), completion: completion)
        }
        guard let coordinator else { throw KeyspaceRouter.notHere }
        store.submit(
            body, call.context(keyspace), through: coordinator.executor(batch, token, for: call),
            completion: completion)
    }

    private func writesAcrossShards(in keyspace: KeyspaceID) -> Bool {
        !keyspace.isFHIR && store.shards(of: keyspace) != nil
    }

    /// A batch that spans shards may have been applied before a split parted its keys.
    private func replay(
        _ batch: RecordBatch, _ token: SessionToken, _ keyspace: KeyspaceID, _ call: ServiceCall
    )
        throws(EtcdError)
    {
        let context = try store.authorize(reading: [], call.context(keyspace))
        store.scan(
            mode: .linearizable, context,
            { reader throws(RecordReadFailure) in try reader.response(to: batch, token) },
            completion: { result in
                do throws(EtcdError) {
                    guard let answer = try result.mapError({ EtcdError($0) }).get() else {
                        throw .writeAcrossShards
                    }
                    call.succeed(try Spine_V1_WriteResponse(answer))
                } catch {
                    call.fail(error)
                }
            })
    }

    func command(of wire: Spine_V1_WriteRequest) throws(EtcdError) -> Command.Body {
        var batch = try RecordBatch(wire, limits)
        if store.clusterLevel >= .six {
            for (index, write) in wire.writes.enumerated() {
                guard case .put(let put) = write.change else { continue }
                batch.writes[index].guardsTerms = put.terms.isEmpty && !put.removeTerms
            }
        }
        return .write(batch, wire.hasToken ? try SessionToken(wire.token) : nil)
    }

    // MARK: Sessions

    private func openSession(
        _ wire: Spine_V1_OpenSessionRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try call.writableKeyspace()
        guard 0...RecordLimits.sessionSecondsMax ~= wire.seconds else {
            throw .malformed(
                "a session cannot last \(wire.seconds) seconds: request 1 to "
                    + "\(RecordLimits.sessionSecondsMax), and renew it with keep-alives")
        }
        let wanted = wire.seconds == 0 ? RecordLimits.sessionSecondsDefault : wire.seconds
        begin(seconds: max(wanted, store.leaseSecondsMin), keyspace, call)
    }

    private func begin(seconds: Int64, _ keyspace: KeyspaceID, _ call: ServiceCall) {
        // Ids are never given twice: a token of a session that has ended must fit no other.
        var generator = SystemRandomNumberGenerator()
        let chosen = call.instruction(.session).flatMap { Int64($0) }
        let id = LeaseID(chosen ?? Int64.random(in: 1...Int64.max, using: &generator))
        store.submit(.lease(.openSession(id, seconds: seconds)), call.context(keyspace)) { result in
            guard let outcome = call.valueOrFail(result) else { return }
            switch outcome.result {
            case .success(.lease(.granted(let lease))):
                var response = Spine_V1_OpenSessionResponse()
                response.session = lease.id.rawValue
                response.seconds = lease.seconds
                response.answersMax = UInt32(CommandLimits.first.sessions.answersMax)
                response.acrossShards = writesAcrossShards(in: keyspace)
                call.succeed(response)
            case .success: preconditionFailure("a session was answered as something else")
            case .failure(.leaseExists) where chosen == nil:
                begin(seconds: seconds, keyspace, call)
            case .failure(let refusal): call.fail(EtcdError(refusal))
            }
        }
    }

    private func keepSession(
        _ wire: Spine_V1_KeepSessionRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try call.writableKeyspace()
        store.keepAlive(LeaseID(wire.session), call.context(keyspace)) { result in
            switch result {
            case .success(let seconds?):
                var response = Spine_V1_KeepSessionResponse()
                response.seconds = seconds
                response.acrossShards = writesAcrossShards(in: keyspace)
                call.succeed(response)
            case .success: call.fail(.sessionEnded(wire.session))
            case .failure(let error): call.fail(error)
            }
        }
    }

    private func closeSession(
        _ wire: Spine_V1_CloseSessionRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try call.writableKeyspace()
        store.submit(.lease(.closeSession(LeaseID(wire.session))), call.context(keyspace)) {
            result in
            guard let outcome = call.valueOrFail(result) else { return }
            switch outcome.result {
            case .success: call.succeed(Spine_V1_CloseSessionResponse())
            case .failure(.sessionNotFound): call.fail(.sessionEnded(wire.session))
            case .failure(let refusal): call.fail(EtcdError(refusal))
            }
        }
    }
}

extension Spine_V1_WriteResponse {
    /// What became of a batch.
    init(_ result: Result<CommandOutcome, NodeError>) throws(EtcdError) {
        switch result {
        case .success(let outcome):
            switch outcome.result {
            case .success(.write(let answer)): try self.init(answer)
            case .success: preconditionFailure("a batch was answered as something else")
            case .failure(let refusal): throw EtcdError(refusal)
            }
        case .failure(.tooLarge(let bytes, let limit)):
            throw .malformed(
                "the request needs \(bytes) bytes in the log, and an entry is limited to "
                    + "\(limit); send fewer writes at once")
        case .failure(let error): throw EtcdError(error)
        }
    }
}
