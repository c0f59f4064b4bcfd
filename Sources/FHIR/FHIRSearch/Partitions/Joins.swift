import FHIRCore
import FHIRPath
import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore

/// What the inner part of a chain or `_has` matches, in one partition or in all.
package struct JoinPlan: Sendable {
    /// The key of `ranges` that stands for every partition.
    package static let everywhere = 0

    /// The matches, or a lower bound if `isCut`.
    package var count = 0
    /// They are too many to list, so the join tests each outer resource.
    package var isCut = false
    /// A chain's Patients, or the targets of `_has`.
    package var keys: [Bytes] = []
    /// By partition, the terms with which its resources may refer to a chain's matches.
    package var ranges: [Int: [TermRange]] = [:]
    /// The NHS numbers that a chain's Patients claim.
    package var numbers: [String] = []
    /// `keys` must be extended by the merged Patients.
    package var followsMerges = false
    /// For `_has`: an NHS number may link a resource to a Patient.
    package var followsNumbers = false

    package init() {}

    package mutating func add(_ other: JoinPlan) {
        count += other.count
        keys += other.keys
        numbers += other.numbers
        ranges.merge(other.ranges, uniquingKeysWith: +)
        isCut = isCut || other.isCut
        followsMerges = followsMerges || other.followsMerges
        followsNumbers = followsNumbers || other.followsNumbers
    }
}

/// The joins of a search that runs in every partition. Each partition first evaluates their inner parts on its own
/// resources, and then searches with the combined plans, so that it need not fetch the others' matches.
package final class Joins {
    private let plans: [String: JoinPlan]
    private let limit: Int?
    /// This partition's part of the joins that have no plan yet.
    package private(set) var found: [String: JoinPlan] = [:]
    /// A join depends on one of those, and needs another round.
    package private(set) var hasDeferred = false
    /// The joins that have been parsed, and those of them without a plan.
    private(set) var seen = (all: 0, unplanned: 0)

    /// - Parameter limit: of this partition's matches for a join without a plan. With 0, all count as too many.
    package init(_ plans: [String: JoinPlan], limit: Int? = nil) {
        (self.plans, self.limit) = (plans, limit)
    }

    /// - Parameter unplanned: `seen.unplanned` before the inner part was parsed.
    func plan(
        _ name: [String], after unplanned: Int?, _ evaluate: (_ limit: Int) throws -> JoinPlan
    ) rethrows -> JoinPlan {
        let id = name.map { "\($0.utf8.count):\($0)" }.joined()
        seen.all += 1
        if let plan = plans[id] { return plan }
        if seen.unplanned != unplanned {
            hasDeferred = true
        } else if let limit, found[id] == nil {
            found[id] = try evaluate(limit)
        }
        seen.unplanned += 1
        var open = JoinPlan()
        (open.isCut, open.followsNumbers) = (true, true)
        return open
    }
}

extension SearchView {
    /// For showing that no NHS number links resources. Beyond it, that is left open.
    private static let numberProofWorkMax = 5_000

    func planChain(
        _ parameter: Parameter, _ inner: [String: Criterion], identifies: Bool, limit: Int
    ) throws -> JoinPlan {
        var plan = JoinPlan()
        for (target, criterion) in inner.sorted(by: { $0.key < $1.key }) where !plan.isCut {
            let hits =
                try identifies && target == "Patient"
                ? unscreened { try ownMatches(target, criterion, limit, &plan) }
                : ownMatches(target, criterion, limit, &plan)
            for hit in hits {
                guard target == "Patient", let id = ResourceKey(hit.key)?.id else {
                    let test = try referenceTest(
                        parameter, to: unscreened { try hit.resource(in: self) })
                    plan.ranges[JoinPlan.everywhere, default: []] += (test.filters ?? []).map(
                        \.range)
                    continue
                }
                plan.keys.append(hit.key)
                plan.numbers += try patientRecords.claimedNumbers(of: id)
                plan.numbers += try patientRecords.mergedNumbers(of: id)
                let test = parser(parameter).local(LocalReference(type: target, id: id))
                for partition in try holders(named: [id], of: [parameter.type]) {
                    plan.ranges[partition, default: []] += (test.filters ?? []).map(\.range)
                }
            }
        }
        return plan
    }

    /// They hold in the view's own partition only.
    func filters(of plan: JoinPlan, _ parameter: Parameter) throws -> [TermFilter] {
        let literal = plan.ranges.values.joined().map { TermFilter(range: $0) }
        let hasOthers: Bool = try [Term.Tag.identifier, .url].contains {
            try reader.postings(in: .prefix(Term.make(parameter.id, $0))).next() != nil
        }
        guard hasOthers || registry != nil else { return literal }
        return try literal
            + patientRecords.filters(
                naming: plan.numbers, literals: registry == nil ? [] : plan.numbers,
                parser(parameter), isOwnOnly: true)
    }

    func planReverseChain(_ link: Parameter, _ inner: Criterion, to type: String, limit: Int) throws
        -> JoinPlan
    {
        var plan = JoinPlan()
        plan.keys = Array(try targets(of: ownMatches(link.type, inner, limit, &plan), link, type))
        plan.followsMerges = type == "Patient" && link.followsMerges
        plan.followsNumbers =
            try type != "Patient" || patientRecords.newest { try $0.mayHaveNumberedMerge() }
            || mayReferByNumber(link)
        return plan
    }

    /// `_has` for one Patient. It asks other partitions only where a marker or an NHS number leads there.
    func hasMatch(_ link: Parameter, _ inner: Criterion, forPatient id: String, _ plan: JoinPlan)
        throws -> Bool?
    {
        func refers(to ids: [String]) -> Criterion {
            criterion(
                link,
                .any(of: ids.map { parser(link).local(LocalReference(type: "Patient", id: $0)) }))
        }
        if try hasMatch(link.type, [refers(to: [id]), inner]) { return true }
        guard !plan.followsNumbers,
            try registry == nil || patientRecords.claimedNumbers(of: id).isEmpty
        else { return nil }
        guard link.followsMerges, let ids = try patientRecords.identity(ofPatient: id)?.ids,
            ids.count > 1
        else { return false }
        return try hasMatch(link.type, [refers(to: ids), inner])
    }

    /// None if they are too many.
    private func ownMatches(
        _ type: String, _ criterion: Criterion, _ limit: Int, _ plan: inout JoinPlan
    ) throws -> [Hit] {
        guard limit > 0 else {
            plan.isCut = true
            return []
        }
        let share = limits.workMax / 10 / max(1, limits.innerMatchesMax / limit)
        let found = try find(
            type, [criterion, .inOwnPartition], limit: limit + 1, workMax: work + share)
        plan.count += found.stoppedAt == nil ? found.hits.count : limit + 1
        guard found.stoppedAt != nil || found.hits.count > limit else { return found.hits }
        plan.isCut = true
        return []
    }

    private func mayReferByNumber(_ link: Parameter) throws -> Bool {
        try !isIndexed(link)
            || mayHave(link.type, .prefix(Term.make(link.id, .identifier), isExact: false)) {
                link.values(in: $0.node).contains {
                    if case .nhsNumber = $0 { true } else { false }
                }
            }
            || mayHave(link.type, .prefix(Term.make(link.id, .url), isExact: false)) { [self] in
                link.values(in: $0.node).contains { patientRecords.logicalNumber($0) != nil }
            }
    }

    private func mayHaveNumberedMerge() throws -> Bool {
        if try IdentityRecord.Kind.mergedByNumber.exists(in: reader.latest) { return true }
        return try mayHave("Patient", .prefix(PatientRecords.link.id, isExact: false)) { subject in
            guard let successor = subject.node.json.object.flatMap(PatientIdentity.successor) else {
                return false
            }
            return NHSNumber.isValid(successor) || NHSNumber.isValid(subject.id ?? "")
        }
    }

    private func mayHave(
        _ type: String, _ filter: TermFilter, where matches: @escaping (Subject) -> Bool
    ) throws -> Bool {
        let found = try asServer(.patientLookup) {
            try find(
                type, [Criterion(matches: matches, filters: [filter]), .inOwnPartition], limit: 1,
                workMax: work + Self.numberProofWorkMax)
        }
        return !found.hits.isEmpty || found.stoppedAt != nil
    }
}
