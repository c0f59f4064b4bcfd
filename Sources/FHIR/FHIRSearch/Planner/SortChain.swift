import FHIRCore
import FHIRPath
import FHIRSchema

/// A sort key that follows one reference, such as `patient.family` or `subject:Patient.birthdate`.
struct SortChain {
    var reference: Parameter
    var byTarget: [String: Parameter] = [:]

    /// A target that is missing or hidden has none.
    func sortValues(of resource: Resource, by key: SortKey, _ view: SearchView) throws -> [[UInt8]]
    {
        try reference.values(in: resource.node).compactMap { value -> [UInt8]? in
            var nodes = try view.resolve(value, among: Array(byTarget.keys), versioned: false).map(
                \.node)
            if case .embedded(let node) = value { nodes.append(node) }
            let values: [ElementValue] = nodes.flatMap {
                byTarget[$0.type.name]?.values(in: $0, zone: view.zone) ?? []
            }
            try view.charge(values.count)
            return key.firstValue(of: values)
        }
    }
}

extension SearchView {
    /// nil if the key has no chain.
    func sortChain(_ key: String, of type: String) throws -> SortChain? {
        guard key.utf8.contains(UInt8(ascii: ".")) else { return nil }
        if let known = sortChains[[type, key]] { return known }
        let links = key.split(separator: ".", omittingEmptySubsequences: false).map(String.init)
        let head = links[0].split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
            .map(String.init)
        guard links.count == 2, let reference = try parameter(head[0], of: type),
            reference.kind == .reference
        else {
            throw SearchError.invalid(
                "_sort",
                "'\(key)' must follow exactly one reference parameter of \(type), as in subject:Patient.family"
            )
        }
        var chain = SortChain(reference: reference)
        let targets: [String] = reference.targets.isEmpty ? ResourceType.all : reference.targets
        for target in targets where head.count == 1 || target == head[1] {
            chain.byTarget[target] = try parameter(links[1], of: target)
        }
        let kinds = Set(chain.byTarget.values.map(\.kind))
        guard kinds.count == 1, kinds.isDisjoint(with: [.composite, .special]) else {
            let advice = kinds.count > 1 ? "; name the target, as in subject:Patient.name" : ""
            throw SearchError.invalid("_sort", "\(type) cannot be sorted by '\(key)'\(advice)")
        }
        if chain.byTarget.keys.allSatisfy(hides), let target = chain.byTarget.keys.min() {
            throw SearchError.forbidden("_sort", target)
        }
        for used in [reference] + targets.compactMap({ chain.byTarget[$0] }) {
            try requireIndex(of: used)
        }
        sortChains[[type, key]] = chain
        return chain
    }
}
