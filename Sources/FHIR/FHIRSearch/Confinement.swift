import FHIRCore
import FHIRPath
import FHIRSchema
import JSON
import Primitives
import RecordModel
import RecordStore

/// Limits a view to some resources. Searches, chains, `_has`, includes and counts then behave as if the others did not
/// exist. It serves one view, on one thread.
package final class Confinement {
    /// A set of resources of one type.
    package struct Rule: Hashable, Sendable {
        package enum Membership: Hashable, Sendable {
            case any
            /// The record of the Patient with this id.
            case patient(String, PatientRecords.Extent)
            /// The versions that have this record term.
            case term(IndexTerm)
        }

        package struct Filter: Hashable, Sendable {
            let name: String
            let value: String

            /// nil unless the resource's own content decides the filter: `_id`, or one of R4's token, reference and
            /// uri parameters for the type. The only modifier is `:not`.
            package init?(name: String, value: String, of type: String) {
                let isNegated = name.hasSuffix(":not")
                let code = isNegated ? String(name.dropLast(4)) : name
                let kind: Parameter.Kind? =
                    code == "_id" ? .token : Parameter.standard(code, of: type)?.kind
                guard kind == .token || !isNegated && (kind == .reference || kind == .uri) else {
                    return nil
                }
                self.name = name
                self.value = value
            }
        }

        package var membership: Membership
        package var filters: [Filter]

        package init(_ membership: Membership, filters: [Filter] = []) {
            self.membership = membership
            self.filters = filters
        }
    }

    enum Reach {
        case nothing, everything
        case matching(Criterion)
    }

    fileprivate let base: String?
    fileprivate let clauses: (String) -> [[Rule]]
    fileprivate var compiled: [String: Reach] = [:]

    /// - Parameters:
    ///   - base: absolute references under it are local. It must not come from the request, or a client could claim
    ///     the patients of another server.
    ///   - clauses: for a type. A resource must match one rule of each clause.
    package init(base: String?, clauses: @escaping (String) -> [[Rule]]) {
        self.base = base
        self.clauses = clauses
    }
}

extension SearchView {
    /// Whether some or all resources of the type are hidden.
    package func isConfined(_ type: String) -> Bool {
        if case .everything = reach(type) { false } else { true }
    }

    /// Whether all resources of the type are hidden.
    func hides(_ type: String) -> Bool { if case .nothing = reach(type) { true } else { false } }

    /// Whether a resource that is about to be written would be visible.
    package func wouldShow(_ tree: JSONObject, terms: [IndexTerm]) throws -> Bool {
        guard let node = FHIRNode(resource: .object(tree)) else { return false }
        switch reach(node.type.name) {
        case .nothing: return false
        case .everything: return true
        case .matching(let criterion):
            return try criterion.matches(Subject(unstored: node, terms: terms))
        }
    }

    /// Whether the caller could see an erased version; nil if that depends on something that has been erased.
    package func showsErased(_ remains: Resource) throws -> Bool? {
        func decides(_ filter: Confinement.Rule.Filter) -> Bool {
            let code = String(filter.name.prefix { $0 != ":" })
            return code == "_id" || !remains.isLost && Resource.remainingCodes.contains(code)
        }
        /// The rule without the conditions that cannot be tested.
        func widened(_ rule: Confinement.Rule) -> Confinement.Rule {
            var wide = Confinement.Rule(.any, filters: rule.filters.filter(decides))
            if case .patient = rule.membership, !remains.isLost || remains.key.type == "Patient" {
                wide.membership = rule.membership
            }
            return wide
        }
        func shows(by rules: @escaping ([Confinement.Rule]) -> [Confinement.Rule]) throws -> Bool {
            guard let whole = confinement else { return true }
            return try confined(to: Confinement(base: whole.base) { whole.clauses($0).map(rules) })
            {
                try wouldShow(remains.tree, terms: [])
            }
        }
        guard try shows(by: { $0.map(widened) }) else { return false }
        guard try screened(remains, isLatest: true) != nil else {
            return remains.isLost ? nil : false
        }
        return try shows { $0.filter { widened($0) == $0 } } ? true : nil
    }

    /// The patients to whose records the scopes confine all the types; nil if they do not.
    package func confiningPatients(of types: [String]) -> Set<String>? {
        var all: Set<String> = []
        for type in types {
            let patients: [[String?]]? = confinement?.clauses(type).map { rules in
                rules.map { if case .patient(let id, _) = $0.membership { id } else { nil } }
            }
            guard let ids = patients?.first(where: { !$0.contains(nil) }) else { return nil }
            all.formUnion(ids.compactMap(\.self))
        }
        return all
    }

    /// A version is visible if both it and the resource's latest content are within the confinement. So the correction
    /// of a misfiled resource hides the old versions from both patients. A deletion counts as the version before it.
    package func shows(_ version: RecordVersion) throws -> Bool {
        guard let type = ResourceKey(version.key)?.type else { return false }
        guard isConfined(type) else { return true }
        guard !hides(type), let resource = try content(of: version) else { return false }
        return try shows(resource, isLatest: false)
    }

    /// - Parameter isLatest: it is known that the store has no later version.
    func shows(_ resource: Resource, isLatest: Bool) throws -> Bool {
        switch reach(resource.key.type) {
        case .nothing: return false
        case .everything: return true
        case .matching(let criterion):
            guard try criterion.matches(Subject(resource)) else { return false }
            guard
                resource.position.isForeign && isLatest
                    ? partitions?.known.isPast == true : !isLatest,
                let newest = try lastVersion(of: resource.record.key),
                newest.position != resource.position
            else { return true }
            return try content(of: newest).map { try criterion.matches(Subject($0)) } ?? false
        }
    }

    func content(of version: RecordVersion) throws -> Resource? {
        try charge(SearchLimits.resourceWork)
        var put: RecordVersion? = version
        if version.kind == .deletion {
            put = try lastVersion(of: version.key, before: version.modRevision)
        }
        guard let put, case .put(let record) = put.kind else { return nil }
        return Resource(record, position: put.position)
    }

    func reach(_ type: String) -> Confinement.Reach {
        guard let confinement else { return .everything }
        if let known = confinement.compiled[type] { return known }
        let clauses = confinement.clauses(type).filter { !$0.contains(Confinement.Rule(.any)) }
            .map { $0.compactMap { criterion(for: $0, of: type, base: confinement.base) } }
        let reach: Confinement.Reach =
            if clauses.isEmpty {
                .everything
            } else if clauses.contains(where: \.isEmpty) {
                .nothing
            } else {
                .matching(
                    .joining(
                        clauses.map { .joining($0, by: Criterion.any(of:)) }, by: Criterion.all(of:)
                    ))
            }
        confinement.compiled[type] = reach
        return reach
    }

    /// nil if the rule matches nothing, which includes a filter with a malformed value.
    private func criterion(for rule: Confinement.Rule, of type: String, base trusted: String?)
        -> Criterion?
    {
        let requested = base
        base = trusted ?? ""
        defer { base = requested }
        var criteria: [Criterion] = []
        switch rule.membership {
        case .any: break
        case .patient(let id, let extent):
            guard let member = patientRecords.criterion(extent, linkedTo: id, of: type) else {
                return nil
            }
            criteria.append(member)
        case .term(let term): criteria.append(Criterion(matches: { $0.terms.contains(term) }))
        }
        for filter in rule.filters {
            do {
                guard
                    var parsed = try allowingUnindexed({
                        try criterion(filter.name, filter.value, of: type)
                    })
                else {
                    return nil
                }
                // A read or a write tests one resource. Only a search needs the index.
                if let parameter = Parameter.standard(
                    String(filter.name.prefix { $0 != ":" }), of: type)
                {
                    parsed.locate = { [unowned self, parsed] in
                        try requireIndex(of: parameter)
                        return parsed
                    }
                }
                criteria.append(parsed)
            } catch let failure as RecordReadFailure {
                return Criterion(matches: { _ in throw failure }, locate: { throw failure })
            } catch {
                return nil
            }
        }
        return .joining(criteria, by: Criterion.all(of:))
    }
}
