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
    private let sharesRounds: Bool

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
        sharesRounds = keyspace.isFHIR && !keyspace.isShard
        self.store = store
        self.publicStore = publicStore ?? store
    }

    /// - Parameter reads: the part of the request that a read belongs to.
    private func origin(
        in context: FHIRContext?, on loop: (any EventLoop)? = nil, among reads: RequestReads? = nil,
        isStoppable: Bool = true
    ) -> HTTPRequestOrigin {
        let caller: FHIRCaller? = context?.values.caller
        var isAbandoned: (@Sendable () -> Bool)?
        if let reads, isStoppable { isAbandoned = { reads.isAbandoned } }
        return HTTPRequestOrigin(
            peer: caller?.peer, requestID: caller?.requestID, ticket: caller?.ticket,
            trace: context?.values.trace, loop: loop, actor: caller?.admission?.actor,
            earlierWork: context?.values.account?.work ?? 0, sharedRounds: rounds(of: reads),
            isAbandoned: isAbandoned)
    }

    /// nil for keyspace `system`, whose reads renew leases that other requests rely on.
    private func rounds(of reads: RequestReads?) -> SharedRounds? {
        guard let reads, sharesRounds else { return nil }
        let known: any AnyObject & Sendable = reads.rounds { SharedRounds() }
        return known as? SharedRounds
    }

    package func beginRound() {
        guard let shared = rounds(of: FHIRContext.current?.openReads), isServed(), store.takesReads
        else { return }
        store.beginRound(of: keyspace, among: shared)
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
        FHIRContext.current?.values.reads?.end()
        while !Task.isCancelled, deadline.map({ .now < $0 }) ?? true {
            let signal: ChangeSignal = store.progress(of: keyspace)
            let count: UInt64 = signal.count
            guard status == seen else { return }
            await signal.wait(after: count, until: deadline)
        }
    }

    package func mayNotify() async -> Bool {
        let context = RequestContext(origin(in: FHIRContext.current), keyspace: keyspace)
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
        let request: FHIRContext? = FHIRContext.current
        // A later read may have to see what was acknowledged before this write.
        request?.values.reads?.end()
        var context = RequestContext(origin(in: request), keyspace: keyspace)
        // A partition's store has no access control, which would name the author.
        context.actor = request?.values.caller?.admission?.actor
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

    /// A result is charged to the request from the reading thread on, and to background work until its task takes it.
    /// One that does not fit is dropped, and read again once there is room.
    package func read<Value: Sendable>(
        linearizable: Bool,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> (Value, bytes: Int)
    ) async throws(RecordServiceError) -> Value {
        let memory = ReadMemory(store.limits.memory)
        while true {
            let (source, origin) = try prepareRead(on: nil, isStoppable: true)
            let result: Result<Value?, NodeError> = await source.scan(
                keyspace, mode: ReadMode(linearizable: linearizable), for: origin
            ) { reader throws(RecordReadFailure) -> Value? in
                let (value, bytes) = try body(reader)
                return memory.fits(bytes) ? .some(value) : .none
            }
            if let value = try finish(result, memory) { return value }
            try await memory.awaitRoom()
        }
    }

    package func readBriefly(
        linearizable: Bool, on loop: (any EventLoop)?, isStoppable: Bool,
        discard: @Sendable () -> Void, _ body: @escaping BriefRead
    ) async throws(RecordServiceError) -> (any Error)? {
        let memory = ReadMemory(store.limits.memory)
        let mode = ReadMode(linearizable: linearizable)
        while true {
            let (source, origin) = try prepareRead(on: loop, isStoppable: isStoppable)
            let result: Result<BriefOutcome?, NodeError> = await withTaskCancellationHandler {
                await withUnsafeContinuation { (waiting: BriefContinuation) in
                    start(body, mode, in: source, for: origin, memory, waiting)
                }
            } onCancel: {
                if isStoppable { origin.cancel() }
            }
            if let outcome = try finish(result, memory) { return outcome.failure }
            discard()
            try await memory.awaitRoom()
        }
    }

    private func start(
        _ body: @escaping BriefRead, _ mode: ReadMode, in source: any Store,
        for origin: HTTPRequestOrigin, _ memory: ReadMemory, _ waiting: BriefContinuation
    ) {
        var made = RequestContext(origin, keyspace: keyspace)
        made.isBrief = origin.loop != nil
        made.mayCompleteAtOnce = true
        let context: RequestContext = made
        source.read(mode, context) { given in
            var found: Result<RecordReader, NodeError> = given
            if case .success(var reader) = given, reader.isBrief, reader.pendingTransactions.isEmpty
            {
                var outcome: BriefOutcome?
                let hasOutcome: Bool = source.attemptInMemory {
                    // A read thread meets any real failure again, and reports it.
                    do throws(RecordReadFailure) {
                        outcome = try memory.outcome(of: body, reader)
                    } catch {
                        return false
                    }
                    return true
                }
                if hasOutcome { return waiting.resume(returning: .success(outcome)) }
                reader.needsReadThread = true
                found = .success(reader)
            }
            source.scan(found, context) { reader throws(RecordReadFailure) -> BriefOutcome? in
                try memory.outcome(of: body, reader)
            } completion: { (result: Result<BriefOutcome?, NodeError>) in
                waiting.resume(returning: result)
            }
        }
    }

    private func prepareRead(on loop: (any EventLoop)?, isStoppable: Bool)
        throws(RecordServiceError) -> (any Store, HTTPRequestOrigin)
    {
        guard isServed() else { throw Self.moved }
        guard store.takesReads else { throw RecordServiceError(.overloaded) }
        let context: FHIRContext? = FHIRContext.current
        let caller: FHIRCaller? = context?.values.caller
        let isPublic: Bool = caller.map { $0.admission == nil } ?? false
        return (
            isPublic ? publicStore : store,
            origin(in: context, on: loop, among: context?.openReads, isStoppable: isStoppable)
        )
    }

    /// - Returns: nil if the result did not fit.
    private func finish<Value>(_ result: Result<Value?, NodeError>, _ memory: ReadMemory)
        throws(RecordServiceError) -> Value?
    {
        switch result {
        case .success(let value):
            if value != nil { memory.keep() }
            return value
        case .failure(.readTimedOut)
        where store.status(of: keyspace).map({ $0.appliedIndex < $0.commitIndex }) == true:
            throw .unavailable(reason: "this member is behind in applying writes")
        case .failure(let error): throw RecordServiceError(error)
        }
    }
}

/// The result of a `BriefRead` that fits into the memory budget.
private struct BriefOutcome: Sendable {
    let failure: (any Error)?
}

private typealias BriefContinuation = UnsafeContinuation<Result<BriefOutcome?, NodeError>, Never>

/// The memory of one read's result. The reading thread and the task never use it at the same time.
private final class ReadMemory: @unchecked Sendable {
    private let budget: MemoryBudget
    private let request: MemoryCharge? = MemoryCharge.current
    /// nil as long as the result takes nothing.
    private var charge: MemoryCharge?
    private var bytes: Int = 0
    private var hasWaited: Bool = false

    init(_ budget: MemoryBudget) { self.budget = budget }

    func fits(_ bytes: Int) -> Bool {
        guard bytes > 0 else { return true }
        let own = charge ?? MemoryCharge(to: request?.account ?? RequestAccount(in: budget))
        (charge, self.bytes) = (own, bytes)
        return own.resize(forRead: bytes) == nil
    }

    /// - Returns: nil if the result does not fit.
    func outcome(of body: BriefRead, _ reader: RecordReader) throws(RecordReadFailure)
        -> BriefOutcome?
    {
        let (failure, size) = try body(reader)
        return fits(size) ? BriefOutcome(failure: failure) : nil
    }

    /// The task has taken the result.
    func keep() {
        if let request { charge?.move(to: request) } else { charge?.release() }
    }

    func awaitRoom() async throws(RecordServiceError) {
        guard let charge, !hasWaited else { throw RecordServiceError(.overload, in: budget) }
        hasWaited = true
        try await charge.retrying { charge.resize(forRead: bytes) }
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
