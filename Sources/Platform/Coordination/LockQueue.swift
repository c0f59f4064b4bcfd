import RecordModel
import Transactions

/// Delays the retries of a transaction that has met a lock, so that the oldest contender commits.
///
/// Read locks do not conflict. With random pauses alone, many contenders take theirs again before any can write.
struct LockQueue<Transport: GroupTransport> {
    /// Milliseconds of waiting in all, and at a time for a transaction that holds locks.
    private static var waitMax: (total: Int, holding: Int) {
        (TwoPhaseCommit.pausesMax * 3 / 4, 120)
    }
    /// A transaction that is older by more microseconds is taken to be in doubt, and not a contender.
    private static var ageMax: UInt64 { 10_000_000 }

    private let transport: Transport
    private var conflict: (attempt: TransactionID, group: UInt32)?
    private var (waited, skipped) = (0, 0)

    init(transport: Transport) { self.transport = transport }

    mutating func send(_ calls: [GroupCall]) async -> [TransactionResponse] {
        guard let id = calls.first?.attempt else { return await transport.send(all: calls) }
        if let conflict {
            await wait(in: conflict.group, as: id, holdsLocks: id == conflict.attempt)
        }
        let responses = await transport.send(all: calls)
        conflict = nil
        for case (let call, .refused(.locked)) in zip(calls, responses) {
            conflict = (id, call.group)
        }
        return responses
    }

    /// A wait that was in vain replaces as much of the procedure's own pauses, so a conflict is reported no later.
    mutating func pause(for milliseconds: Int) -> Int {
        guard waited >= Self.waitMax.total, skipped < waited else { return milliseconds }
        skipped += milliseconds
        return 0
    }

    /// A new attempt waits for the older transactions. The oldest one waits for the others to give way.
    private mutating func wait(in group: UInt32, as id: TransactionID, holdsLocks: Bool) async {
        let end =
            holdsLocks ? min(waited + Self.waitMax.holding, Self.waitMax.total) : Self.waitMax.total
        var (step, present): (Int, Set<TransactionID>?) = (2, nil)
        while waited < end,
            case .status(let status) = await transport.send(GroupCall(group, .read(.status)))
        {
            let others = status.prepared.map(\.id).filter { $0.start &+ Self.ageMax > id.start }
            let hasOlder = others.contains { $0.start < id.start }
            present = present?.intersection(others) ?? Set(others)
            guard holdsLocks ? !hasOlder && present != [] : hasOlder else { return }
            // Nobody cancels this task.
            try? await Task.sleep(for: .milliseconds(step))
            (waited, step) = (waited + step, min(2 * step, 64))
        }
    }
}

extension GroupCall {
    /// Of a command that can meet a lock.
    fileprivate var attempt: TransactionID? {
        switch request {
        case .apply(.prepare(let id, _, _, _, _)), .apply(.decide(let id, _, _, _)): id
        default: nil
        }
    }
}
