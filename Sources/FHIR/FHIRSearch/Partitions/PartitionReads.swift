import Primitives
import RecordModel

/// What one run of a view knows of the other partitions, and what it still needs from them.
///
/// A view never waits. A lookup without a reply finds nothing and is noted. The caller then discards the result,
/// fetches the replies and runs the view again, until it needs no more.
package final class PartitionReads {
    package struct Request: Hashable, Sendable {
        package var partition: Int
        package var lookup: Lookup
        /// Disregards the revision of an earlier page.
        package var isNewest: Bool

        package init(partition: Int, lookup: Lookup, isNewest: Bool = false) {
            (self.partition, self.lookup, self.isNewest) = (partition, lookup, isNewest)
        }
    }

    package struct Known: Sendable {
        package var replies: [Request: Lookup.Reply] = [:]
        package var definitions: SharedDefinitions?
        /// The revisions come from an earlier request.
        package var isPast = false
        /// The partitions that have replied that they have recovery holds.
        var holding: Set<Int> = []
        var restoreTime: Int64?

        package init() {}

        /// A reply to `record` may bring a second record, which then needs no lookup of its own.
        package mutating func add(_ reply: Lookup.Reply, to request: Request) {
            replies[request] = reply
            if reply.hasHolds { holding.insert(request.partition) }
            restoreTime = restoreTime ?? reply.restoreTime
            guard case .record = request.lookup, reply.versions.count == 2 else { return }
            var (other, rest) = (request, reply)
            replies[request]?.versions = [rest.versions.removeFirst()]
            other.lookup = .record(rest.versions[0].key)
            replies[other] = rest
        }
    }

    /// Ends a run early.
    private struct Incomplete: Error {}

    package let layout: PartitionLayout
    /// The partition of the view's reader; nil if it has none.
    package let own: Int?
    package private(set) var missing: Set<Request> = []
    /// The lookups so far that had no reply, and those whose reply was only a sample, with repeats. A step that waits for
    /// another compares them before and after that. If it waited for `missing` to be empty, each run would allow one such step.
    private(set) var unanswered: Int = 0
    private(set) var sampled: Int = 0
    package private(set) var lacksDefinitions = false
    /// If set, it collects the absent claims and the prefixes of the markers that have spared the view some partitions.
    package var directoryReads: Set<Bytes>?
    let known: Known

    package init(_ layout: PartitionLayout, own: Int?, _ known: Known) {
        (self.layout, self.own, self.known) = (layout, own, known)
    }

    func reply(to request: Request) throws -> Lookup.Reply? {
        if let reply = known.replies[request] {
            if reply.isTooLarge { sampled += 1 }
            return reply
        }
        unanswered += 1
        missing.insert(request)
        // A scan whose matches all await replies would never fill its page. The bound doubles with each run.
        guard missing.count < 256 + known.replies.count else { throw Incomplete() }
        return nil
    }

    package func definitions() throws -> SharedDefinitions {
        if let definitions = known.definitions { return definitions }
        lacksDefinitions = true
        throw Incomplete()
    }
}
