import Coordination
import FHIRDatabase
import Primitives
import RecordModel
import RecordStore
import Transactions

/// Serves a FHIR base, or one partition, from a shard in memory. No call is lost.
struct ShardService: RecordService {
    /// A lock that outlasts these attempts has been left behind.
    private static let lockAttemptsMax: Int = 10_000

    let shard: Shard

    var status: RecordServiceStatus {
        RecordServiceStatus(
            ledTerm: Term(1), appliedIndex: shard.store.appliedIndex, clusterLevel: .latest)
    }

    fileprivate func apply(_ body: Command.Body) throws -> (CommandOutcome, CommandResult) {
        guard let outcome = try shard.outcome(of: body, by: FHIRCaller.current?.admission?.actor)
        else { throw ModelFailure(description: "a command has no outcome") }
        return (outcome, try outcome.result.mapError(RecordServiceError.refused).get())
    }

    private func waitingForLocks<Value>(_ attempt: () throws -> Value)
        async throws(RecordServiceError) -> Value
    {
        for _ in 0..<Self.lockAttemptsMax {
            do {
                return try attempt()
            } catch RecordServiceError.refused(.locked), RecordReadFailure.refused(.locked) {
                try? await Task.sleep(for: .microseconds(200))
            } catch RecordServiceError.refused(let refusal), RecordReadFailure.refused(let refusal)
            {
                throw .refused(refusal)
            } catch {
                throw .unavailable(reason: "\(error)")
            }
        }
        throw .unavailable(reason: "a lock was never released")
    }

    private func write(_ body: Command.Body) async throws(RecordServiceError) -> AppliedTxn? {
        let (outcome, result) = try await waitingForLocks { try apply(body) }
        guard case .operation(.txn(let txn)) = result else { return nil }
        return AppliedTxn(revision: outcome.revision, timestamp: outcome.timestamp, result: txn)
    }

    func execute(_ txn: TxnRequest) async throws(RecordServiceError) -> AppliedTxn {
        guard let applied = try await write(.operation(.txn(txn))) else {
            throw .unavailable(reason: "a transaction has another command's result")
        }
        return applied
    }

    func submit(_ command: DerivedCommand) async throws(RecordServiceError) -> AppliedTxn? {
        try await write(.derived(command))
    }

    func retain(_ command: RetentionCommand) async throws(RecordServiceError) {
        _ = try await write(.retention(command))
    }

    func expunge(_ key: Bytes) async throws(RecordServiceError) -> Int {
        let count: Int = try await history(of: key, limit: .max, before: nil).count
        _ = try await write(.expunge(key: key))
        return count
    }

    func read<Value: Sendable>(
        linearizable: Bool,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> (Value, bytes: Int)
    ) async throws(RecordServiceError) -> Value {
        try await reading { plain in
            var reader: RecordReader = plain
            reader.meetsPreparedWrites = linearizable
            return try body(reader).0
        }
    }

    private func reading<Value>(_ body: (RecordReader) throws -> Value)
        async throws(RecordServiceError) -> Value
    {
        try await waitingForLocks { try body(try shard.store.makeReader()) }
    }

    func record(_ key: Bytes, at revision: Revision?) async throws(RecordServiceError) -> Record? {
        try await reading { try $0.record(key, at: revision) }
    }

    func version(of key: Bytes, modRevision: Revision) async throws(RecordServiceError)
        -> RecordVersion?
    {
        try await reading { try $0.version(of: key, at: modRevision) }
    }

    func history(of key: Bytes, limit: Int, before: Revision?) async throws(RecordServiceError)
        -> [RecordVersion]
    {
        try await reading { try $0.history(of: key, limit: limit, before: before) }
    }

    func range(_ request: RangeRequest) async throws(RecordServiceError) -> RangeResult {
        try await reading { try $0.range(request) }
    }
}

/// Carries the two-phase commits of a partitioned base.
struct PartitionTransport: GroupTransport {
    let partitions: [ShardService]

    func send(_ call: GroupCall) -> TransactionResponse {
        let service: ShardService = partitions[Int(call.group) - 1]
        do {
            switch call.request {
            case .read(let read): return try service.shard.store.makeReader().respond(to: read)
            case .turn, .leave: return .unserved
            case .apply(let command), .queue(let command, _):
                guard case .transaction(let response) = try service.apply(.transaction(command)).1
                else { return .unknown }
                return response
            }
        } catch RecordServiceError.refused(let refusal), RecordReadFailure.refused(let refusal) {
            return .refused(refusal)
        } catch {
            return .unserved
        }
    }
}
