import Primitives
import RecordModel
import StorageEngine

/// Applies entries to one shard: reads the engine's view with what is pending over it, and writes
/// only to what is pending. Lives for one `apply` call, on the apply thread.
///
/// Invariants, after each entry:
/// 1. `state.appliedIndex` is the entry's index.
/// 2. The revision has risen by one if anything changed through an operation or an expunge. Only a restore, a
///    transfer or the first write after a start revision moves it otherwise.
/// 3. A refused command has left nothing pending, and nothing in the state but index, term, stamp
///    and digest of the entry.
final class ShardWriter {
    let layout: KeyLayout
    let tables: TableView
    private let counter: KeyCounter
    let pending: PendingWrites
    var state: AppliedState
    private let startRevision: Revision
    /// What watchers are to be told; nil when nobody watches.
    var changes: ShardChanges?
    /// What is left of `RecordStore.eventBytesMax`. It is negative once an event has been left out.
    var eventRoom: Int = RecordStore.eventBytesMax
    /// What the entry in hand has done to leases so far.
    var leaseChanges: [LeaseChange] = []
    /// What the current entry has changed about retention, holds and restores.
    var auditEvents: [AuditEvent] = []
    /// Changes that the operation in hand has made so far.
    private var changeCount: UInt32 = 0
    /// What its changes may still take, of `limits.changeBytesMax`.
    private var changeRoom: Int
    private var answerRoom: AnswerRoom
    private let wholeAnswerRoom: AnswerRoom
    /// Of the answers to all commands so far.
    private(set) var answerBytes = 0

    /// The derived terms that the command in hand supplies, by key.
    var suppliedTerms = SuppliedTerms()
    var suppliedGeneration: UInt64 = 0
    /// The derived index's state, once it has been read. It lasts through the commands that only write records.
    var knownIndexState: DerivedIndexState??
    var writeMode = WriteMode.direct
    var rehearsed: [PreparedWrite] = []
    let preparedCache: PreparedCache

    /// The author of the versions that the current command writes.
    var actor: String?
    /// The keys that the batch has expunged, each with the revision of its last marker.
    var expunged: [Bytes: Revision] = [:]
    /// The batch erases versions that must also leave the member's files.
    var needsPurge = false

    let limits: CommandLimits

    init(
        layout: KeyLayout, view: any ReadView, counter: KeyCounter, state: AppliedState,
        startRevision: Revision = .initial, limits: CommandLimits, preparedCache: PreparedCache,
        capturing: Bool = false, isLarge: @escaping @Sendable () -> Void = {}
    ) {
        self.layout = layout
        self.counter = counter
        self.state = state
        self.startRevision = startRevision
        self.limits = limits
        self.preparedCache = preparedCache
        changeRoom = limits.changeBytesMax
        wholeAnswerRoom = AnswerRoom(limits.answers) { bytes in
            if bytes > RecordStore.largeBatchBytes { isLarge() }
            return true
        }
        answerRoom = wholeAnswerRoom
        if capturing { changes = ShardChanges(from: state) }
        pending = PendingWrites(isLarge: isLarge)
        tables = TableView(view: view, pending: pending)
    }

    /// Everything that the entries changed, the `applied` row included.
    func makeBatch() -> WriteBatch {
        var batch = WriteBatch()
        pending.write(into: &batch)
        #if PlantedBugs
            if PlantedBug.active == .appliedRowWrittenSeldom, state.appliedIndex.rawValue % 8 != 0 {
                return batch
            }
        #endif
        batch.put(KeyLayout.applied(layout.group), state.encode(group: layout.group))
        return batch
    }

    // MARK: Entries

    func apply(_ entry: LogEntry) throws(RecordStoreError) -> AppliedEntry {
        guard entry.semantics <= ClusterLevel.latest.semantics else {
            throw .unsupportedSemantics(entry.semantics, entry.index)
        }
        state.appliedIndex = entry.index
        state.appliedTerm = entry.term
        let (previous, revision) = (state.newestTimestamp, state.revision)
        state.newestTimestamp = max(state.newestTimestamp, entry.timestamp)
        state.digest.add(entry.index.rawValue)
        if case .configuration(let bytes) = entry.payload {
            (state.configurationIndex, state.configuration) = (entry.index, bytes)
        }
        guard case .command(let bytes) = entry.payload else {
            return AppliedEntry(index: entry.index, proposalID: nil, outcome: nil)
        }
        let command: Command
        do throws(DecodingFailure) {
            // A leader that did not know the command appended it, and skips it: so must every replica.
            guard Command.semantics(ofEncoded: bytes) <= entry.semantics else {
                throw .invalid(field: "semantics", offset: 0)
            }
            command = try Command(decoding: bytes)
        } catch {
            let outcome = CommandOutcome(
                revision: state.revision, timestamp: entry.timestamp,
                result: .failure(.malformed("\(error)")))
            return AppliedEntry(index: entry.index, proposalID: nil, outcome: outcome)
        }
        actor = command.actor
        let eventCount = changes?.events.count ?? 0
        let timestamp = state.timestamp(of: command.body, logged: entry.timestamp, after: previous)
        let result = try run(command.body, at: timestamp)
        if state.transactions.isActive, state.revision != revision {
            state.transactions.lastWrite = state.newestTimestamp.microseconds
        }
        // The finish of a transaction has set the actor to that of its prepare.
        if let actor, state.revision != revision, Authorship.isRevert(stored: actor) {
            try endSnapshots()
        }
        changes?.commandEnded(count: eventCount, isComplete: eventRoom >= 0, state: state)
        let outcome = CommandOutcome(
            revision: state.revision, timestamp: timestamp, result: result)
        return AppliedEntry(
            index: entry.index, proposalID: command.id, outcome: outcome,
            leaseChanges: leaseChanges, auditEvents: auditEvents)
    }

    private func run(
        _ body: Command.Body, at timestamp: HybridTimestamp
    ) throws(RecordStoreError) -> Result<CommandResult, CommandRefusal> {
        let before = state
        let keepsIndexState: Bool =
            switch body {
            case .operation, .write, .derived(.txn): true
            default: false
            }
        if !keepsIndexState { knownIndexState = .none }
        defer { if !keepsIndexState { knownIndexState = .none } }
        pending.beginCommand()
        leaseChanges = []
        auditEvents = []
        do {
            let result = try perform(body, at: timestamp)
            if !auditEvents.isEmpty, state.historyFloor > before.historyFloor {
                auditEvents.append(
                    .historyFloorRaised(previous: before.historyFloor, new: state.historyFloor))
            }
            return .success(result)
        } catch {
            switch error {
            case .store(let failure): throw failure
            case .refused(let refusal):
                pending.rollback()
                state = before
                changeCount = 0
                leaseChanges = []
                auditEvents = []
                return .failure(refusal)
            }
        }
    }

    func perform(
        _ body: Command.Body, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) -> CommandResult {
        guard state.transfer.admits(body) else { throw .refused(.closed) }
        // Of a write the token comes first: what was applied is answered as it was.
        if case .write = body {
        } else if let refusal = state.alarms.refusal(of: body) {
            throw .refused(refusal)
        }
        switch body {
        case .operation(let operation):
            if let refusal { throw .refused(refusal) }
            if let refusal = operation.validate() { throw .refused(refusal) }
            return .operation(try perform(operation, at: timestamp))
        case .compact(let revision):
            try compact(through: revision, at: timestamp)
            return .compacted
        case .restoreBegin(let restoreID, let revision, let compactRevision, let historyFloor):
            return .restore(
                try restoreBegin(restoreID, revision, compactRevision, historyFloor))
        case .restoreRows(let restoreID, let sequence, let rows):
            return .restore(try restoreRows(restoreID, sequence, rows))
        case .restoreFinish(let restoreID, let rowCount, let digest):
            return .restore(try restoreFinish(restoreID, rowCount, digest))
        case .restoreActivate(let restoreID):
            return .restore(try restoreActivate(restoreID, at: timestamp))
        case .restore(let command): return .restore(try perform(command, at: timestamp))
        case .lease(let command):
            return .lease(try perform(command, at: timestamp))
        case .write(let batch, let token):
            return .write(try write(batch, token, at: timestamp))
        case .alarms(let alarms):
            take(alarms)
            return .alarmsTaken
        case .retention(let command): return try perform(command, at: timestamp)
        case .derived(let command): return try perform(command, at: timestamp)
        case .expunge(let key): return .expunged(versions: try expunge(key, at: timestamp))
        case .transfer(let command): return .transfer(try perform(command, at: timestamp))
        case .transaction(let command):
            return .transaction(try perform(command, at: timestamp))
        }
    }

    private func take(_ alarms: ShardAlarms) {
        guard alarms.revision > state.alarms.revision else { return }
        state.alarms = alarms
        state.digest.add(Effect.alarms)
        state.digest.add(UInt64(bitPattern: alarms.revision.rawValue))
        state.digest.add(UInt64(alarms.active.rawValue))
    }

    /// Raises the floor that reads of past revisions are held against. Removes nothing.
    private func compact(
        through revision: Revision, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) {
        if let refusal { throw .refused(refusal) }
        if revision <= state.compactRevision {
            throw .refused(.compacted(floor: state.compactRevision))
        }
        if revision > state.revision {
            throw .refused(.futureRevision(current: state.revision))
        }
        // "The current revision minus n" would erase all history from before a restore.
        try shard.refuseSkipped(revision)
        state.compactRevision = revision
        state.digest.add(Effect.compact)
        state.digest.add(UInt64(bitPattern: revision.rawValue))
        try raiseHistoryFloor(at: timestamp)
    }

    // MARK: Operations

    /// The shard as the operation in hand sees it now.
    var shard: ShardView {
        ShardView(
            layout: layout, tables: tables, counter: counter,
            revision: changeCount == 0 ? state.revision : nextRevision,
            compactRevision: state.compactRevision, historyFloor: state.historyFloor,
            skippedRevisions: gaps)
    }

    // These two read single fields, because calling a method of `state` copies all of it.

    var refusal: CommandRefusal? {
        AppliedState.refusal(state.transfer.phase, state.restore?.progress)
    }

    private var gaps: SkippedRevisions {
        state.revision == .initial
            ? state.gaps(startRevision: startRevision) : state.skippedRevisions
    }

    /// The revision of the next change.
    var nextRevision: Revision {
        (state.revision == .initial ? startRevision : state.revision).next
    }

    func advanceRevision() {
        if state.revision == .initial { state.skippedRevisions = gaps }
        state.revision = nextRevision
    }

    /// What `body` changes is one change of the shard, at one revision, whatever its size: the end of
    /// a lease must not be refused, and it has been measured before, as a batch has.
    func changing<Result>(
        _ body: () throws(RecordReadFailure) -> Result
    ) throws(RecordReadFailure) -> Result {
        changeCount = 0
        changeRoom = .max
        let result = try body()
        if changeCount > 0 { advanceRevision() }
        changeCount = 0
        return result
    }

    func perform(
        _ operation: Operation, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) -> OperationResult {
        try checkLocks(reading: Footprint(operation))
        changeCount = 0
        changeRoom = limits.changeBytesMax
        answerRoom = wholeAnswerRoom
        defer { answerBytes += limits.answers.bytesMax - answerRoom.left }
        let result: OperationResult
        switch operation {
        case .range(let request):
            result = .range(try shard.range(request, &answerRoom))
        case .put(let request):
            try checkLease(of: request)
            result = .put(previous: try put(request, at: timestamp))
        case .deleteRange(let request):
            result = try delete(request, at: timestamp)
        case .txn(let txn):
            let before = shard
            let path = try reading { () throws(RecordStoreError) in try before.path(of: txn) }
            var walk = path
            try checkPuts(txn, before, &walk)
            walk = path
            try before.checkRanges(txn, &walk)
            walk = path
            result = .txn(try perform(txn, &walk, at: timestamp))
        }
        if changeCount > 0 { advanceRevision() }
        changeCount = 0
        return result
    }

    private func perform(
        _ txn: TxnRequest, _ path: inout TxnPath, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) -> TxnResult {
        let succeeded = path.next()
        var results: [OperationResult] = []
        for operation in txn.operations(succeeded) {
            switch operation {
            case .range(let request):
                results.append(.range(try shard.range(request, &answerRoom)))
            case .put(let request):
                results.append(.put(previous: try put(request, at: timestamp)))
            case .deleteRange(let request):
                results.append(try delete(request, at: timestamp))
            case .txn(let nested):
                results.append(.txn(try perform(nested, &path, at: timestamp)))
            }
        }
        return TxnResult(succeeded: succeeded, results: results)
    }

    /// What would stop a put, checked for all before the first is made (etcd `checkRequestPut`).
    private func checkPuts(
        _ txn: TxnRequest, _ before: ShardView, _ path: inout TxnPath
    ) throws(RecordReadFailure) {
        for operation in txn.operations(path.next()) {
            switch operation {
            case .put(let request):
                if request.ignoresValue || request.ignoresLease {
                    let row = try reading { () throws(RecordStoreError) in
                        try before.newest(request.key)
                    }
                    if row == nil { throw .refused(.keyNotFound) }
                }
                try checkLease(of: request)
            case .txn(let nested): try checkPuts(nested, before, &path)
            case .range, .deleteRange: continue
            }
        }
    }

    private func put(
        _ request: PutRequest, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) -> Record? {
        // Not through `reading`, which would copy the row.
        let previous: StoredRow?
        do {
            previous = try StoredRow.newest(request.key, in: tables, layout)
        } catch {
            throw .store(error)
        }
        if request.ignoresValue || request.ignoresLease, case nil = previous {
            throw .refused(.keyNotFound)
        }
        var (terms, checksum) = (request.terms.sortedWithoutDuplicates(), request.checksum)
        if request.guardsTerms, terms.isEmpty, previous?.record.terms.isEmpty == false {
            // Terms stay right for as long as the value does.
            guard request.ignoresValue else { throw .refused(.dropsTerms(of: request.key)) }
            (terms, checksum) = (previous?.record.terms ?? [], previous?.record.checksum)
        }
        let revision = nextRevision
        let previousLease = previous?.record.lease ?? 0
        let lease = request.ignoresLease ? previousLease : request.lease
        let record = Record(
            key: request.key,
            value: request.ignoresValue ? previous?.record.value ?? [] : request.value,
            createRevision: previous?.record.createRevision ?? revision, modRevision: revision,
            version: (previous?.record.version ?? 0) + 1, lease: lease, timestamp: timestamp,
            terms: terms,
            // It speaks of the value, and stays with it.
            contentType: request.ignoresValue ? previous?.record.contentType ?? [] : [],
            checksum: checksum)
        try change(request.key, to: .put(record), at: timestamp, over: previous)
        moveKey(request.key, from: previousLease, to: lease, names: request.lease != 0)
        guard request.wantsPrevious, let replaced = previous?.record else { return nil }
        try answerRoom.take(replaced)
        return replaced
    }

    func delete(
        _ request: DeleteRangeRequest, at timestamp: HybridTimestamp
    ) throws(RecordReadFailure) -> OperationResult {
        var deleted = 0
        var previous: [Record] = []
        for key in try keys(in: request.range) {
            let found = try reading { () throws(RecordStoreError) in try shard.newest(key) }
            guard let row = found else { continue }
            try change(key, to: .deletion, at: timestamp, over: row)
            moveKey(key, from: row.record.lease, to: 0)
            deleted += 1
            if request.wantsPrevious {
                try answerRoom.take(row.record)
                previous.append(row.record)
            }
        }
        return .deleteRange(deleted: deleted, previous: previous)
    }

    /// Keys to delete, all of them before the first is: more than could be deleted within the
    /// command's limit are not gathered.
    private func keys(in range: KeyRange) throws(RecordReadFailure) -> [Bytes] {
        if range.end == .single { return [range.lower] }
        var keys: [Bytes] = []
        var room = changeRoom
        let cursor = try reading { () throws(RecordStoreError) in
            try tables.cursor(layout.current(in: range))
        }
        while let raw = cursor.key {
            let key = try reading { () throws(RecordStoreError) in
                try layout.key(ofCurrent: raw)
            }
            room -= Self.changeBytes(key, nil, nil)
            guard room >= 0 else { throw changeTooLarge }
            keys.append(key)
            try reading { () throws(RecordStoreError) in try cursor.advance() }
        }
        return keys
    }

    // MARK: Changes

    /// Memory that each change takes beside the bytes of key and records: up to four rows, in what
    /// is pending and in the engine's batch.
    private static let changeOverheadBytes = 512

    var changeTooLarge: RecordReadFailure {
        .refused(.changeTooLarge(limit: limits.changeBytesMax))
    }

    /// What a change counts for: of what it says alone, and not of how rows are encoded, which a
    /// replica may have done with an earlier version.
    static func changeBytes(_ key: Bytes, _ old: Record?, _ new: Record?) -> Int {
        var bytes = changeOverheadBytes + 4 * key.count
        if let old { bytes += old.answerBytes + old.terms.count * key.count }
        if let new { bytes += new.answerBytes + new.terms.count * key.count }
        return bytes
    }

    /// The next change of the operation in hand.
    func change(
        _ key: Bytes, to kind: RecordVersion.Kind, at timestamp: HybridTimestamp,
        over previous: StoredRow?
    ) throws(RecordReadFailure) {
        let new: Record? = if case .put(let record) = kind { record } else { nil }
        changeRoom -= Self.changeBytes(key, previous?.record, new)
        guard changeRoom >= 0 else { throw changeTooLarge }
        var mark: TransactionMark?
        switch writeMode {
        case .committing(let given): mark = given
        case .direct where state.transactions.prepared.isEmpty: break
        case .direct, .rehearsing:
            let write = lockedForm(of: key, new, over: previous?.record)
            try checkLocks(changing: write)
            if case .rehearsing = writeMode { return rehearsed.append(write) }
        }
        install(
            RecordVersion(
                key: key, modRevision: nextRevision, subRevision: changeCount,
                timestamp: timestamp, kind: kind, actor: actor, transaction: mark),
            over: previous)
        let position = new.map { _ in
            VersionPosition(revision: nextRevision, subRevision: changeCount)
        }
        try reading { () throws(RecordStoreError) in
            try updateDerivedIndex(key, new: position, at: timestamp, over: previous)
        }
        changeCount += 1
    }
}
