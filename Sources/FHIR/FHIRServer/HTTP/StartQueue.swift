import NIOCore

/// Decides when the requests of one event loop start, so that a caller with thousands in flight delays only itself
/// (docs/decisions/0021-admission-by-expected-wait.md). Times are nanoseconds.
///
/// A request that has started holds nothing for long: it stops counting at the end of its period, whatever it waits for.
///
/// Invariant: `order` has each caller with waiting requests once.
struct StartQueue<Request> {
    /// While the loop has fewer requests than this, they start without being counted.
    static var quietMax: Int { 64 }
    /// A caller with fewer counted requests starts another at once.
    static var lightMax: Int { 8 }
    /// The requests of other callers wait while the loop has this many counted ones.
    static var countedMax: Int { 512 }
    static var period: UInt64 { 500_000_000 }
    /// A request that has waited this long is refused.
    static var patience: UInt64 { 5_000_000_000 }

    /// For `finished`.
    struct Ticket {
        fileprivate var caller: String?
        fileprivate var period: UInt64 = 0
    }

    enum Step {
        case start(Request, Ticket)
        case refuse(Request)
    }

    private struct Caller {
        var waiting: CircularBuffer<(request: Request, bytes: Int, since: UInt64)> = []
        var bytes: Int = 0
        var counted: Int = 0
    }

    private let bytesMax: Int
    private var callers: [String: Caller] = [:]
    private var order: CircularBuffer<String> = []
    private var running: Int = 0
    private var counted: Int = 0
    private var period: UInt64 = 0
    /// The previous period had a caller without a queue, beside one with a queue.
    private var wasShared: Bool = false
    /// Of the waiting requests.
    private(set) var bytes: Int = 0

    init(bytesMax: Int) { self.bytesMax = bytesMax }

    var isEmpty: Bool { order.isEmpty }
    /// A turn would start a request.
    var isReady: Bool { !isEmpty && counted < Self.countedMax }

    /// - Returns: nil if the loop is busy. Call `arrived` then.
    mutating func startIfQuiet() -> Ticket? {
        guard running < Self.quietMax, isEmpty else { return nil }
        running += 1
        return Ticket()
    }

    /// A caller may hold four times the bytes that are still free, so it cannot fill the queue alone.
    ///
    /// - Returns: nil if the request waits for a `turn`.
    mutating func arrived(_ request: Request, bytes size: Int, from name: String, now: UInt64)
        -> Step?
    {
        advance(to: now)
        let (own, ownCounted): (Int, Int) = callers[name].map { ($0.bytes, $0.counted) } ?? (0, 0)
        let isAlone: Bool = callers.count == 1 && counted < Self.countedMax
        if own == 0, ownCounted < Self.lightMax || isAlone { return .start(request, count(name)) }
        guard own + size <= 4 * (bytesMax - bytes) else { return .refuse(request) }
        if own == 0 { order.append(name) }
        callers[name]?.waiting.append((request, size, now))
        callers[name]?.bytes += size
        bytes += size
        return nil
    }

    /// Takes one request of each waiting caller in rotation. The loop should look at its sockets between turns, which
    /// are short while a caller without a queue is active.
    mutating func turn(now: UInt64) -> [Step] {
        advance(to: now)
        let length: Int = wasShared || callers.count > order.count ? Self.lightMax : Self.quietMax
        var (steps, passed): ([Step], Int) = ([], 0)
        while steps.count < length, passed < order.count, let name = order.popFirst() {
            guard let first = callers[name]?.waiting.first else { continue }
            let isLate: Bool = now >= first.since + Self.patience
            if isLate || counted < Self.countedMax || callers[name]?.counted ?? 0 < Self.lightMax {
                callers[name]?.waiting.removeFirst()
                callers[name]?.bytes -= first.bytes
                (bytes, passed) = (bytes - first.bytes, 0)
                steps.append(isLate ? .refuse(first.request) : .start(first.request, count(name)))
            } else {
                passed += 1
            }
            if callers[name]?.waiting.isEmpty == false { order.append(name) }
        }
        return steps
    }

    /// - Parameter wasRefused: it then counts until the end of its period. A client that retries at once would otherwise
    ///   keep the loop busy with refusals.
    mutating func finished(_ ticket: Ticket, wasRefused: Bool) {
        running -= 1
        guard let name = ticket.caller, ticket.period == period, !wasRefused else { return }
        counted -= 1
        callers[name]?.counted -= 1
    }

    private mutating func count(_ name: String) -> Ticket {
        (running, counted) = (running + 1, counted + 1)
        callers[name, default: Caller()].counted += 1
        return Ticket(caller: name, period: period)
    }

    private mutating func advance(to now: UInt64) {
        guard now / Self.period != period else { return }
        wasShared = !isEmpty && callers.count > order.count
        (period, counted) = (now / Self.period, 0)
        callers = callers.filter { $1.bytes > 0 }
        for name in order { callers[name]?.counted = 0 }
    }
}
