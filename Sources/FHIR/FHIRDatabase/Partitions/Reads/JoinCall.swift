import FHIRCore
import FHIRSearch
import Primitives
import RecordModel

/// One partition's part of the joins of a search that have no plan yet.
struct JoinCall: PartitionCall {
    struct Reply: WireValue {
        var plans: [String: JoinPlan]
        var hasDeferred: Bool
        var hasWithheld: Bool
    }

    static let kind = PartitionCallKind.joins
    /// Of the matches of one join.
    var limit: Int
    var search: SearchCall

    func run(on partition: Partition) async throws -> Reply {
        let target = try SearchTarget(path: search.path)
        return try await partition.withView(base: search.base) { view in
            let joins = Joins(search.joins, limit: limit)
            (view.now, view.joins) = (Int64(search.now), joins)
            var items = search.items
            _ = try Searcher(db: partition.db).parseSearch(target, &items, view)
            return Reply(
                plans: joins.found, hasDeferred: joins.hasDeferred,
                hasWithheld: view.holdReads?.hasWithheld == true)
        }
    }
}

extension SearchCall {
    /// Without the parts of the plans that concern other partitions.
    func narrowed(to partition: Int) -> SearchCall {
        var own = self
        for (name, plan) in joins {
            own.joins[name]?.ranges = plan.ranges.filter {
                [JoinPlan.everywhere, partition].contains($0.key)
            }
        }
        return own
    }

    /// Each partition gets a share of the limit on inner matches, and the whole limit if they are spread unevenly.
    ///
    /// - Returns: whether a recovery hold has withheld a resource.
    mutating func planJoins(on db: Database, at snapshot: PartitionSnapshot)
        async throws(FHIRFailure) -> Bool
    {
        let most = db.limits.search.innerMatchesMax
        var (limit, hasWithheld) = (most * 5 / 4 / db.layout.count + 1, false)
        var isOpen = items.contains {
            $0.name.contains(".") || $0.name.hasPrefix("_has:") || $0.name == "_filter"
        }
        if isOpen, db.layout.count >= 8, let dense = try await sampleJoins(on: db, at: snapshot) {
            // Only `_has` still needs a fact from every partition.
            guard dense.values.contains(where: { $0.followsMerges && !$0.followsNumbers }) else {
                var open = JoinPlan()
                (open.isCut, open.followsNumbers) = (true, true)
                joins = dense.mapValues { _ in open }
                return false
            }
            limit = 0
        }
        while isOpen {
            let calls = db.layout.all.map { ($0, JoinCall(limit: limit, search: narrowed(to: $0))) }
            let replies = try await db.call(Dictionary(uniqueKeysWithValues: calls), at: snapshot)
                .values
            var plans: [String: JoinPlan] = [:]
            for (name, part) in replies.flatMap(\.plans) {
                plans[name, default: JoinPlan()].add(part)
            }
            isOpen = replies.contains(where: \.hasDeferred)
            hasWithheld = hasWithheld || replies.contains(where: \.hasWithheld)
            for (name, var plan) in plans {
                if plan.count > most || limit == 0 {
                    (plan.isCut, plan.keys, plan.ranges, plan.numbers) = (true, [], [:], [])
                } else if plan.isCut {
                    (isOpen, limit) = (true, most)
                    continue
                } else if plan.followsMerges {
                    let ids = Set(plan.keys.compactMap { ResourceKey($0)?.id })
                    plan.keys = try await ViewRunner(db, at: snapshot).run(ViewOptions(base: base))
                    {
                        try $0.patientRecords.linked(to: ids)
                    }.value.map { KeptResource.key("Patient", $0) }
                }
                joins[name] = plan
            }
        }
        return hasWithheld
    }

    /// Patients are spread evenly, so two partitions with well over their share of the limit stand for all. A wrong guess costs
    /// time, and changes no result.
    ///
    /// - Returns: nil unless every join has too many inner matches.
    private func sampleJoins(on db: Database, at snapshot: PartitionSnapshot)
        async throws(FHIRFailure) -> [String: JoinPlan]?
    {
        let (most, last) = (db.limits.search.innerMatchesMax, db.layout.count)
        let call = JoinCall(limit: max(most * 5 / 4 / last, min(most, 16)), search: self)
        let replies = try await db.call([last - 1: call, last: call], at: snapshot)
        return replies.values.allSatisfy { !$0.hasDeferred && $0.plans.values.allSatisfy(\.isCut) }
            ? replies[last]?.plans : nil
    }
}

extension JoinCall {
    func write(to wire: inout ByteWriter) { wire.put(limit, search) }
    init(from wire: inout ByteReader) throws {
        self.init(limit: try wire.take(), search: try wire.take())
    }
}

extension JoinCall.Reply {
    func write(to wire: inout ByteWriter) { wire.put(plans, hasDeferred, hasWithheld) }
    init(from wire: inout ByteReader) throws {
        self.init(
            plans: try wire.take(), hasDeferred: try wire.take(), hasWithheld: try wire.take())
    }
}

extension JoinPlan: WireValue {
    func write(to wire: inout ByteWriter) {
        wire.put(count, isCut, keys, ranges, numbers, followsMerges, followsNumbers)
    }

    init(from wire: inout ByteReader) throws {
        self.init()
        (count, isCut, keys, ranges) = try (wire.take(), wire.take(), wire.take(), wire.take())
        (numbers, followsMerges, followsNumbers) = try (wire.take(), wire.take(), wire.take())
    }
}
