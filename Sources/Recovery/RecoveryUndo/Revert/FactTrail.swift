import FHIRSearch
import JSON
import NHSRecords
import Primitives

/// Follows a resource's label, and a Patient's invalidation, merge and death, through its versions. It gives those that
/// selected versions have removed, and that no other writer has changed since.
struct FactTrail {
    private enum Fact: String, CaseIterable {
        case label, invalidation, link, death

        /// The coding, the link or the element; nil if the resource lacks the fact.
        func value(in tree: JSONObject) -> JSONValue? {
            let labels: [JSONValue] = tree["meta"]?.items("security") ?? []
            switch self {
            case .label:
                return labels.first { $0["code"] == "V" } ?? labels.first { $0["code"] == "R" }
            case .invalidation: return labels.first { $0["code"] == "REDACTED" }
            case .link: return PatientIdentity.successorLink(in: tree)
            case .death:
                return PatientIdentity.isDead(tree) ? tree["deceasedDateTime"] ?? true : nil
            }
        }

        func rank(_ value: JSONValue?) -> Int { value.map { $0["code"] == "V" ? 2 : 1 } ?? 0 }

        func add(_ value: JSONValue, to tree: inout JSONObject) {
            switch self {
            case .label, .invalidation:
                let meta: JSONValue = tree["meta"] ?? [:]
                // A resource has one confidentiality code.
                let replaced: [String?] = ["U", "L", "M", "N"] + (self == .label ? ["R"] : [])
                let others: [JSONValue] = meta.items("security").filter {
                    !replaced.contains($0["code"]?.string)
                }
                tree.set("meta", to: meta.with("security", items: [value] + others), after: "id")
            case .link:
                // An identity record has no `other` for a link that leads nowhere, and FHIR requires one.
                let other: JSONValue = value["other"] ?? ["display": "unknown"]
                tree["link"] = .array((tree["link"]?.array ?? []) + [value.with("other", other)])
                tree["active"] = false
            case .death:
                tree["deceasedBoolean"] = value.string == nil ? true : nil
                tree["deceasedDateTime"] = value.string.map(JSONValue.string)
            }
        }
    }

    private struct State {
        let fact: Fact
        /// As the other writers intend it, and as the last version has it.
        var intended, current: JSONValue?
        var isRemoved: Bool = false
    }

    private let isPatient: Bool
    private var states: [State]

    /// - Parameter value: the version before the first selected one, or the facts that a deleted Patient has left.
    init(after value: Bytes?, isPatient: Bool) {
        let tree: JSONObject = Self.tree(value) ?? JSONObject()
        self.isPatient = isPatient
        states = (isPatient ? Fact.allCases : [.label]).map {
            State(fact: $0, intended: $0.value(in: tree), current: $0.value(in: tree))
        }
    }

    /// For `adding`; empty if nothing is removed.
    var removed: Bytes {
        var all = JSONObject()
        for state in states where state.isRemoved { all[state.fact.rawValue] = state.intended }
        return all.members.isEmpty ? [] : JSONValue.object(all).serialized()
    }

    mutating func take(_ value: Bytes?, isSelected: Bool) {
        let tree: JSONObject? = Self.tree(value)
        // A Patient's facts outlive its deletion, and a value that is no resource says nothing about them.
        guard isSelected || tree != nil || value == nil && !isPatient else { return }
        states = states.map { (old: State) -> State in
            var state: State = old
            state.current = tree.flatMap(old.fact.value)
            let (rank, before, intended): (Int, Int, Int) = (
                old.fact.rank(state.current), old.fact.rank(old.current),
                old.fact.rank(old.intended)
            )
            // A writer who adds `R` has not seen the `V` that is intended.
            let isChosen: Bool =
                rank < before
                || rank >= intended
                    && (rank > before || rank == intended && state.current != old.current)
            if isSelected {
                state.isRemoved = old.isRemoved || rank < intended
            } else if isChosen {
                (state.intended, state.isRemoved) = (
                    state.current, old.isRemoved && rank == intended
                )
            }
            return state
        }
    }

    /// The resource with those of the `removed` facts that it lacks.
    static func adding(_ removed: Bytes, to resource: JSONObject) -> JSONObject {
        let facts: JSONObject? = tree(removed)
        return Fact.allCases.reduce(into: resource) { (tree: inout JSONObject, fact: Fact) in
            guard let value = facts?[fact.rawValue],
                fact.rank(fact.value(in: tree)) < fact.rank(value)
            else { return }
            fact.add(value, to: &tree)
        }
    }

    /// nil if the `removed` facts have no link.
    static func withoutLink(_ removed: Bytes) -> Bytes? {
        guard let facts = tree(removed), facts[Fact.link.rawValue] != nil else { return nil }
        return JSONValue.object(facts).with(Fact.link.rawValue, nil).serialized()
    }

    private static func tree(_ value: Bytes?) -> JSONObject? {
        value.flatMap { try? JSONParser.parse($0) }?.object
    }
}
