import Consensus
import FHIRDatabase
import FHIRServer
import NIOCore
import Primitives
import RecordModel
import RecordStore
import ResourceLimits
import StoreAPI
import Telemetry
import WireProtocol

/// The FHIR layer's records, served by a `Store`.
package struct StoreRecordService: RecordService {
    private let store: any Store

    private let publicStore: any Store
    private let keyspace: KeyspaceID
    private let isServed: @Sendable () -> Bool

    private static let moved = RecordServiceError.unavailable(
        reason: "this member's replica of the base has been moved or deleted")

    /// - Parameters:
    ///   - publicStore: for the reads of `metadata`, which needs no credentials.
    ///   - isServed: false once the replica is gone, so that a long request cannot continue in a new keyspace of that name.
    package init(
        store: any Store, publicStore: (any Store)? = nil, keyspace: KeyspaceID = .fhir,
        isServed: @escaping @Sendable () -> Bool = { true }
    ) {
        self.keyspace = keyspace
        self.isServed = isServed
        self.store = store
        self.publicStore = publicStore ?? store
    }

    private func origin(of caller: FHIRCaller?, on loop: (any EventLoop)? = nil)
        -> HTTPRequestOrigin
    {
        let context: FHIRContext? = FHIRContext.current
        return HTTPRequestOrigin(
            peer: caller?.peer, requestID: caller?.requestID, ticket: caller?.ticket,
            trace: context?.values.trace, loop: loop, actor: caller?.admission?.actor,
            earlierWork: context?.values.account?.work ?? 0)
    }

    package var status: RecordServiceStatus {
        let group = store.status(of: keyspace)
        return RecordServiceStatus(
            ledTerm: group?.ledTerm, appliedIndex: group?.appliedIndex ?? .zero,
            clusterLevel: store.clusterLevel)
    }

    package func wait(
        whileStatusIs seen: RecordServiceStatus, until deadline: ContinuousClock.Instant?
    ) async {
        while !Task.isCancelled, deadline.map({ .now < $0 }) ?? true {
            let signal: ChangeSignal = store.progress(of: keyspace)
            let count: UInt64 = signal.count
            guard status == seen else { return }
            await signal.wait(after: count, until: deadline)
        }
    }

    package func mayNotify() async -> Bool {
        let context = RequestContext(origin(of: FHIRCaller.current), keyspace: keyspace)
        // Of the two sides of a mirror, only the one that serves delivers.
        let phase = await store.value(.serializable, context) { $0.transfer.phase }
        guard case .success(.serving) = phase else { return false }
        return await store.isReleased(keyspace, context)
    }

    package func execute(_ txn: TxnRequest) async throws(RecordServiceError) -> AppliedTxn {
        guard let applied = try await submit(Command.Body.operation(.txn(txn))) else {
            preconditionFailure("a transaction has another command's result")
        }
        return applied
    }

    package func submit(_ command: DerivedCommand) async throws(RecordServiceError) -> AppliedTxn? {
        try await submit(Command.Body.derived(command))
    }

    package func retain(_ command: RetentionCommand) async throws(RecordServiceError) {
        _ = try await apply(.retention(command))
    }

    package func expunge(_ key: Bytes) async throws(RecordServiceError) -> Int {
        guard case .expunged(let versions) = try await apply(.expunge(key: key)).result else {
            preconditionFailure("an expunge has another command's result")
        }
        return versions
    }

    private func submit(_ body: Command.Body) async throws(RecordServiceError) -> AppliedTxn? {
        let (outcome, result) = try await apply(body)
        guard case .operation(.txn(let txn)) = result else { return nil }
        return AppliedTxn(revision: outcome.revision, timestamp: outcome.timestamp, result: txn)
    }

    private func apply(_ body: Command.Body) async throws(RecordServiceError) -> (
        outcome: CommandOutcome, result: CommandResult
    ) {
        guard isServed() else { throw Self.moved }
        guard store.takesWrites else { throw RecordServiceError(.overloaded) }
        let caller = FHIRCaller.current
        var context = RequestContext(origin(of: caller), keyspace: keyspace)
        // A partition's store has no access control, which would name the author.
        context.actor = caller?.admission?.actor
        let outcome = try await store.submit(body, context)
            .mapError { RecordServiceError($0) }.get()
        return (outcome, try outcome.result.mapError(RecordServiceError.refused).get())
    }

    package func record(_ key: Bytes, at revision: Revision?) async throws(RecordServiceError)
        -> Record?
    {
        try await read { reader throws(RecordReadFailure) in
            try reader.record(key, at: revision)
        }
    }

    package func version(
        of key: Bytes, modRevision: Revision
    ) async throws(RecordServiceError) -> RecordVersion? {
        try await read { reader throws(RecordReadFailure) in
            try reader.version(of: key, at: modRevision)
        }
    }

    package func history(
        of key: Bytes, limit: Int, before: Revision?
    ) async throws(RecordServiceError) -> [RecordVersion] {
        try await read { reader throws(RecordReadFailure) in
            try reader.history(of: key, limit: limit, before: before)
        }
    }

    package func range(_ request: RangeRequest) async throws(RecordServiceError) -> RangeResult {
        try await read { reader throws(RecordReadFailure) in try reader.range(request) }
    }

    private func read<Value: ReadResult>(
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value
    ) async throws(RecordServiceError) -> Value {
        try await read(linearizable: true) { reader throws(RecordReadFailure) in
            let value = try body(reader)
            return (value, value.valueBytes)
        }
    }

    /// Reading is faster than parsing, so results can queue up for their tasks. They count towards the
    /// memory budget from the reading thread until the task takes them.
    package func read<Value: Sendable>(
        linearizable: Bool,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> (Value, bytes: Int)
    ) async throws(RecordServiceError) -> Value {
        let (source, origin, reservation) = try prepareRead(on: nil)
        return try finish(
            await source.scan(keyspace, mode: ReadMode(linearizable: linearizable), for: origin) {
                reader throws(RecordReadFailure) -> Value? in
                let (value, bytes) = try body(reader)
                return reservation.resize(to: bytes) ? .some(value) : .none
            }, reservation)
    }

    package func readBriefly(
        linearizable: Bool, on loop: any EventLoop, _ body: @escaping BriefRead
    ) async throws(RecordServiceError) -> (any Error)? {
        let (source, origin, reservation) = try prepareRead(on: loop)
        var context = RequestContext(origin, keyspace: keyspace)
        context.isBrief = true
        let result: Result<(any Error)??, NodeError> = await withUnsafeContinuation { waiting in
            source.scan(mode: ReadMode(linearizable: linearizable), context) {
                reader throws(RecordReadFailure) -> (any Error)?? in
                let (failure, bytes) = try body(reader)
                return reservation.resize(to: bytes) ? .some(failure) : .none
            } completion: {
                waiting.resume(returning: $0)
            }
        }
        return try finish(result, reservation)
    }

    private func prepareRead(on loop: (any EventLoop)?) throws(RecordServiceError) -> (
        any Store, HTTPRequestOrigin, MemoryReservation
    ) {
        guard isServed() else { throw Self.moved }
        guard store.takesReads else { throw RecordServiceError(.overloaded) }
        let caller = FHIRCaller.current
        let isPublic = caller.map { $0.admission == nil } ?? false
        return (
            isPublic ? publicStore : store, origin(of: caller, on: loop),
            MemoryReservation(.processing, in: store.limits.memory)
        )
    }

    private func finish<Value>(
        _ result: Result<Value?, NodeError>, _ reservation: MemoryReservation
    )
        throws(RecordServiceError) -> Value
    {
        reservation.forceResize(to: 0)
        switch result {
        case .success(.some(let value)): return value
        case .success(.none): throw .unavailable(reason: reservation.budget.exhaustedMessage)
        case .failure(.readTimedOut)
        where store.status(of: keyspace).map({ $0.appliedIndex < $0.commitIndex }) == true:
            throw .unavailable(reason: "this member is behind in applying writes")
        case .failure(let error): throw RecordServiceError(error)
        }
    }
}

extension RecordServiceError {
    fileprivate init(_ error: NodeError) {
        switch error {
        case .noLeader: self = .unavailable(reason: "no leader is known")
        case .overloaded: self = .unavailable(reason: Self.overloadReason)
        case .stopping: self = .unavailable(reason: "this node is stopping")
        case .readTimedOut: self = .unavailable(reason: "the read timed out waiting for a quorum")
        case .storage: self = .unavailable(reason: "this node's storage failed")
        case .untrusted:
            self = .unavailable(
                reason:
                    "this node's copy of the records is incomplete or damaged; use another member")
        case .outcomeUnknown:
            self = .outcomeUnknown(reason: "the write timed out, and may still commit")
        case .zonesMissing(let needed):
            self = .outcomeUnknown(
                reason: "a write must reach \(needed) zones, but fewer are "
                    + "responding; it may still commit")
        case .tooLarge(let bytes, let limit): self = .tooLarge(bytes: bytes, limit: limit)
        case .refused(let refusal): self = .refused(refusal)
        case .denied: self = .unavailable(reason: EtcdError(error).message)
        }
    }
}
