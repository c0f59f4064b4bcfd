import Primitives
import RecordModel
import RecordStore

// What replicas make of the committed commands, held against `RecordTruth`.
extension World {
    /// - Parameter entries: as they were handed out, whatever a lying world made of them.
    func checkTruth(_ entries: [LogEntry], _ node: Node, _ seat: Seat) {
        guard let records = seat.machine as? RecordMachine, keepsRecords(seat), !isStaged,
            !options.isTraced
        else {
            return
        }
        let news = records.news
        for (entry, applied) in zip(entries, news.applied) {
            var isFirst = false
            if entry.index == truth.appliedIndex.next {
                truth.apply(entry, at: now)
                isFirst = true
            }
            guard entry.index <= truth.appliedIndex else { return }
            check(applied, entry, isFirst: isFirst, seat)
        }
        for changes in news.changes where records.isWatched { check(changes, seat) }
        let leaseChanges = news.applied.flatMap(\.leaseChanges)
        if !leaseChanges.isEmpty { tellLeases(.changed(leaseChanges), at: node) }
        tellWatchers(news.changes, at: node)
    }

    private func check(_ applied: AppliedEntry, _ entry: LogEntry, isFirst: Bool, _ seat: Seat) {
        guard let outcome = applied.outcome else { return }
        let expected = truth.outcome(entry.index)
        var isRefused = false
        if case .failure = outcome.result { isRefused = true }
        if outcome.revision != expected.revision || isRefused != expected.isRefused {
            return fail(
                "group \(spec(seat).id): replica \(seat.replica) makes revision \(outcome.revision) "
                    + "of the command at \(entry.index), \(outcome.result), and it is "
                    + "\(expected.isRefused ? "to be refused" : "\(expected.revision)")")
        }
        guard isFirst else { return }
        let command = body(of: entry)
        if let answer = answer(outcome, command), let wanted = expected.answer, answer != wanted {
            return fail(
                "group \(spec(seat).id): the command at \(entry.index) is answered with \(answer) "
                    + "and should be with \(wanted)")
        }
        if let lease = expected.ended {
            var byTime = false
            if case .lease(.expire)? = command { byTime = true }
            leaseEnded(lease, byTime: byTime)
            if let answer = expected.answer { recordEnd(answer, at: expected.revision) }
        }
        if case .compact? = command, !isRefused { reach(.compacted) }
        if expected.historyFloor < expected.floor { reach(.pastHeld) }
        if case .alarms? = command, truth.alarms.active != [] { reach(.alarmRaised) }
    }

    private func body(of entry: LogEntry) -> Command.Body? {
        guard case .command(let bytes) = entry.payload else { return nil }
        return (try? Command(decoding: bytes))?.body
    }

    private func answer(_ outcome: CommandOutcome, _ body: Command.Body?) -> StoreAnswer? {
        switch (outcome.result, body) {
        case (.success(.operation(let result)), _): StoreAnswer(result)
        case (.success(.write(let answer)), .write(let batch, _)?):
            batch.reply(answer)?.answer ?? .txn(succeeded: false, [])
        default: nil
        }
    }

    /// The end of a lease made a revision that no client asked for: the history must know who did.
    private func recordEnd(_ answer: StoreAnswer, at revision: Revision) {
        let deletions = truth.changes(after: Revision(revision.rawValue - 1), through: revision)
        reach(.leaseTookKeys)
        let request = StoreRequest(
            .txn(
                compares: [], then: deletions.map { .delete(.key($0.key)) }, otherwise: []))
        let id = storeHistory.invoke(HistoryClient(10 << 40), request, at: now)
        storeHistory.complete(id, .answered(StoreReply(answer, revision: revision)), at: now)
    }

    /// What watchers are given to choose from.
    private func check(_ changes: ShardChanges, _ seat: Seat) {
        let expected = truth.changes(after: changes.after, through: changes.through)
        let isSame =
            expected.count == changes.events.count
            && zip(expected, changes.events).allSatisfy { $0.isTold(by: $1) }
        if !isSame {
            fail(
                "group \(spec(seat).id): replica \(seat.replica) tells watchers of "
                    + "\(changes.events.map(\.shown)) between \(changes.after) and "
                    + "\(changes.through), and there are \(expected.map(\.shown))")
        }
    }
}

extension RecordTruth.Change {
    func isTold(by event: WatchEvent) -> Bool {
        event.revision == revision && event.key == key && Int(event.subRevision) == subRevision
            && event.record.map(StoreRecord.init) == record
            && (event.record?.lease ?? 0) == extras.lease
            && (event.record?.terms ?? []) == extras.terms
    }

    var shown: String {
        "\(revision).\(subRevision) \(record == nil ? "delete" : "put") "
            + String(decoding: key, as: UTF8.self)
    }
}

extension WatchEvent {
    var shown: String {
        "\(revision).\(subRevision) \(isDeletion ? "delete" : "put") "
            + String(decoding: key, as: UTF8.self)
    }
}
