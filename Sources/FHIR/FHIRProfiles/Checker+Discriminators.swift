import FHIRPath
import FHIRSchema
import FHIRTerminology
import JSON

/// Decides membership of a slice (R4 "Profiling FHIR", "Discriminator"). A discriminator's path is
/// followed twice: in the slice for the rules, and in the item for the values.
extension Checker {
    private typealias Steps = ArraySlice<Discriminator.Step>

    func belongs(
        _ item: FHIRNode, to slice: ProfileElement, by discriminators: [Discriminator]
    ) throws -> Verdict {
        try charge()
        if discriminators.isEmpty { return try trial { try check(item, against: slice) } }
        // A slice need not have a rule for every discriminator, but it needs one for some.
        var hasRule = false
        let verdict = try Verdict.all(discriminators) { discriminator in
            guard let steps = discriminator.steps else { return .unknown }
            let verdict = try test(item, slice, kind: discriminator.kind, steps: steps[...])
            hasRule = hasRule || verdict != nil
            return verdict ?? .yes
        }
        return hasRule ? verdict : .unknown
    }

    /// nil if the slice has no rule at the path.
    private func test(
        _ item: FHIRNode, _ slice: ProfileElement, kind: Discriminator.Kind, steps: Steps
    ) throws -> Verdict? {
        if slice.isExtension, steps == [.child("url")], let url = slice.extensionURL {
            return Verdict(item.json["url"]?.string == url)
        }
        let rules = try elements(in: slice, at: steps).filter { try isRule($0, for: kind) }
        guard !rules.isEmpty else { return nil }
        guard let values = try values(in: [item], at: steps, typesOnly: kind == .type) else {
            return .unknown
        }
        return try Verdict.all(rules) { rule in
            if rule.max == 0 { return Verdict(values.isEmpty) }
            return try Verdict.any(values) { value in
                switch kind {
                case .exists: return .yes
                case .type: return Verdict(rule.types.contains { $0.admits(value.type) })
                case .profile:
                    return try Verdict.any(rule.types.flatMap { $0.profiles }) {
                        try conforms(value, to: $0)
                    }
                case .value, .pattern: return try hasValue(value, of: rule)
                }
            }
        }
    }

    private func isRule(_ element: ProfileElement, for kind: Discriminator.Kind) throws -> Bool {
        switch kind {
        case .exists: element.min > 0 || element.max == 0
        case .type: true
        case .profile: element.types.contains { !$0.profiles.isEmpty }
        case .value, .pattern:
            try element.max == 0 || element.binding?.strength == "required"
                || hasFixedValue(element)
        }
    }

    private func hasFixedValue(_ element: ProfileElement) throws -> Bool {
        try nested {
            try element.valueRules.contains { $0.kind == .fixed || $0.kind == .pattern }
                || element.children.contains(where: hasFixedValue)
                || element.slices.contains { try $0.min > 0 && hasFixedValue($0) }
        }
    }

    private func hasValue(_ value: FHIRNode, of element: ProfileElement) throws -> Verdict {
        let rules = element.valueRules.filter { $0.kind == .fixed || $0.kind == .pattern }
        if !rules.isEmpty { return Verdict(try rules.allSatisfy { try meets(value, $0) }) }
        guard try !hasFixedValue(element), let valueSet = element.binding?.valueSet else {
            // The fixed values are further down.
            return try trial { try check(value, against: element) }
        }
        return Verdict(try membership(of: value.json, in: valueSet))
    }

    /// The values at a path; nil if a reference on the way cannot be resolved.
    private func values(in start: [FHIRNode], at steps: Steps, typesOnly: Bool = false) throws
        -> [FHIRNode]?
    {
        var nodes = start
        for (at, step) in zip(steps.indices, steps) {
            try charge(nodes.count)
            switch step {
            case .child(let name): nodes = nodes.flatMap { $0.nodes(name) }
            case .ofType(let name): nodes = nodes.filter { $0.type.isSubtype(of: name) }
            case .extension(let url):
                nodes = nodes.flatMap { $0.nodes("extension") }
                    .filter { $0.json["url"]?.string == url }
            case .resolve:
                let targets = try nodes.compactMap { node in
                    guard typesOnly, at == steps.endIndex - 1 else { return try resolve(node) }
                    return try targetType(of: node).map { FHIRNode(.null, type: $0) }
                }
                guard targets.count == nodes.count else { return nil }
                nodes = targets
            }
        }
        return nodes
    }

    /// The elements that constrain the values at a path: through children, required slices, type
    /// profiles, and the parts of a fixed value or pattern higher up.
    private func elements(in element: ProfileElement, at steps: Steps) throws -> [ProfileElement] {
        try nested {
            var found: [ProfileElement] = []
            if let url = element.onlyProfile, let profile = try available(url),
                try !steps.isEmpty || hasFixedValue(profile.root)
            {
                found = try elements(in: profile.root, at: steps)
            }
            guard let step = steps.first else { return [element] + found }
            for rule in element.valueRules where rule.kind == .fixed || rule.kind == .pattern {
                for part in try values(in: rule.node.map { [$0] } ?? [], at: steps) ?? [] {
                    var holder = ProfileElement(types: [.init(type: part.type)])
                    holder.min = 1
                    holder.valueRules = [
                        .init(kind: rule.kind, typeSuffix: part.type.choiceSuffix, value: part.json)
                    ]
                    found.append(holder)
                }
            }
            for next in try follow(step, from: element) {
                found += try elements(in: next, at: steps.dropFirst())
            }
            return found
        }
    }

    private func follow(
        _ step: Discriminator.Step, from element: ProfileElement
    ) throws -> [ProfileElement] {
        switch step {
        case .child(let name):
            guard var child = element.child(named: name) else { return [] }
            child.types = child.possibleTypes
            let isOnly = child.isChoice && child.types.count == 1
            return [child] + child.slices.filter { $0.min > 0 || isOnly }
        case .extension(let url):
            return element.child(named: "extension")?.slices.filter { $0.extensionURL == url } ?? []
        case .ofType(let name):
            return ([element] + element.slices.filter { $0.min == 0 }).filter { candidate in
                candidate.types.contains { $0.type.isSubtype(of: name) }
            }
        case .resolve:
            var types: [ProfileElement.AllowedType] = []
            for url in element.types.flatMap({ $0.targetProfiles }) {
                guard let profile = try available(url) else { return [] }
                types.append(.init(type: profile.type, profiles: [url]))
            }
            return types.isEmpty ? [] : [ProfileElement(types: types)]
        }
    }
}
