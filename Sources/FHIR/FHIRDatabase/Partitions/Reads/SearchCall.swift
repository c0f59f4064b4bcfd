import FHIRSearch
import Primitives
import RecordModel

/// One partition's part of a search, without the includes.
struct SearchCall: PartitionCall {
    enum Mode: Int {
        /// The matches in this partition.
        case own
        /// The same for the criteria of a conditional interaction.
        case condition
        /// All matches. For one patient's record, which has few resources elsewhere.
        case all
    }

    enum Total: Int { case none, estimate, accurate }

    struct Match: WireValue { var resource: Resource }

    struct Reply: WireValue {
        var page = PartitionPage<Match>()
        var snapshot = PartitionSnapshot()
        /// With `findsPartitions`: those that may have matches.
        var partitions: [Int] = []
        var types: [String] = []
        var unknown: [QueryItem] = []
        var total = 0
        var guards: [DerivedGuard] = []
        /// For the audit log: the patients that chains have selected.
        var chained: [String] = []
        /// With `namesCounted`: the patients of the counted matches; nil if they are many.
        var counted: [String]?
        var plan = ""
        /// A recovery hold has withheld a resource, or may affect a condition's match.
        var hasWithheld = false
        var metHolds = false
    }

    static let kind = PartitionCallKind.search

    /// Below the base.
    var path: String
    var base: String
    var items: [QueryItem]
    var now: Int
    var mode = Mode.own
    var cursor = Search.Cursor.offset(0)
    var count = 0
    var bytesMax = 0
    var total = Total.none
    /// The types to count; nil for all.
    var countedTypes: [String]?
    var namesCounted = false
    var findsPartitions = false
    var joins: [String: JoinPlan] = [:]

    func run(on partition: Partition) async throws -> Reply {
        let (target, searcher) = (try SearchTarget(path: path), Searcher(db: partition.db))
        var (reply, snapshot) = try await ViewRunner(partition).run(
            ViewOptions(base: base, isOptimistic: true)
        ) {
            view in
            var reply = Reply(unknown: items)
            view.now = Int64(now)
            if !joins.isEmpty { view.joins = Joins(joins) }
            if mode == .condition { view.partitions?.directoryReads = [] }
            // An identifier also finds a held resource, which would otherwise be created again.
            if mode == .condition, items.allSatisfy({ Screen.identifyingCodes.contains($0.name) }) {
                view.screen?.holds = nil
            }
            var search =
                try mode == .condition
                ? view.condition(items, on: target.typeName ?? "")
                : searcher.parseSearch(target, &reply.unknown, view)
            if mode == .condition, view.isIndexed { reply.guards = search.guards }
            if mode != .all {
                if findsPartitions { reply.partitions = Array(try search.partitions()) }
                search.keepToOwnPartition()
            }
            (reply.types, reply.chained) = (search.types, searcher.chainedPatients(in: view))
            if count > 0 {
                reply.page = try page(of: search, in: partition.number)
            }
            if total != .none {
                reply.total = try search.count(of: countedTypes, estimating: total == .estimate)
                if namesCounted, let clues = try searcher.countedPatients(reply.total, by: search) {
                    reply.counted = try view.patientRecords.patients(from: clues).ids
                }
            }
            reply.guards += (view.partitions?.directoryReads ?? []).map {
                DerivedGuard(keyPrefix: $0, clauses: [], since: view.revision)
            }
            reply.plan = view.plan.description
            reply.hasWithheld = view.holdReads.map { $0.hasWithheld || mode == .condition } == true
            reply.metHolds = view.hasMetMarks || view.hasMetInvalidated
            return reply
        }
        if findsPartitions, mode == .own, !reply.partitions.isEmpty,
            !reply.partitions.contains(partition.number)
        {
            // It has only said where the matches are.
            snapshot.readings[partition.number]?.hasContent = false
        }
        reply.snapshot = snapshot
        return reply
    }

    private func page(of search: Search, in partition: Int) throws -> PartitionPage<Match> {
        let found = try search.page(from: cursor, count: count, bytesMax: bytesMax)
        let order: [Bytes] =
            try mode == .all
            ? found.matches.map { _ in [] } : search.order(of: found.matches, in: partition)
        // A sorted page can continue only after a match of this partition.
        var offset: Int?
        if mode == .all, !search.isByPosition, case .offset(let start) = cursor { offset = start }
        let items: [PartitionPage<Match>.Item] = found.matches.enumerated().map {
            number, resource in
            PartitionPage.Item(
                value: Match(resource: Resource(resource, from: partition)), order: order[number],
                bytes: resource.record.value.count,
                cursor: offset.map { .offset($0 + number + 1) } ?? .after(resource.position))
        }
        return PartitionPage(
            items: items, next: offset == nil || found.next == nil ? found.next : items.last?.cursor
        )
    }
}

extension SearchCall.Mode: WireValue {}
extension SearchCall.Total: WireValue {}

extension SearchCall {
    func write(to wire: inout ByteWriter) {
        wire.put(
            path, base, items, now, mode, cursor, count, bytesMax, total, countedTypes,
            namesCounted, findsPartitions)
        if !joins.isEmpty { wire.put(joins) }
    }

    init(from wire: inout ByteReader) throws {
        self.init(
            path: try wire.take(), base: try wire.take(), items: try wire.take(),
            now: try wire.take(), mode: try wire.take(), cursor: try wire.take(),
            count: try wire.take(), bytesMax: try wire.take(), total: try wire.take(),
            countedTypes: try wire.takeOptional(), namesCounted: try wire.take(),
            findsPartitions: try wire.take())
        if wire.remaining > 0 { joins = try wire.take() }
    }
}

extension SearchCall.Reply {
    func write(to wire: inout ByteWriter) {
        wire.put(page, snapshot, partitions, types, unknown, total, guards, chained, counted, plan)
        if hasWithheld || metHolds { wire.put(hasWithheld, metHolds) }
    }

    init(from wire: inout ByteReader) throws {
        self.init(
            page: try wire.take(), snapshot: try wire.take(), partitions: try wire.take(),
            types: try wire.take(), unknown: try wire.take(), total: try wire.take(),
            guards: try wire.take(), chained: try wire.take(), counted: try wire.takeOptional(),
            plan: try wire.take(), hasWithheld: try wire.remaining > 0 && Bool(from: &wire),
            metHolds: try wire.remaining > 0 && Bool(from: &wire))
    }
}

extension SearchCall.Match {
    func write(to wire: inout ByteWriter) { wire.put(resource.record, resource.position) }

    init(from wire: inout ByteReader) throws {
        guard let resource = Resource(try wire.take(), position: try wire.take()) else {
            throw wire.invalid
        }
        self.init(resource: resource)
    }
}
