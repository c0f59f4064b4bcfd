import AccessModel
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import ResourceLimits
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// `etcdserverpb.KV`. Reads without `serializable` are linearizable; a transaction that only reads
/// makes no log entry.
extension EtcdService {
    var kvMethods: [String: RPCMethod] {
        [
            MethodPath.KV.range: unary(Etcdserverpb_RangeRequest.self, range),
            MethodPath.KV.put: unary(Etcdserverpb_PutRequest.self, put),
            MethodPath.KV.deleteRange: unary(Etcdserverpb_DeleteRangeRequest.self, deleteRange),
            MethodPath.KV.txn: unary(
                Etcdserverpb_TxnRequest.self, limits: .txn(store.limits), txn),
            MethodPath.KV.compact: unary(Etcdserverpb_CompactionRequest.self, compact),
        ]
    }

    private func range(_ wire: Etcdserverpb_RangeRequest, _ call: ServiceCall) throws(EtcdError) {
        let keyspace = try call.keyspace()
        let request = try RangeRequest(wire)
        @Sendable func answer(
            _ reader: RecordReader
        ) throws(RecordReadFailure) -> ByteBuffer {
            let result = try reader.range(request, store.answerLimits)
            return KVResponseEncoder(
                header: header(revision: reader.completeRevision, keyspace: keyspace)
            ).range(result)
        }
        let isScan = request.range.end != .single
        var context = try store.authorize(reading: [request.range], call.context(keyspace))
        context.readsOneKey = !isScan
        context.isBrief = !isScan
        store.read(ReadMode(linearizable: !wire.serializable), context) { [context] result in
            var found = result
            if case .success(var reader) = result, reader.isBrief,
                reader.pendingTransactions.isEmpty
            {
                var response: ByteBuffer?
                let isServed = store.attemptInMemory {
                    response = try? answer(reader)
                    return response != nil
                }
                if isServed, let response { return call.succeed(encoded: response) }
                reader.needsReadThread = true
                found = .success(reader)
            }
            respond(from: found, context, isScan: isScan, call, answer) { $0.succeed(encoded: $1) }
        }
    }

    private func put(_ wire: Etcdserverpb_PutRequest, _ call: ServiceCall) throws(EtcdError) {
        let keyspace = try call.writableKeyspace()
        let request = try PutRequest(wire)
        try write(.put(request), to: keyspace, call) { outcome, result in
            guard case .put(let previous) = result else { return false }
            let encoder = KVResponseEncoder(
                header: header(revision: outcome.revision, keyspace: keyspace))
            call.succeed(encoded: encoder.put(previous: previous))
            return true
        }
    }

    private func deleteRange(
        _ wire: Etcdserverpb_DeleteRangeRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try call.writableKeyspace()
        let request = try DeleteRangeRequest(wire)
        try write(.deleteRange(request), to: keyspace, call) { outcome, result in
            guard case .deleteRange(let deleted, let previous) = result else { return false }
            call.succeed(
                Etcdserverpb_DeleteRangeResponse(
                    deleted: deleted, previous: previous,
                    header: header(revision: outcome.revision, keyspace: keyspace)))
            return true
        }
    }

    private func txn(_ wire: Etcdserverpb_TxnRequest, _ call: ServiceCall) throws(EtcdError) {
        let request = try TxnRequest(wire, operationsMax: store.limits.txnOperationsMax)
        guard Operation.txn(request).changesState else {
            let keyspace = try call.keyspace()
            guard store.takesReads else { throw .tooManyRequests }
            @Sendable func answer(
                _ reader: RecordReader
            ) throws(RecordReadFailure) -> Etcdserverpb_TxnResponse {
                let result = try reader.compare(request, store.answerLimits)
                return Etcdserverpb_TxnResponse(
                    result, header: header(revision: reader.completeRevision, keyspace: keyspace))
            }
            let context = try store.authorize(
                reading: KeyAccess(.txn(request)).reads, call.context(keyspace))
            return read(context, linearizable: !wire.isSerializable, isScan: true, call, answer)
        }
        let keyspace = try call.writableKeyspace()
        try write(.txn(request), to: keyspace, call) { outcome, result in
            guard case .txn(let txn) = result else { return false }
            call.succeed(
                Etcdserverpb_TxnResponse(
                    txn, header: header(revision: outcome.revision, keyspace: keyspace)))
            return true
        }
    }

    private func compact(
        _ wire: Etcdserverpb_CompactionRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let keyspace = try call.writableKeyspace()
        let revision = Revision(wire.revision)
        store.submit(.compact(through: revision), call.context(keyspace)) { result in
            guard let outcome = call.valueOrFail(result) else { return }
            if case .failure(let refusal) = outcome.result {
                return call.fail(EtcdError(refusal))
            }
            var response = Etcdserverpb_CompactionResponse()
            response.header = header(revision: outcome.revision, keyspace: keyspace)
            guard wire.physical else { return call.succeed(response) }
            let answer = response
            store.whenRemoved(through: revision, call.context(keyspace)) { result in
                switch result {
                case .success: call.succeed(answer)
                case .failure(let error): call.fail(error)
                }
            }
        }
    }

    /// - Parameter isScan: it may go through the whole keyspace (`Store.scan`).
    func read<Response: SwiftProtobuf.Message>(
        _ context: RequestContext, linearizable: Bool, isScan: Bool, _ call: ServiceCall,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Response
    ) {
        store.read(ReadMode(linearizable: linearizable), context) { result in
            respond(from: result, context, isScan: isScan, call, body) { $0.succeed($1) }
        }
    }

    private func respond<Response: Sendable>(
        from result: Result<RecordReader, NodeError>, _ context: RequestContext, isScan: Bool,
        _ call: ServiceCall,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Response,
        send: @escaping @Sendable (ServiceCall, Response) -> Void
    ) {
        guard let reader = call.valueOrFail(result) else { return }
        // A scan also waits for locks.
        if isScan || reader.isBrief || !reader.pendingTransactions.isEmpty {
            return store.scanForResponse(result, context, body) {
                if let response = call.valueOrFail($0) { send(call, response) }
            }
        }
        do throws(RecordReadFailure) {
            send(call, try body(reader))
        } catch {
            call.fail(store.failed(error, of: reader))
        }
    }

    /// - Parameter answer: false when the result is not of the operation's kind.
    private func write(
        _ operation: Operation, to keyspace: KeyspaceID, _ call: ServiceCall,
        _ answer: @escaping @Sendable (CommandOutcome, OperationResult) -> Bool
    ) throws(EtcdError) {
        if let refusal = operation.validate() { throw EtcdError(refusal) }
        guard operation.contentBytes <= store.limits.requestBytesMax else {
            throw .requestTooLarge
        }
        let ranges = operation.rangesRead
        if ranges.isEmpty { return propose(operation, to: keyspace, call, answer) }
        @Sendable func keysRead(_ reader: RecordReader) throws(RecordReadFailure) -> Int {
            var count = 0
            for range in ranges {
                count += try reader.range(RangeRequest(range: range, countOnly: true)).count
            }
            return count
        }
        store.scan(
            mode: .serializable, try store.authorize(reading: ranges, call.context(keyspace)),
            keysRead,
            completion: { result in
                switch result {
                case .success(let keys) where keys > keysReadByWritesMax:
                    call.fail(EtcdError.rangesTooLarge(limit: keysReadByWritesMax))
                case .success: propose(operation, to: keyspace, call, answer)
                case .failure(let error): call.fail(error)
                }
            })
    }

    private func propose(
        _ operation: Operation, to keyspace: KeyspaceID, _ call: ServiceCall,
        _ answer: @escaping @Sendable (CommandOutcome, OperationResult) -> Bool
    ) {
        let guarded = store.clusterLevel >= .six ? operation.guardingTerms() : operation
        store.submit(.operation(guarded), call.context(keyspace)) { result in
            // Not `valueOrFail`, which is not specialised across modules.
            let outcome: CommandOutcome
            switch result {
            case .success(let applied): outcome = applied
            case .failure(let error): return call.fail(error)
            }
            switch outcome.result {
            case .success(.operation(let result)):
                // The records become a message, its bytes, and a buffer.
                let (bytes, memory): (Int, MemoryBudget) = (result.answerBytes, store.limits.memory)
                let charge: MemoryCharge? =
                    bytes > unchargedBytesMax ? MemoryCharge(to: RequestAccount(in: memory)) : nil
                defer { charge?.release() }
                guard charge?.add(3 * bytes) == nil else {
                    return call.fail(RPCStatus(dropping: bytes, in: memory))
                }
                let answered = answer(outcome, result)
                precondition(answered, "the result is not of the operation's kind")
            case .success:
                preconditionFailure("an operation was answered as something else")
            case .failure(let refusal): call.fail(EtcdError(refusal))
            }
        }
    }
}

/// The response to a write is encoded without a charge up to this size.
private let unchargedBytesMax: Int = 256 << 10

extension OperationResult {
    fileprivate var answerBytes: Int {
        switch self {
        case .range(let range): range.records.reduce(0) { $0 + $1.answerBytes }
        case .put(let previous): previous?.answerBytes ?? 0
        case .deleteRange(_, let previous): previous.reduce(0) { $0 + $1.answerBytes }
        case .txn(let txn): txn.results.reduce(0) { $0 + $1.answerBytes }
        }
    }
}
