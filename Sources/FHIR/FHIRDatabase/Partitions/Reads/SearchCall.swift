import AccessModel
import FHIRCore
import FHIRSearch
import Primitives
import RecordModel

/// One partition's part of a search, without the includes.
struct SearchCall: PagedCall {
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

    struct Reply: WireValue, PagedReply {
        var page = PartitionPage<Match>()
        var snapshot = PartitionSnapshot()
        /// With `findsPartitions`: those that may have matches.
        var partitions: [Int] = []
        var types: [String] = []
        var unknown: [QueryItem] = []
        var total = 0
        var guards: [DerivedGuard] = []
        /// For the audit log: the patients that chains have selected, and those of the resources in `doubts`.
        var chained: [String] = []
        /// With `namesCounted`: the patients of the counted matches; nil if they are many.
        var counted: [String]?
        var plan = ""
        /// A recovery hold has withheld a resource, or may affect a condition's match.
        var hasWithheld = false
        var metHolds = false
        var hasPassedDamage = false
        /// Notices of codes that could not be judged.
        var doubts: [String] = []
        /// That of the view. Only a plain base needs it, so it is not sent.
        var revision = Revision.none

        var matches: [Resource] { page.items.map(\.value.resource) }

        func pin(_ partition: Int, in pinned: inout PartitionSnapshot) {
            pinned.revisions[partition] = snapshot.revisions[partition]
        }

        mutating func add(_ other: Reply) {
            // Guards on terms suffice only if every partition has its index.
            let isIndexed: Bool = [guards, other.guards].allSatisfy {
                $0.first?.isOfDirectory == false
            }
            guards = (guards + other.guards).filter { isIndexed || $0.isOfDirectory }
            snapshot.revisions.merge(other.snapshot.revisions, uniquingKeysWith: min)
            total += other.total
            chained += other.chained
            counted = counted.flatMap { own in other.counted.map { own + $0 } }
            metHolds = metHolds || other.metHolds
            hasPassedDamage = hasPassedDamage || other.hasPassedDamage
            doubts += other.doubts.filter { [doubts] in !doubts.contains($0) }
        }
    }

    static let kind = PartitionCallKind.search

    /// Below the base.
    var path: String
    var base: String
    var items: [QueryItem]
    /// As in `PagePosition`.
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
    /// It changes no result, and is not sent to another member.
    var resultForm: Resource.Form = .tree

    func part(for partition: Int, from cursor: Search.Cursor, isLead: Bool, isFirst: Bool) -> Self {
        var one: SearchCall = narrowed(to: partition)
        (one.cursor, one.findsPartitions) = (cursor, isLead)
        if !isFirst { one.total = .none }
        return one
    }

    func run(on partition: Partition) async throws -> Reply {
        let target: SearchTarget = try mode == .condition ? .type(path) : SearchTarget(path: path)
        var replica: Partition = partition
        // An identifier also finds a held resource, which would otherwise be created again.
        if mode == .condition, partition.db.holdMode < .unscreened,
            items.allSatisfy({ Screen.identifyingCodes.contains($0.name) })
        {
            replica.db = partition.db.relaxingHolds(to: .unscreened)
        }
        let isLevelSix: Bool = partition.db.clusterLevel >= .six
        var (reply, snapshot) = try await ViewRunner(replica).run(
            ViewOptions(base: base, isOptimistic: true)
        ) { [searcher = Searcher(db: partition.db)] view in
            var reply = Reply()
            let search: Search = try parse(target, in: view, by: searcher, into: &reply)
            if let clues = try evaluate(search, in: view, by: searcher, into: &reply) {
                reply.counted = try view.patientRecords.patients(from: clues).ids
            }
            reply.guards += (view.partitions?.directoryReads ?? []).map {
                DerivedGuard(keyPrefix: $0, clauses: [], since: view.revision)
            }
            if mode != .condition { reply.plan = view.plan.description }
            reply.hasWithheld = view.holdReads.map { $0.hasWithheld || mode == .condition } == true
            reply.metHolds = view.hasMetMarks || view.hasMetInvalidated
            reply.hasPassedDamage = isLevelSix && view.flaws?.hasPassedDamage == true
            if !isLevelSix { reply.doubts = [] }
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

    func parse(
        _ target: SearchTarget, in view: SearchView, by searcher: Searcher, into reply: inout Reply
    ) throws -> Search {
        view.resultForm = resultForm
        if now > 0 { view.now = Int64(now) }
        if !joins.isEmpty { view.joins = Joins(joins) }
        var search: Search
        if mode == .condition {
            view.partitions?.directoryReads = []
            search = try view.condition(items, on: path)
            guard search.caveatOnNestedCodes == nil else {
                throw FHIRFailure(
                    .unmetCondition, .processing,
                    "Nothing was done, because a code that cannot be judged would go unnoticed within a chain, _has or a compound _filter. Search first, and write by id"
                )
            }
            if view.isIndexed { reply.guards = search.guards }
        } else {
            view.flaws?.warnInsteadOfFailing()
            reply.unknown = items
            if searcher.db.access.grant.patient == nil, case .resources(let scope) = target,
                scope.compartment == nil
            {
                (view.terminology as? ViewRelease)?.listsCodes = !items.contains {
                    $0.name == "_id" || WithheldProbe.patientNames.contains($0.name)
                }
            }
            search = try searcher.parseSearch(target, &reply.unknown, view)
            reply.types = search.types
        }
        if mode != .all, !view.traits.isAllLocal {
            if findsPartitions { reply.partitions = Array(try search.partitions()) }
            search.keepToOwnPartition()
        }
        if mode != .condition { reply.chained = searcher.chainedPatients(in: view) }
        reply.revision = view.revision
        return search
    }

    /// Finds the page and the total.
    ///
    /// - Returns: with `namesCounted`, the patients that the total tells of; nil if they are many.
    func evaluate(
        _ search: Search, in view: SearchView, by searcher: Searcher, into reply: inout Reply
    ) throws -> PatientClues? {
        if count > 0 { reply.page = try page(of: search, in: view.partitions?.own) }
        if cursor == .offset(0) { try noteDoubts(of: search, in: view, into: &reply) }
        guard total != .none else { return nil }
        let hasAll: Bool = count > 0 && cursor == .offset(0) && reply.page.next == nil
        reply.total =
            try hasAll
            ? reply.page.items.count { countedTypes?.contains($0.value.resource.key.type) != false }
            : search.count(of: countedTypes, estimating: total == .estimate)
        // The audit log has the matches of a page that is shown. A merge may leave some of them out.
        let isShown: Bool = view.traits.isAllLocal && (hasAll || reply.total == 0)
        return try namesCounted && !isShown
            ? searcher.countedPatients(reply.total, by: search) : nil
    }

    private func noteDoubts(of search: Search, in view: SearchView, into reply: inout Reply) throws
    {
        let doubts: Search.Doubts = try search.doubts(
            hasSeenAll: count > 0 && reply.page.next == nil)
        if mode == .condition, !doubts.notices.isEmpty {
            // The caller need not be allowed to read the resources, so they are not named.
            throw FHIRFailure(
                .unmetCondition, .processing,
                "Nothing was done, because the criteria depend on a code that cannot be judged. A search with them names it"
            )
        }
        reply.doubts = doubts.notices + (search.caveatOnNestedCodes.map { [$0] } ?? [])
        guard !doubts.resources.isEmpty else { return }
        var clues = PatientClues()
        for resource in doubts.resources { clues.add(resource.tree, key: resource.record.key) }
        reply.chained += try view.patientRecords.patients(from: clues).ids
    }

    /// - Parameter partition: nil if the page will not be merged.
    private func page(of search: Search, in partition: Int?) throws -> PartitionPage<Match> {
        let found = try search.page(from: cursor, count: count, bytesMax: bytesMax)
        guard let partition else {
            let items: [PartitionPage<Match>.Item] = found.matches.map {
                .init(value: Match(resource: $0), order: [], bytes: 0, cursor: .after($0.position))
            }
            return PartitionPage(items: items, next: found.next)
        }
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

extension DerivedGuard {
    /// Whether it is on claims or markers.
    var isOfDirectory: Bool { keyPrefix.first == UInt8(ascii: "$") }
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
        let isLevelSix: Bool = hasPassedDamage || !doubts.isEmpty
        if hasWithheld || metHolds || isLevelSix { wire.put(hasWithheld, metHolds) }
        if isLevelSix { wire.put(hasPassedDamage, doubts) }
    }

    init(from wire: inout ByteReader) throws {
        self.init(
            page: try wire.take(), snapshot: try wire.take(), partitions: try wire.take(),
            types: try wire.take(), unknown: try wire.take(), total: try wire.take(),
            guards: try wire.take(), chained: try wire.take(), counted: try wire.takeOptional(),
            plan: try wire.take(), hasWithheld: try wire.remaining > 0 && Bool(from: &wire),
            metHolds: try wire.remaining > 0 && Bool(from: &wire),
            hasPassedDamage: try wire.remaining > 0 && Bool(from: &wire))
        if wire.remaining > 0 { doubts = try wire.take() }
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
