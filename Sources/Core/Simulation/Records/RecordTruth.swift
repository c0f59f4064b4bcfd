import Primitives
import RecordModel

/// What follows from the committed commands of the record store's group, one after the other: the
/// sequential model of etcd's operations (`StoreModel`), and beside it what that does not know: leases,
/// terms, conditions, sessions, compaction and alarms. Written from the documents (docs/client/leases.md,
/// docs/client/records.md, docs/client/sessions.md, docs/operations/space.md), with none of the record store's code.
///
/// Invariants:
/// 1. `outcomes` has one for each entry up to `appliedIndex`.
/// 2. `changes` is in the order of revision and sub-revision.
struct RecordTruth {
    /// A record beside what `StoreRecord` shows.
    struct Extras: Hashable {
        var lease: Int64 = 0
        /// Sorted, each once.
        var terms: [IndexTerm] = []
    }

    struct Change {
        var revision: Revision
        var subRevision: Int
        var key: Bytes
        /// nil: a deletion.
        var record: StoreRecord?
        var extras: Extras
    }

    struct HeldLease {
        var seconds: Int64
        var generation: LogIndex
        var isSession: Bool
        /// Microseconds of true time at which it was applied first.
        var grantedAt: UInt64
    }

    struct Session {
        var answeredThrough: UInt64 = 0
        var known: Set<UInt64> = []
    }

    /// What a command must come to, on every replica.
    struct Outcome {
        var revision: Revision
        var floor: Revision
        var historyFloor: Revision
        var isRefused = false
        /// Of an operation, or of a batch as if it had been one; nil where there is nothing to compare.
        var answer: StoreAnswer?
        var ended: LeaseID?
    }

    private struct Place: Hashable {
        var key: Bytes
        var revision: Revision
    }

    private var model = StoreModel([], at: .initial)
    private(set) var outcomes: [Outcome] = []
    private(set) var changes: [Change] = []
    private var extras: [Place: Extras] = [:]
    /// Of etcd's reads.
    private(set) var floor = Revision.none
    private(set) var past = KeptPast()
    private(set) var alarms = ShardAlarms.none
    private(set) var leases: [LeaseID: HeldLease] = [:]
    private var sessions: [LeaseID: Session] = [:]

    var appliedIndex: LogIndex { LogIndex(UInt64(outcomes.count)) }
    var revision: Revision { model.revision }

    func outcome(_ index: LogIndex) -> Outcome {
        index == .zero
            ? Outcome(revision: .initial, floor: .none, historyFloor: .none)
            : outcomes[Int(index.rawValue) - 1]
    }

    /// All above one revision, up to another.
    func changes(after first: Revision, through last: Revision) -> ArraySlice<Change> {
        changes[place(after: first)..<max(place(after: first), place(after: last))]
    }

    private func place(after revision: Revision) -> Int {
        var (low, high) = (0, changes.count)
        while low < high {
            let middle = (low + high) / 2
            if changes[middle].revision <= revision { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// The records of a range as they were.
    mutating func records(_ range: KeyRange, at past: Revision) -> [(StoreRecord, Extras)] {
        guard case .range(let records, _) = model.perform(.range(range, at: past)) else {
            return []
        }
        return records.map { ($0, extras(of: $0)) }
    }

    func extras(of record: StoreRecord) -> Extras {
        extras[Place(key: record.key, revision: record.modRevision)] ?? Extras()
    }

    // MARK: Entries

    /// The next entry.
    mutating func apply(_ entry: LogEntry, at time: UInt64) {
        precondition(entry.index == appliedIndex.next, "\(entry.index) behind \(appliedIndex)")
        var outcome = Outcome(revision: revision, floor: floor, historyFloor: past.floor)
        if case .command(let bytes) = entry.payload {
            if let command = try? Command(decoding: bytes) {
                perform(command.body, entry, time, &outcome)
            } else {
                outcome.isRefused = true
            }
        }
        past.note(revision, at: entry.timestamp.microseconds)
        (outcome.revision, outcome.floor) = (revision, floor)
        outcome.historyFloor = past.floor
        outcomes.append(outcome)
    }

    private mutating func perform(
        _ body: Command.Body, _ entry: LogEntry, _ time: UInt64, _ outcome: inout Outcome
    ) {
        switch body {
        case .operation(.txn(let txn)) where !txn.guards.isEmpty: guarded(txn, &outcome)
        case .operation(let operation):
            guard !isStopped(writes: true, takesSpace: operation.mayPut),
                let known = StoreOperation(withoutLease: operation), hasLease(operation)
            else { return outcome.isRefused = true }
            outcome.answer = change(known, extras: operation.extras)
        case .write(let batch, let token): write(batch, token, &outcome)
        case .compact(let revision):
            guard !isStopped(writes: true, takesSpace: false), revision > floor,
                revision <= self.revision
            else { return outcome.isRefused = true }
            floor = revision
            past.letGo(newest: self.revision, compacted: floor, at: entry.timestamp.microseconds)
            floor = max(floor, past.floor)
        case .retention(let command):
            let isHold = if case .hold = command { true } else { false }
            guard !isStopped(writes: !isHold, takesSpace: false),
                past.perform(
                    command, newest: revision, compacted: floor,
                    at: entry.timestamp.microseconds,
                    letsGo: !alarms.active.contains(.corrupt))
            else { return outcome.isRefused = true }
            floor = max(floor, past.floor)
        case .lease(let command): perform(command, entry, time, &outcome)
        case .alarms(let alarms): if alarms.revision > self.alarms.revision { self.alarms = alarms }
        case .restoreBegin, .restoreRows, .restoreFinish, .restoreActivate, .restore:
            preconditionFailure("no workload restores")
        case .derived: preconditionFailure("no workload uses the derived index")
        case .transfer: preconditionFailure("transfers have a world of their own")
        case .transaction: preconditionFailure("transactions have a checker of their own")
        case .expunge: preconditionFailure("no workload expunges")
        }
    }

    /// "No space" stops what takes some, "corrupt" all that clients change.
    private func isStopped(writes: Bool, takesSpace: Bool) -> Bool {
        alarms.active.contains(.corrupt) && writes
            || alarms.active.contains(.noSpace) && takesSpace
    }

    private func hasLease(_ operation: Operation) -> Bool {
        guard case .put(let request) = operation, request.lease != 0 else { return true }
        return leases[LeaseID(request.lease)] != nil
    }

    private mutating func change(
        _ operation: StoreOperation, extras given: [Bytes: Extras]
    ) -> StoreAnswer {
        let mark = model.mark
        let answer = model.perform(operation)
        for (number, (key, record)) in model.changes(since: mark).enumerated() {
            let extras = record == nil ? Extras() : given[key] ?? Extras()
            changes.append(
                Change(
                    revision: revision, subRevision: number, key: key, record: record,
                    extras: extras))
            if extras != Extras() { self.extras[Place(key: key, revision: revision)] = extras }
        }
        return answer
    }

    /// Puts with terms, unless something was written that a guard looks out for.
    private mutating func guarded(_ txn: TxnRequest, _ outcome: inout Outcome) {
        guard !isStopped(writes: true, takesSpace: true) else { return outcome.isRefused = true }
        for query in txn.guards where !holds(query) {
            return outcome.answer = .txn(succeeded: false, [])
        }
        var then: [StoreOperation] = []
        var given: [Bytes: Extras] = [:]
        for case .put(let put) in txn.success {
            then.append(.put(key: put.key, value: put.value))
            given[put.key] = Extras(lease: put.lease, terms: Set(put.terms).sorted())
        }
        outcome.answer = change(.txn(compares: [], then: then, otherwise: []), extras: given)
    }

    // MARK: Batches

    private mutating func write(
        _ batch: RecordBatch, _ token: SessionToken?, _ outcome: inout Outcome
    ) {
        if let token {
            guard let session = sessions[token.session], token.sequence > session.answeredThrough
            else { return outcome.isRefused = true }
            if session.known.contains(token.sequence) { return }
        }
        let puts = batch.writes.contains { if case .put = $0.change { true } else { false } }
        guard !isStopped(writes: true, takesSpace: puts) else { return outcome.isRefused = true }
        if let token {
            let mark = max(sessions[token.session]!.answeredThrough, token.answeredThrough)
            sessions[token.session]!.answeredThrough = mark
            sessions[token.session]!.known = sessions[token.session]!.known.filter { $0 > mark }
            sessions[token.session]!.known.insert(token.sequence)
        }
        let now = records(.everything, at: revision)
        let holds = batch.writes.allSatisfy { write in
            write.conditions.allSatisfy { Self.holds($0, of: write.key, among: now) }
        }
        guard holds else { return outcome.answer = .txn(succeeded: false, []) }
        outcome.answer = change(
            .txn(compares: [], then: batch.operations, otherwise: []), extras: batch.extras)
    }

    private static func holds(
        _ condition: RecordCondition, of key: Bytes, among records: [(StoreRecord, Extras)]
    ) -> Bool {
        let record = records.first { $0.0.key == key }?.0
        func holders(_ term: IndexTerm) -> [Bytes] {
            records.filter { $0.1.terms.contains(term) }.map(\.0.key)
        }
        switch condition {
        case .modRevision(let wanted): return (record?.modRevision ?? .none) == wanted
        case .version(let wanted): return (record?.version ?? 0) == wanted
        case .termUnused(let term): return holders(term).isEmpty
        case .termHeldByThisOnly(let term): return holders(term) == [key]
        }
    }

    // MARK: Leases

    private mutating func perform(
        _ command: LeaseCommand, _ entry: LogEntry, _ time: UInt64, _ outcome: inout Outcome
    ) {
        switch command {
        case .grant(let id, let seconds), .openSession(let id, let seconds):
            var isSession = false
            if case .openSession = command { isSession = true }
            guard !isStopped(writes: true, takesSpace: !isSession), leases[id] == nil else {
                return outcome.isRefused = true
            }
            leases[id] = HeldLease(
                seconds: seconds, generation: entry.index, isSession: isSession, grantedAt: time)
            if isSession { sessions[id] = Session() }
        case .revoke(let id), .closeSession(let id):
            guard !isStopped(writes: true, takesSpace: false), leases[id] != nil else {
                return outcome.isRefused = true
            }
            end(id, &outcome)
        case .expire(let id, let generation, let term):
            guard term == entry.term, leases[id]?.generation == generation else {
                return outcome.isRefused = true
            }
            end(id, &outcome)
        case .renew(let id, let generation, let term):
            guard term == entry.term, leases[id]?.generation == generation else {
                return outcome.isRefused = true
            }
            leases[id]?.generation = entry.index
        // No lease of a run is too large for one step.
        case .inSteps(let end): perform(end, entry, time, &outcome)
        case .checkpoint: break
        }
    }

    /// Its keys go with it: those whose newest record names it.
    private mutating func end(_ id: LeaseID, _ outcome: inout Outcome) {
        let keys = records(.everything, at: revision).filter { $0.1.lease == id.rawValue }
        leases[id] = nil
        sessions[id] = nil
        outcome.ended = id
        guard !keys.isEmpty else { return }
        outcome.answer = change(
            .txn(compares: [], then: keys.map { .delete(.key($0.0.key)) }, otherwise: []),
            extras: [:])
    }
}

extension Operation {
    fileprivate var mayPut: Bool {
        switch self {
        case .put: true
        case .range, .deleteRange: false
        case .txn(let txn): (txn.success + txn.failure).contains(where: \.mayPut)
        }
    }

    /// Of the records that it puts; in the workload only a put by itself has any.
    fileprivate var extras: [Bytes: RecordTruth.Extras] {
        guard case .put(let put) = self else { return [:] }
        return [put.key: RecordTruth.Extras(lease: put.lease)]
    }
}

extension StoreOperation {
    fileprivate init?(withoutLease operation: Operation) {
        guard case .put(var put) = operation else {
            self.init(operation)
            return
        }
        put.lease = 0
        self.init(.put(put))
    }
}

extension RecordBatch {
    fileprivate var extras: [Bytes: RecordTruth.Extras] {
        var extras: [Bytes: RecordTruth.Extras] = [:]
        for write in writes {
            guard case .put(_, _, let terms) = write.change else { continue }
            extras[write.key] = RecordTruth.Extras(terms: Set(terms).sorted())
        }
        return extras
    }
}
