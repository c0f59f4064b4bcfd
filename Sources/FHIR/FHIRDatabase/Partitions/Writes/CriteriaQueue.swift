import Synchronization

/// Lets a member's requests that write by the same criteria run one at a time. Each attempt locks every partition that
/// it has searched, and only one of them can succeed, so concurrent attempts would mostly abort each other.
///
/// Correctness does not depend on it.
package final class CriteriaQueue: Sendable {
    /// One request's position. It lasts through the request's retries.
    final class Ticket: Sendable {
        static var current: Ticket? { FHIRContext.current?.values.ticket }
        /// The requests behind it wait for `timer`.
        fileprivate let entry = Mutex<(criteria: [Set<QueryItem>], timer: Task<Void, any Error>)?>(
            nil)
    }

    /// After this long, a request no longer delays others.
    package let waitMax = Mutex<Duration>(.seconds(20))

    private let last = Mutex<[Set<QueryItem>: Task<Void, any Error>]>([:])

    func withTicket<Value>(_ body: () async throws -> Value) async throws -> Value {
        let ticket = Ticket()
        defer {
            if let (criteria, timer) = ticket.entry.withLock(\.self) {
                last.withLock { last in
                    for one in criteria where last[one] == timer { last[one] = nil }
                }
                timer.cancel()
            }
        }
        return try await FHIRContext { $0.ticket = ticket }.run(body)
    }

    /// A request queues once, for all its criteria together, so there is no deadlock.
    ///
    /// - Returns: whether other requests came first.
    func waitForTurn(of writes: WriteSet) async -> Bool {
        guard !writes.guards.isEmpty, let ticket = Ticket.current,
            ticket.entry.withLock({ $0 == nil })
        else { return false }
        let written = Set(writes.resources.map(\.key))
        let contested = writes.guards.filter {
            $0.byPartition.count > 1
                && ($0.foundNothing || $0.match.map(written.contains) == true)
        }
        let criteria = Array(Set(contested.map(\.criteria)))
        guard !criteria.isEmpty else { return false }
        let timer = Task { try await Task.sleep(for: waitMax.withLock(\.self)) }
        ticket.entry.withLock { $0 = (criteria, timer) }
        let earlier = last.withLock { last in
            criteria.compactMap { last.updateValue(timer, forKey: $0) }
        }
        for other in earlier { _ = await other.result }
        return !earlier.isEmpty
    }
}
