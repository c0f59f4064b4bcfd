import NIOCore
import Synchronization

/// The limit on memory for requests and responses, shared by all listeners of a process.
///
/// When a reservation does not fit, the budget evicts reservations whose bytes wait for a client:
/// first the stalled ones, longest stalled first, then those more than twice as large as the one
/// that asks, largest first. If that would not free enough, nothing is evicted and the reservation
/// is refused. A client that holds memory therefore loses it before other clients are refused.
///
/// The memory of a `RequestAccount` cannot be evicted, so large ones have shares: the largest may take half of the budget,
/// and the others three eighths together. The largest can therefore finish while the others are refused. They leave the
/// last eighth to small requests, and evict only stalled clients.
package final class MemoryBudget: Sendable {
    /// What reserved bytes are used for.
    package enum Use: String, CaseIterable, Sendable {
        /// Requests that the client has not finished sending.
        case receiving
        /// Bytes that wait for the server. They are never evicted.
        case processing
        /// Responses that the client has not read.
        case sending
    }

    package struct Statistics: Sendable {
        package var bytes: [Use: Int] = [:]
        package var refusals = 0
        package var evictions = 0
    }

    private struct Entry {
        var use: Use
        var bytes = 0
        var lastProgress: NIODeadline
        var isEvicted = false
        var evict: (@Sendable () -> Void)?

        /// Evicted bytes count as free at once: their owner releases them on its next turn.
        var countedBytes: Int { isEvicted ? 0 : bytes }

        func isStalled(now: NIODeadline) -> Bool {
            now - lastProgress >= (use == .receiving ? requestStallTime : responseStallTime)
        }
    }

    private struct State {
        /// Reservations of more than zero bytes.
        var entries: [ObjectIdentifier: Entry] = [:]
        /// The sum of the entries' `countedBytes`.
        var usedBytes = 0
        /// The bytes of the accounts above a 256th of the budget.
        var largeRequests: [ObjectIdentifier: Int] = [:]
        var refusals = 0
        var evictions = 0

        /// Of all but the largest, if this one had that size.
        func sharedBytes(with id: ObjectIdentifier, at bytes: Int) -> Int {
            let others = largeRequests.lazy.filter { $0.key != id }.map(\.value)
            return others.reduce(bytes, +) - others.reduce(bytes, max)
        }
    }

    /// Time without progress after which a request or a response counts as stalled. It matters only
    /// while the budget is full.
    static let requestStallTime = TimeAmount.milliseconds(100)
    static let responseStallTime = TimeAmount.seconds(1)

    package let limitBytes: Int
    private let now: @Sendable () -> NIODeadline
    private let state = Mutex(State())

    package init(limitBytes: Int = .max, now: @escaping @Sendable () -> NIODeadline = { .now() }) {
        self.limitBytes = limitBytes
        self.now = now
    }

    /// The memory of one request. The least is enough to replace the largest resource.
    package var requestBytesMax: Int { max(limitBytes / 2, 192 << 20) }

    /// For error messages.
    package var exhaustedMessage: String {
        "the server is overloaded: its memory for requests and responses is exhausted "
            + "(--request-memory-bytes is \(limitBytes)); retry later or at another member"
    }

    package var statistics: Statistics {
        state.withLock { state in
            var statistics = Statistics(refusals: state.refusals, evictions: state.evictions)
            for entry in state.entries.values {
                statistics.bytes[entry.use, default: 0] += entry.bytes
            }
            return statistics
        }
    }

    /// - Parameter force: take the bytes even if they do not fit.
    /// - Returns: false if nothing changed because the bytes do not fit.
    func resize(_ reservation: MemoryReservation, to bytes: Int, force: Bool) -> Bool {
        let id = ObjectIdentifier(reservation)
        let now = now()
        var evictions: [@Sendable () -> Void] = []
        let isResized = state.withLock { state in
            var entry =
                state.entries[id]
                ?? Entry(use: reservation.use, lastProgress: now, evict: reservation.evict)
            let growth = bytes - entry.bytes
            let yields: Bool = reservation.canWait && bytes > limitBytes / 256
            let isLarge: Bool = yields && reservation.isOfRequest
            if growth > 0 {
                // Nothing that the others hold within their shares may keep the largest from finishing.
                let hasShare: Bool =
                    isLarge && state.largeRequests.values.contains { $0 > entry.bytes }
                let room: Int = limitBytes - (hasShare || yields && !isLarge ? limitBytes / 8 : 0)
                let missing = growth - (room - state.usedBytes)
                let victims: [ObjectIdentifier]? =
                    if entry.isEvicted
                        || hasShare && state.sharedBytes(with: id, at: bytes) > limitBytes / 8 * 3
                    {
                        nil
                    } else if missing > 0 {
                        Self.victims(
                            in: state, toFree: missing, for: id, of: yields ? .max : bytes,
                            now: now)
                    } else {
                        []
                    }
                guard victims != nil || force else {
                    state.refusals += 1
                    return false
                }
                evictions = (victims ?? []).compactMap { Self.evict($0, in: &state) }
            }
            // More unread responses are no sign that the client reads.
            if entry.use != .sending || growth < 0 { entry.lastProgress = now }
            state.usedBytes -= entry.countedBytes
            entry.bytes = bytes
            state.usedBytes += entry.countedBytes
            state.entries[id] = bytes > 0 ? entry : nil
            if reservation.isOfRequest { state.largeRequests[id] = isLarge ? bytes : nil }
            return true
        }
        for evict in evictions { evict() }
        return isResized
    }

    func release(_ id: ObjectIdentifier) {
        // Returned, so that the entry's closure is destroyed outside the lock.
        _ = state.withLock { state in
            let entry = state.entries.removeValue(forKey: id)
            state.usedBytes -= entry?.countedBytes ?? 0
            state.largeRequests[id] = nil
            return entry
        }
    }

    func recordProgress(of id: ObjectIdentifier) {
        let now = now()
        state.withLock { $0.entries[id]?.lastProgress = now }
    }

    func isEvicted(_ id: ObjectIdentifier) -> Bool {
        state.withLock { $0.entries[id]?.isEvicted ?? false }
    }

    private static func evict(
        _ id: ObjectIdentifier, in state: inout State
    ) -> (@Sendable () -> Void)? {
        guard let entry = state.entries[id] else { return nil }
        state.entries[id]?.isEvicted = true
        state.usedBytes -= entry.countedBytes
        state.evictions += 1
        return entry.evict
    }

    /// - Returns: nil if evicting every candidate would not free `missing` bytes.
    private static func victims(
        in state: State, toFree missing: Int, for requester: ObjectIdentifier, of bytes: Int,
        now: NIODeadline
    ) -> [ObjectIdentifier]? {
        var stalled: [(id: ObjectIdentifier, entry: Entry)] = []
        var larger: [(id: ObjectIdentifier, entry: Entry)] = []
        for (id, entry) in state.entries
        where id != requester && entry.evict != nil && !entry.isEvicted {
            if entry.isStalled(now: now) {
                stalled.append((id, entry))
            } else if entry.bytes / 2 > bytes {
                larger.append((id, entry))
            }
        }
        stalled.sort { $0.entry.lastProgress < $1.entry.lastProgress }
        larger.sort { $0.entry.bytes > $1.entry.bytes }
        var victims: [ObjectIdentifier] = []
        var freed = 0
        for (id, entry) in stalled + larger {
            victims.append(id)
            freed += entry.bytes
            if freed >= missing { return victims }
        }
        return nil
    }
}
