import FHIRSearch
import RecordModel

/// A call for the next results of one partition. `Database.gather` makes a page of them.
protocol PagedCall: PartitionCall where Reply: PagedReply {
    var count: Int { get set }
    var bytesMax: Int { get set }
    /// - Parameters:
    ///   - isLead: the reply must say which partitions are needed.
    ///   - isFirst: the partition has not replied yet.
    func part(for partition: Int, from cursor: Search.Cursor, isLead: Bool, isFirst: Bool) -> Self
}

protocol PagedReply {
    associatedtype Value: WireValue
    var page: PartitionPage<Value> { get set }
    /// By a recovery hold.
    var hasWithheld: Bool { get set }
    /// From the lead: the partitions that may have results.
    var partitions: [Int] { get }
    /// All that the partition has read, also by lookups.
    var snapshot: PartitionSnapshot { get }
    /// Makes the further calls read the partition as this one has.
    func pin(_ partition: Int, in snapshot: inout PartitionSnapshot)
    /// Adds what another partition's first reply says, apart from its page.
    mutating func add(_ other: Self)
}

/// One page of a whole base.
struct Gathered<Reply: PagedReply> {
    /// The sum of the replies, with the merged page.
    var reply: Reply
    /// Of the partitions that have more results.
    var cursors: [Int: Search.Cursor] = [:]
    /// The states in which the partitions were read. It is empty for a plain base, as `partitions` is.
    var snapshot = PartitionSnapshot()
    /// Those that were asked.
    var partitions: [Int] = []
    /// The part of the offset that the time has not sufficed for.
    var toSkip = 0
}

extension Gathered {
    /// The only partition of a plain base gives the page as it is.
    init(whole reply: Reply) {
        self.init(reply: reply, cursors: reply.page.next.map { [PartitionLayout.first: $0] } ?? [:])
    }
}

extension Database {
    /// Asks the partitions that may have results until the page is complete, or the time of a search has passed.
    ///
    /// - Parameters:
    ///   - start: its cursors, or else its offset, say where the page starts.
    ///   - lead: without cursors it is asked first, and says which others are needed. nil asks all.
    @_semantics("optimize.sil.specialize.generic.never")
    func gather<Call: PagedCall>(
        _ call: Call, from start: PagePosition = PagePosition(),
        at given: PartitionSnapshot = PartitionSnapshot(), lead: Int? = nil
    ) async throws(FHIRFailure) -> Gathered<Call.Reply> {
        if hasWholeViews {
            let only: Call = call.part(
                for: PartitionLayout.first, from: start.onlyCursor, isLead: false, isFirst: true)
            return Gathered(whole: try await replica.run(only))
        }
        var merged = MergedPage<Call.Reply.Value>(
            skipping: start.skipped, count: call.count, bytesMax: call.bytesMax)
        var (snapshot, hasWithheld): (PartitionSnapshot, Bool) = (given, false)
        var firstReplies: [Int: Call.Reply] = [:]
        func ask(_ cursors: [Int: Search.Cursor], isLead: Bool = false) async throws(FHIRFailure) {
            var calls: [Int: Call] = [:]
            for (partition, cursor) in cursors {
                var one: Call = call.part(
                    for: partition, from: cursor, isLead: isLead,
                    isFirst: firstReplies[partition] == nil)
                (one.count, one.bytesMax) = merged.share(among: cursors.count)
                calls[partition] = one
            }
            let received: [Int: Call.Reply] = try await callForPage(calls, at: snapshot)
            for (partition, reply) in received {
                merged.add(reply.page, of: partition, from: cursors[partition] ?? .offset(0))
                firstReplies[partition] = firstReplies[partition] ?? reply
                hasWithheld = hasWithheld || reply.hasWithheld
                reply.pin(partition, in: &snapshot)
            }
            for reply in received.values { snapshot.add(reply.snapshot) }
        }

        var wanted: [Int: Search.Cursor] = start.cursors
        if wanted.isEmpty {
            var needed: [Int] = Array(layout.all)
            if let lead {
                try await ask([lead: .offset(0)], isLead: true)
                needed = firstReplies[lead]?.partitions.filter { $0 != lead } ?? []
            }
            for partition in needed { wanted[partition] = .offset(0) }
        }
        let end: ContinuousClock.Instant = searchEnd
        repeat {
            try await ask(wanted)
            wanted = merged.advance()
            // The page ends while the request has work left for its includes.
        } while !wanted.isEmpty && ContinuousClock.now < end && workLeft > limits.requestWorkMax / 2

        let asked: [Int] = firstReplies.keys.sorted()
        let replies: [Call.Reply] = asked.compactMap { firstReplies[$0] }
        var sum: Call.Reply = replies.dropFirst().reduce(into: replies[0]) { $0.add($1) }
        (sum.page, sum.hasWithheld) = (PartitionPage(items: merged.items), hasWithheld)
        return Gathered(
            reply: sum, cursors: merged.cursors, snapshot: snapshot, partitions: asked,
            toSkip: merged.toSkip)
    }
}
