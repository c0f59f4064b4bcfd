import EarlierTerms
import FHIRDatabase
import FHIRServer
import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Synchronization

/// The record store of keyspace `fhir` in memory, one command after another, without Raft.
///
/// Fault model: an error queued with `fail` ends one call before it does anything; `interfere`
/// runs before one `execute`, as another client's write that came in between. Time is a counter:
/// each command is a second after the one before, from 2024-03-01T00:00:00Z.
final class TestRecordService: RecordService {
    static let firstSecond: UInt64 = 1_709_251_200

    private struct State {
        var index = LogIndex.zero
        var executed = 0
        var readRounds = 0
        var reads = 0
        var failures: [RecordServiceError] = []
        var interference: [@Sendable (TestRecordService) -> Void] = []
        var lastTxn: TxnRequest?
        /// The operations that each command applied, for `expunge`.
        var journal: [[Operation]] = []
        var entries: [LogEntry] = []
        var ticketless = 0
        /// Set by a transaction across partitions too, whose writes the journal lacks.
        var expungesInPlace = false
        var level = ClusterLevel.latest
    }

    private let current: Mutex<RecordStore>
    private var store: RecordStore { current.withLock { $0 } }
    private let state = Mutex(State())

    /// Gives each command its second, for stores that share a clock.
    private let tick: (@Sendable () -> UInt64)?
    /// The same for all the stores that a task makes, in any base.
    @TaskLocal static var commonTick: (@Sendable () -> UInt64)?
    private let commonTick = TestRecordService.commonTick

    /// The stores that a task makes put a space after each resource's text, so no code can use it without parsing it.
    /// They also run each read twice, as a member does when the read leaves its event loop.
    @TaskLocal static var avoidsFastPaths = false
    private let avoidsFastPaths: Bool = TestRecordService.avoidsFastPaths

    private let beforeWrite: @Sendable (Command.Body) async -> Void
    /// Each runs once: before the next `read`, and when a call next waits for a lock.
    let beforeRead = Mutex<(@Sendable () async -> Void)?>(nil)
    /// Without one, linearizable reads fail.
    let hasMajority = Atomic(true)
    /// Reads see this earlier state.
    let lagging = Mutex<RecordReader?>(nil)
    let whenLocked = Mutex<(@Sendable () async -> Void)?>(nil)

    init(
        tick: (@Sendable () -> UInt64)? = nil,
        beforeWrite: @escaping @Sendable (Command.Body) async -> Void = { _ in }
    ) throws {
        (self.tick, self.beforeWrite) = (tick, beforeWrite)
        current = Mutex(try Self.emptyStore())
    }

    private static func emptyStore() throws -> RecordStore {
        try RecordStore(
            engine: MemoryEngine(), group: .fhirKeyspace, keyspace: .fhir, retiredTerms: .fhir)
    }

    /// Calls so far that were made without a gatekeeper's ticket.
    var callsWithoutTicket: Int { state.withLock { $0.ticketless } }

    /// Makes `expunge` use the store's own command, which keeps the other versions' authors.
    func expungeInPlace() { state.withLock { $0.expungesInPlace = true } }

    /// Replays the transactions into a new store, with another key in place of this one. Revisions stay the same, and
    /// the change log has no trace of the erasure. The search index is dropped. Not safe beside other calls.
    func expunge(_ key: Bytes) async throws(RecordServiceError) -> Int {
        let count = try await history(of: key, limit: .max, before: nil).count
        if state.withLock(\.expungesInPlace) {
            try apply(.expunge(key: key), nil)
            return count
        }
        guard let empty = try? Self.emptyStore() else { throw .unavailable(reason: "no store") }
        current.withLock { $0 = empty }
        let journal = state.withLock { state in
            defer { (state.journal, state.entries, state.index) = ([], [], .zero) }
            return state.journal
        }
        let other = Bytes("$erased/\(journal.count)".utf8)
        for operations in journal + [[]] {
            let renamed = operations.map { operation -> Operation in
                switch operation {
                case .put(let put) where put.key == key: .put(PutRequest(key: other, value: []))
                case .deleteRange(let deletion) where deletion.range == .key(key):
                    .deleteRange(DeleteRangeRequest(range: .key(other)))
                default: operation
                }
            }
            try apply(TxnRequest(success: renamed))
        }
        return count
    }

    /// Drops the commands after an index. As in a restore, their revisions and times are not used again.
    func rewind(to index: LogIndex, keeping kept: [Record]) throws {
        let (end, empty) = (store.appliedIndex, try Self.emptyStore())
        let entries = state.withLock { state in
            state.entries.removeAll { $0.index > index }
            (state.journal, state.index) = (Array(state.journal.prefix(state.entries.count)), index)
            return state.entries
        }
        _ = try empty.apply(entries)
        current.withLock { $0 = empty }
        for record in kept {
            try apply(TxnRequest(success: [.put(PutRequest(key: record.key, value: record.value))]))
        }
        while store.appliedIndex < end {
            try apply(
                TxnRequest(success: [.put(PutRequest(key: Bytes("$fence/skipped".utf8), value: []))]
                ))
        }
    }

    /// Reads that would have needed a round to the leader.
    var readRounds: Int { state.withLock { $0.readRounds } }
    /// Reads of any kind: runs of views, and lookups.
    var reads: Int { state.withLock { $0.reads } }
    /// Commands applied.
    var executed: Int { state.withLock { $0.executed } }
    var lastTxn: TxnRequest? { state.withLock { $0.lastTxn } }

    func fail(_ error: RecordServiceError) { state.withLock { $0.failures.append(error) } }
    func interfere(_ action: @escaping @Sendable (TestRecordService) -> Void) {
        state.withLock { $0.interference.append(action) }
    }

    private func checkFailure() throws(RecordServiceError) {
        if FHIRCaller.current?.ticket == nil { state.withLock { $0.ticketless += 1 } }
        let failure = state.withLock { $0.failures.isEmpty ? nil : $0.failures.removeFirst() }
        if let failure { throw failure }
    }

    func execute(_ txn: TxnRequest) async throws(RecordServiceError) -> AppliedTxn {
        try checkFailure()
        let interference = state.withLock {
            $0.interference.isEmpty ? nil : $0.interference.removeFirst()
        }
        interference?(self)
        await beforeWrite(.operation(.txn(txn)))
        return try await waitingForLocks { () throws(RecordServiceError) in try apply(txn) }
    }

    /// As a member does, until its deadline.
    private func waitingForLocks<Value>(_ attempt: () throws(RecordServiceError) -> Value)
        async throws(RecordServiceError) -> Value
    {
        for _ in 0..<2_000 {
            do { return try attempt() } catch {
                guard case .refused(.locked) = error else { throw error }
            }
            await whenLocked.withLock { $0.take() }?()
            try? await Task.sleep(for: .milliseconds(5))
        }
        return try attempt()
    }

    var transactionStatus: TransactionStatus { store.transactionStatus }

    func respond(to request: TransactionRequest) async -> TransactionResponse {
        do throws(RecordServiceError) {
            switch request {
            case .read(let asked):
                return try read { reader throws(RecordReadFailure) in try reader.respond(to: asked)
                }
            case .turn, .leave: return .unserved
            case .apply(let command), .queue(let command, _):
                await beforeWrite(.transaction(command))
                if command.part != nil { state.withLock { $0.expungesInPlace = true } }
                let result = try outcome(of: .transaction(command), nil).result.mapError(
                    RecordServiceError.refused
                ).get()
                return if case .transaction(let response) = result { response } else { .unknown }
            }
        } catch {
            return if case .refused(let refusal) = error { .refused(refusal) } else { .unserved }
        }
    }

    /// Applies without faults.
    @discardableResult
    func apply(_ txn: TxnRequest) throws(RecordServiceError) -> AppliedTxn {
        guard let applied = try apply(.operation(.txn(txn)), txn) else {
            throw .unavailable(reason: "another result than a transaction's")
        }
        return applied
    }

    func retain(_ command: RetentionCommand) async throws(RecordServiceError) {
        try apply(.retention(command), nil)
    }

    func reader() throws -> RecordReader { try store.makeReader() }

    var status: RecordServiceStatus {
        RecordServiceStatus(
            ledTerm: Term(1), appliedIndex: store.appliedIndex,
            clusterLevel: state.withLock(\.level))
    }

    func setClusterLevel(_ level: ClusterLevel) { state.withLock { $0.level = level } }

    func submit(_ command: DerivedCommand) async throws(RecordServiceError) -> AppliedTxn? {
        guard case .txn(let txn, _, _, _) = command else {
            return try apply(.derived(command), nil)
        }
        try checkFailure()
        state.withLock { $0.interference.isEmpty ? nil : $0.interference.removeFirst() }?(self)
        await beforeWrite(.operation(.txn(txn)))
        return try await waitingForLocks { () throws(RecordServiceError) in
            try apply(.derived(command), txn)
        }
    }

    func read<Value: Sendable>(
        linearizable: Bool,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> (Value, bytes: Int)
    ) async throws(RecordServiceError) -> Value {
        await beforeRead.withLock { $0.take() }?()
        state.withLock { $0.reads += 1 }
        return try await waitingForLocks { () throws(RecordServiceError) in
            try read(isRound: linearizable) { plain throws(RecordReadFailure) in
                var reader = plain
                reader.meetsPreparedWrites = linearizable && tick != nil
                if avoidsFastPaths { _ = try? body(reader) }
                return try body(reader).0
            }
        }
    }

    private func outcome(of body: Command.Body, _ txn: TxnRequest?) throws(RecordServiceError)
        -> CommandOutcome
    {
        let outcome: CommandOutcome? = state.withLock { state in
            state.index = state.index.next
            state.executed += 1
            state.lastTxn = txn
            let id = ProposalID(
                node: NodeID(1), incarnation: 1, sequence: state.index.rawValue)
            let command = Command(
                id: id, body: avoidsFastPaths ? body.withSpacedResources : body,
                actor: FHIRCaller.current?.admission?.actor)
            let entry = LogEntry(
                term: Term(1), index: state.index,
                timestamp: HybridTimestamp(
                    microseconds: (Self.firstSecond
                        + ((commonTick ?? tick)?() ?? state.index.rawValue)) * 1_000_000
                ),
                semantics: ClusterLevel.latest.semantics, payload: .command(command.encode()))
            guard let applied = try? store.apply([entry]) else { return nil }
            var operations: [Operation] = []
            if case .success(.operation(.txn(let result)))? = applied.first?.outcome?.result {
                operations = (result.succeeded ? txn?.success : txn?.failure) ?? []
            }
            state.journal.append(operations)
            state.entries.append(entry)
            return applied.first?.outcome
        }
        guard let outcome else { throw .unavailable(reason: "the store failed") }
        return outcome
    }

    @discardableResult
    func apply(_ body: Command.Body, _ txn: TxnRequest?) throws(RecordServiceError) -> AppliedTxn? {
        let outcome = try outcome(of: body, txn)
        switch outcome.result {
        case .success(.operation(.txn(let result))):
            return AppliedTxn(
                revision: outcome.revision, timestamp: outcome.timestamp, result: result)
        case .success: return nil
        case .failure(let refusal): throw .refused(refusal)
        }
    }

    private func read<Value>(
        isRound: Bool = true, _ body: (RecordReader) throws(RecordReadFailure) -> Value
    ) throws(RecordServiceError) -> Value {
        if isRound { state.withLock { $0.readRounds += 1 } }
        try checkFailure()
        if isRound, !hasMajority.load(ordering: .relaxed) {
            throw .unavailable(reason: "no majority")
        }
        guard let reader = lagging.withLock({ $0 }) ?? (try? store.makeReader()) else {
            throw .unavailable(reason: "the store failed")
        }
        do {
            return try body(reader)
        } catch {
            switch error {
            case .refused(let refusal): throw .refused(refusal)
            case .store(let failure): throw .unavailable(reason: "\(failure)")
            }
        }
    }

    func record(_ key: Bytes, at revision: Revision?) async throws(RecordServiceError) -> Record? {
        try read { reader throws(RecordReadFailure) in try reader.record(key, at: revision) }
    }

    func version(
        of key: Bytes, modRevision: Revision
    ) async throws(RecordServiceError) -> RecordVersion? {
        try read { reader throws(RecordReadFailure) in
            try reader.version(of: key, at: modRevision)
        }
    }

    func history(
        of key: Bytes, limit: Int, before: Revision?
    ) async throws(RecordServiceError) -> [RecordVersion] {
        try read { reader throws(RecordReadFailure) in
            try reader.history(of: key, limit: limit, before: before)
        }
    }

    func range(_ request: RangeRequest) async throws(RecordServiceError) -> RangeResult {
        try read { reader throws(RecordReadFailure) in try reader.range(request) }
    }
}

extension Command.Body {
    fileprivate var withSpacedResources: Command.Body {
        func spaced(_ operation: Operation) -> Operation {
            guard case .put(var put) = operation, put.key.first != UInt8(ascii: "$") else {
                return operation
            }
            put.value.append(UInt8(ascii: " "))
            put.checksum = RecordChecksum.of(
                key: put.key, value: put.value, contentType: [], terms: put.terms)
            return .put(put)
        }
        guard case .derived(.txn(var txn, let generation, let terms, let guards)) = self else {
            return self
        }
        txn.success = txn.success.map(spaced)
        return .derived(.txn(txn, generation: generation, terms: terms, guards: guards))
    }
}
