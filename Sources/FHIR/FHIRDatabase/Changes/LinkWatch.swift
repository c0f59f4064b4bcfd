import FHIRSearch
import RecordModel
import Synchronization

/// Tells the idle followers of a base in one member whether a source of their links has moved on.
///
/// They share one poll of each source in each interval. If each polled by itself, an idle base would make a call for each
/// Subscription and each pair of partitions.
package final class LinkWatch: Sendable {
    private struct State {
        var dueAt: ContinuousClock.Instant?
        /// By source, apart from those that did not respond.
        var ends: [Int: (revision: Revision, floor: Revision)] = [:]
    }

    /// The other followers come back this much later than the one that polls, so that they find its results.
    private static let pollTime: Duration = .milliseconds(200)

    private let state = Mutex(State())

    /// - Returns: when to ask again; nil if the follower must read on.
    fileprivate func nextCheck(
        of place: ChangePlace, in partition: Partition, every interval: Duration,
        at now: ContinuousClock.Instant
    ) async -> ContinuousClock.Instant? {
        let (isDue, next): (Bool, ContinuousClock.Instant) = state.withLock {
            if let due = $0.dueAt, now < due { return (false, due + Self.pollTime) }
            $0.dueAt = now + interval
            return (true, now + interval)
        }
        if isDue {
            var ends: [Int: (revision: Revision, floor: Revision)] = [:]
            func poll(_ source: Int) async -> Int? {
                let reply = try? await partition.send(LinkCall(before: ChangePoint()), to: source)
                ends[source] = reply.map { ($0.end, $0.floor) }
                return reply?.partitions
            }
            _ = await poll(partition.number)
            await partition.forEachOtherSource(
                withRegistry: place.others == partition.db.layout.count, poll)
            state.withLock { [ends] in $0.ends = ends }
        }
        // Writes of cursors count too, because retention must not pass the follower's place.
        let isBehind: Bool = state.withLock(\.ends).contains { source, end in
            source != partition.number
                && (place.before.revisions[source] != end.revision
                    || place.floors[source] != end.floor)
        }
        return isBehind ? nil : next
    }
}

/// A source is a partition of the base, or of the registry's (`ChangePoint`).
extension Partition {
    /// As in `LinkWatch`.
    package func nextLinkCheck(
        of place: ChangePlace, every interval: Duration, at now: ContinuousClock.Instant
    ) async -> ContinuousClock.Instant? {
        await (db.linkWatch ?? caches.links).nextCheck(
            of: place, in: self, every: interval, at: now)
    }

    /// Calls `body` for each other source. It returns the number of partitions of that source's base, if it knows it.
    func forEachOtherSource(withRegistry: Bool, _ body: (Int) async throws -> Int?) async rethrows {
        guard db.clusterLevel >= .six else { return }
        for other in db.layout.all where other != number { _ = try await body(other) }
        guard withRegistry, let count = try await body(-PartitionLayout.first) else { return }
        for other in stride(from: 2, through: count, by: 1) { _ = try await body(-other) }
    }

    func send(_ given: LinkCall, to source: Int) async throws -> LinkCall.Reply {
        let server: Database = db.asServer(.policyFacts)
        guard source != number else { return try await run(given) }
        guard source < 0, let registry = RemoteRegistry(server) else {
            return try await server.call(given, in: source)
        }
        var call: LinkCall = given
        (call.forwardTo, call.before, call.after) = (
            -source, given.before.ofRegistry, given.after?.ofRegistry
        )
        call.interest = LinkInterest(
            followsNumbers: given.interest.followsNumbers,
            followsProtection: given.interest.followsProtection)
        return try await registry.send(call)
    }
}
