/// Orders long reads: it shares the threads between callers, and serves each caller's short requests first
/// (docs/decisions/0021-admission-by-expected-wait.md). Times are nanoseconds. Its steps are linear in its length,
/// which is cheap beside a read of several milliseconds.
///
/// Invariants:
/// 1. A caller with queued or running jobs has an entry in `callers`.
/// 2. No job is passed by a job of its own caller that arrives over `handicapMax` later.
struct FairQueue<Job> {
    /// A job waits as if it had arrived later by the work that its request has used, but by no more than this.
    static var handicapMax: UInt64 { 2_000_000_000 }

    private struct Entry {
        var job: Job
        var caller: String
        var rank: UInt64
        var deadline: UInt64
    }

    private struct Share {
        var queued: Int = 0
        var running: Int = 0
        /// Its time on the threads, counted from `clock` at its arrival.
        var used: UInt64
    }

    let capacity: Int
    private var entries: [Entry] = []
    private var callers: [String: Share] = [:]
    /// The time that a caller would have had from equal shares. An idle caller saves up nothing.
    private var clock: UInt64 = 0

    init(capacity: Int) { self.capacity = capacity }

    var count: Int { entries.count }

    /// - Returns: false if the caller has four times as many jobs queued as there are free places. One caller therefore
    ///   cannot fill the queue.
    mutating func add(_ job: Job, of caller: String, work: UInt64, now: UInt64, deadline: UInt64)
        -> Bool
    {
        var share: Share = callers[caller] ?? Share(used: clock)
        guard share.queued < 4 * (capacity - count) else { return false }
        share.queued += 1
        callers[caller] = share
        let rank: UInt64 = now + min(work, Self.handicapMax)
        entries.append(Entry(job: job, caller: caller, rank: rank, deadline: deadline))
        return true
    }

    /// Takes the next job. One that is past its deadline comes first, because it only needs its error. Call `finished`
    /// after it has run.
    mutating func take(now: UInt64) -> (job: Job, caller: String)? {
        let order: [(Int, UInt64, UInt64)] = entries.map { entry in
            guard entry.deadline > now, let share = callers[entry.caller] else { return (-1, 0, 0) }
            return (share.running, share.used, entry.rank)
        }
        guard let index = order.indices.min(by: { order[$0] < order[$1] }) else { return nil }
        let entry: Entry = entries.remove(at: index)
        callers[entry.caller]?.queued -= 1
        callers[entry.caller]?.running += 1
        return (entry.job, entry.caller)
    }

    mutating func finished(_ caller: String, after time: UInt64) {
        clock += time / UInt64(callers.values.count { $0.queued + $0.running > 0 })
        callers[caller]?.running -= 1
        callers[caller]?.used += time
        callers = callers.filter { $1.queued + $1.running > 0 || $1.used > clock }
        if callers.values.allSatisfy({ $0.queued + $0.running == 0 }) { callers = [:] }
    }
}
