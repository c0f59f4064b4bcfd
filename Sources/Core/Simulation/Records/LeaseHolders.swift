import Consensus
import MultiRaft
import Primitives
import RecordModel
import RecordStore

/// A client that holds a lease and keys with it, keeps it alive for a while, and lets go.
struct LeaseHolder {
    enum Stage: Equatable {
        case idle
        /// The grant is under way.
        case asking
        case holding
    }

    let history: HistoryClient
    var stage = Stage.idle
    var lease = LeaseID.none
    var seconds: Int64 = 0
    /// When it asked for the lease.
    var askedAt: UInt64 = 0
    /// When it no longer cares.
    var letsGoAt: UInt64 = 0
    var keepAlives = 0
    var put: (serial: Int, id: OperationID)?
    var serial = 0
}

/// What holders of leases may rely on: "no lease expires earlier than its time after its last acknowledged
/// keep-alive" (docs/client/leases.md). Times are true ones, in microseconds.
struct LeasePromise {
    let seconds: Int64
    /// When the last request was sent that was answered: the grant, or a keep-alive.
    var since: UInt64
    /// A decision of a leader ended it.
    var expiredAt: UInt64?

    /// By a clock that runs fast by as much as one may.
    var endsAt: UInt64 { since + UInt64(seconds) * 1_000_000 * 1_000 / 1_005 }
}

extension World {
    private static let leasedKeys: [Bytes] = ["b", "l", "m"].map { Array($0.utf8) }
    private var holdersMax: Int { 2 }

    func beginHolders() {
        for number in 0..<holdersMax {
            holders.append(LeaseHolder(history: HistoryClient((number + 5) << 40)))
            schedule(.holder(number), in: recordChance.within(1_000...300_000))
        }
    }

    func holderActs(_ number: Int) {
        let holder = holders[number]
        let pause: ClosedRange<UInt64> =
            holder.stage == .holding ? 20_000...700_000 : 50_000...1_500_000
        defer { schedule(.holder(number), in: recordChance.skewed(pause)) }
        switch holder.stage {
        case .asking: break
        case .idle:
            guard isWorking, let (node, place) = pickRecords() else { return }
            nextLease += 1
            holders[number].lease = LeaseID(nextLease)
            // After a healing the end of all is waited for.
            holders[number].seconds = isHurting ? Int64(1 + recordChance.below(3)) : 1
            holders[number].stage = .asking
            holders[number].askedAt = now
            holders[number].letsGoAt = now + recordChance.skewed(300_000...9_000_000)
            holders[number].serial += 1
            propose(
                .lease(.grant(LeaseID(nextLease), seconds: holders[number].seconds)), at: node,
                place, for: .holder(number), serial: holders[number].serial, patience: 1_500_000)
        case .holding:
            guard isWorking, now < holder.letsGoAt else { return letGo(number) }
            if recordChance.below(3) == 0 { putLeased(number) }
            guard let (node, _) = pickLeader() else { return }
            holders[number].keepAlives += 1
            let question = KeepAlive(
                holder: number, lease: holder.lease, serial: holder.keepAlives, sentAt: now)
            schedule(
                .keepAlive(node: node.number, life: node.life, question),
                in: recordChance.within(profile.latency))
        }
    }

    /// One in three says so; the others are simply heard of no more.
    private func letGo(_ number: Int) {
        let holder = holders[number]
        holders[number].stage = .idle
        guard isWorking, recordChance.below(3) == 0, let (node, place) = pickRecords() else {
            return
        }
        propose(
            .lease(.revoke(holder.lease)), at: node, place, for: .steward, patience: 1_500_000)
    }

    /// A key that may be another lease's, or nobody's: it goes over to this one.
    private func putLeased(_ number: Int) {
        guard holders[number].put == nil, let (node, place) = pickRecords(),
            report.operations.invoked < recordOperationsMax
        else { return }
        holders[number].serial += 1
        let serial = holders[number].serial
        let key = recordChance.pick(Self.leasedKeys)
        let value = Array("l\(number).\(serial)".utf8)
        report.operations.invoked += 1
        let request = StoreRequest(.put(key: key, value: value))
        let id = storeHistory.invoke(holders[number].history, request, at: now)
        holders[number].put = (serial, id)
        let put = PutRequest(key: key, value: value, lease: holders[number].lease.rawValue)
        propose(
            .operation(.put(put)), at: node, place, for: .holder(number), serial: serial,
            patience: 1_500_000)
    }

    /// Of a grant, or of a put.
    func holderTold(_ number: Int, _ serial: Int, _ outcome: WorkOutcome) {
        let holder = holders[number]
        if let put = holder.put, put.serial == serial {
            holders[number].put = nil
            switch outcome {
            case .answer(.store(let reply)):
                storeHistory.complete(put.id, .answered(reply), at: now)
                report.operations.answered += 1
            case .unknown:
                storeHistory.complete(put.id, .unknown, at: now)
                report.operations.unknown += 1
            case .answer, .refused:
                storeHistory.complete(put.id, .refused, at: now)
                report.operations.refused += 1
            }
            return
        }
        guard holder.stage == .asking, holder.serial == serial else { return }
        guard case .answer(.done) = outcome else {
            // It may have been granted; nobody keeps it alive.
            holders[number].stage = .idle
            return
        }
        holders[number].stage = .holding
        promise(holder.lease, holder.seconds, since: holder.askedAt)
    }

    // MARK: Promises

    func keepAliveAnswered(_ question: KeepAlive, _ answer: LeaseAnswer) {
        trace.note(now, "keep-alive of lease \(question.lease): \(answer)")
        switch answer {
        case .renewed(let seconds): promise(question.lease, seconds, since: question.sentAt)
        case .notLeader: break
        case .notFound:
            if let lease = truth.leases[question.lease], lease.grantedAt < question.sentAt {
                fail("lease \(question.lease) is there, and its holder is told that it is not")
            }
            if holders[question.holder].lease == question.lease {
                holders[question.holder].stage = .idle
            }
        }
    }

    private func promise(_ lease: LeaseID, _ seconds: Int64, since: UInt64) {
        var promise = promises[lease] ?? LeasePromise(seconds: seconds, since: since)
        promise.since = max(promise.since, since)
        promises[lease] = promise
        checkEnd(lease, promise)
    }

    /// An entry has ended the lease, on the replica that came first.
    func leaseEnded(_ lease: LeaseID, byTime: Bool) {
        if byTime { reach(.leaseExpired) }
        guard byTime, promises[lease] != nil else { return }
        promises[lease]?.expiredAt = now
        checkEnd(lease, promises[lease]!)
    }

    private func checkEnd(_ lease: LeaseID, _ promise: LeasePromise) {
        guard let end = promise.expiredAt, end < promise.endsAt else { return }
        fail(
            "lease \(lease) of \(promise.seconds) s ends \(promise.endsAt - end) µs too early: it "
                + "was kept alive at \(promise.since) µs and ended at \(end) µs")
    }

    /// Once nobody disturbs the leader, a lease ends within its time after the last of: its last
    /// keep-alive, the beginning of the leadership, the end of all disturbance; and what it takes to
    /// commit that.
    ///
    /// - Returns: those that are there still.
    func leasesLeft(ledSince: UInt64) -> [LeaseID] {
        let undisturbed = max(ledSince, settledAt)
        return truth.leases.keys.sorted().filter { id in
            guard let lease = truth.leases[id], !lease.isSession else { return false }
            let since = max(undisturbed, lease.grantedAt, promises[id]?.since ?? 0)
            let due = since + UInt64(lease.seconds) * 1_000_000 + leaseLatenessMax
            if now > due {
                fail("lease \(id) of \(lease.seconds) s has not ended, \(now - since) µs later")
            }
            return true
        }
    }

    /// Microseconds that an end may take beyond a lease's time while nothing is wrong: a proposal that is
    /// made again after its pause, and the commits of those before it.
    private var leaseLatenessMax: UInt64 { 2_500_000 }

    // MARK: Whom to ask

    var recordOperationsMax: Int { 5_000 }

    func pickRecords() -> (Node, Int)? {
        var places: [(Node, Int)] = []
        for node in nodes where node.isUp && node.pausedUntil <= now {
            if let place = node.seats.firstIndex(where: { $0.isRunning && keepsRecords($0) }) {
                places.append((node, place))
            }
        }
        return places.isEmpty ? nil : recordChance.pick(places)
    }

    /// One that takes itself for the leader, whether it stands still or is cut off.
    private func pickLeader() -> (Node, Int)? {
        var places: [(Node, Int)] = []
        for node in nodes where node.isUp {
            for (place, seat) in node.seats.enumerated()
            where seat.isRunning && keepsRecords(seat) && seat.last?.role == .leader {
                places.append((node, place))
            }
        }
        return places.isEmpty ? nil : recordChance.pick(places)
    }
}
