import Primitives
import RecordModel
import Testing
import Transactions

@Suite struct LockQueueTests {
    private func id(_ age: Int) -> TransactionID { TransactionID(start: UInt64(age), nonce: 1) }
    private func behind(_ age: Int) -> TransactionResponse { .refused(.locked(by: id(age))) }

    private func batch(_ keys: Bytes, if conditions: [RecordCondition] = []) -> RecordBatch {
        RecordBatch(keys.map { RecordWrite(key: [$0], change: .delete, conditions: conditions) })
    }

    private func prepare(
        _ age: Int, _ keys: Bytes, if conditions: [RecordCondition] = [], holdsLocks: Bool = false
    ) throws -> LockRequest {
        let command = TransactionCommand.prepare(
            id(age), .batch(batch(keys, if: conditions)), decider: 1, patience: 1, after: 0)
        return try #require(LockRequest(command, holdsLocks: holdsLocks))
    }

    private func status(lockedBy age: Int, for microseconds: UInt64 = 0) -> TransactionStatus {
        var status = TransactionStatus()
        status.prepared = [
            PreparedTransaction(id: id(age), decider: 1, time: 9, patience: 1, bytes: 1)
        ]
        status.closedThrough = 9 + microseconds
        return status
    }

    @Test func conflictingRequestsGoInOrderOfAge() throws {
        var queue = LockQueue()
        let requests = try [
            prepare(1, [1]), prepare(5, [1]), prepare(2, [1, 2]), prepare(6, [3]),
            LockRequest(id(3), writing: .write(batch([1]), nil)),
            LockRequest(id(4), writing: .write(batch([1]), nil)),
        ]
        let responses = requests.map { queue.asked($0, at: .zero) }
        #expect(responses == [.done, behind(1), behind(1), .done, behind(2), behind(2)])
        let freed = (1...6).map { queue.left(id($0)) }
        #expect(freed == [[id(2)], [id(3), id(4)], [], [id(5)], [], []] && queue.isEmpty)
    }

    @Test func requestsThatReplaceOneVersionFailTogether() throws {
        var queue = LockQueue()
        let requests = try zip(1...3, [7, 7, 8]).map {
            try prepare($0, [1], if: [.modRevision(Revision($1))])
        }
        let responses = requests.map { queue.asked($0, at: .zero) }
        #expect(responses == [.done, .done, behind(2)])
    }

    @Test func aFullQueueRefusesAndSilentRequestsExpireTogether() throws {
        var queue = LockQueue()
        for age in 1...LockQueue.requestsMax { _ = queue.asked(try prepare(age, [1]), at: .zero) }
        let late = try prepare(999, [1])
        let responses = [.zero, LockQueue.lease].map { queue.asked(late, at: $0) }
        #expect(responses == [.busy(id(1)), .done])
        var waiter = LockWaiter(late, behind: id(1), isContended: false, at: .zero)
        waiter.received(turn: responses[0])
        let step = waiter.next(TransactionStatus(), at: .zero)
        #expect(step == .giveUp(.busy(id(1))))
    }

    @Test func aHolderOfLocksWaitsOnlyForAYoungerOne() throws {
        let request = try prepare(5, [1], holdsLocks: true)
        func step(behind age: Int, turn: TransactionResponse) -> LockWaiter.Step {
            var waiter = LockWaiter(request, behind: id(age), isContended: false, at: .zero)
            waiter.received(turn: turn)
            return waiter.next(status(lockedBy: age), at: .zero)
        }
        #expect(step(behind: 4, turn: .done) == .giveUp(behind(4)))
        #expect(step(behind: 6, turn: behind(3)) == .giveUp(behind(3)))
        #expect(step(behind: 6, turn: .done) == .wait(for: id(6), until: .milliseconds(500)))
    }

    @Test func aWaiterForADoubtLeavesTheQueueAndTriesAgain() throws {
        var waiter = LockWaiter(try prepare(5, [1]), behind: id(1), isContended: false, at: .zero)
        let (fresh, stale) = (status(lockedBy: 1), status(lockedBy: 1, for: 1_000_000))
        var steps = [waiter.next(fresh, at: .zero)]
        waiter.received(turn: .done)
        steps += [0, 1].map { waiter.next(fresh, at: .seconds($0)) }
        waiter.refused(by: id(1))
        steps += [1, 1, 4].map { waiter.next(stale, at: .seconds($0)) }
        let expected: [LockWaiter.Step] = [
            .askForTurn, .wait(for: id(1), until: .seconds(1)), .propose, .leaveQueue,
            .wait(for: id(1), until: .seconds(2)), .giveUp(.busy(id(1))),
        ]
        #expect(steps == expected)
    }
}
