import FHIRPath
import FHIRSchema
import JSON

/// Applies one element of a differential. A profile can only restrict its base, so a wider
/// cardinality, a greater length or a binding that is no longer required has no effect.
extension ProfileElement {
    mutating func merge(_ entry: JSONValue) throws(ProfileError) {
        try mergeTypes(entry.list("type"))
        for member in entry.object?.members ?? [] {
            switch member.name {
            case "id", "path", "sliceName", "base", "type", "contentReference": break
            case "min": min = Swift.max(min, try Self.count(member))
            case "max":
                if member.value != "*" { max = Swift.min(max ?? .max, try Self.count(member)) }
            case "maxLength": maxLength = Swift.min(maxLength ?? .max, try Self.count(member))
            case "binding": mergeBinding(member.value)
            case "constraint": for item in entry.list("constraint") { mergeConstraint(item) }
            case "slicing":
                var merged = slicing ?? Slicing()
                try merged.merge(member.value)
                slicing = merged
            default: mergeOther(member)
            }
        }
        if let max, min > max {
            throw ProfileError("the minimum \(min) is greater than the maximum \(max)")
        }
    }

    /// Applies an element such as `Patient.birthDate.value` to the primitive that has the value.
    mutating func mergePrimitiveValue(_ entry: JSONValue) throws(ProfileError) {
        if entry["min"] == 1 { needsPrimitiveValue = true }
        if entry["max"] == "0" { needsPrimitiveValue = false }
        let rules = (entry.object?.members ?? []).filter { member in
            member.name == "maxLength"
                || ValueRule.Kind.allCases.contains { member.name.hasPrefix($0.rawValue) }
        }
        try merge(.object(JSONObject(rules)))
    }

    private static func count(_ member: JSONObject.Member) throws(ProfileError) -> Int {
        switch member.value {
        case .number(let text), .string(let text):
            if let number = Int32(text), number >= 0 { return Int(number) }
        default: break
        }
        throw ProfileError("\(member.name) must be a non-negative integer")
    }

    private mutating func mergeOther(_ member: JSONObject.Member) {
        guard
            let kind = ValueRule.Kind.allCases.first(where: { member.name.hasPrefix($0.rawValue) })
        else {
            annotations[member.name] = member.value
            return
        }
        let rule = ValueRule(
            kind: kind, typeSuffix: String(member.name.dropFirst(kind.rawValue.count)),
            value: member.value)
        if !valueRules.contains(rule) { valueRules.append(rule) }
    }

    private mutating func mergeBinding(_ json: JSONValue) {
        let inherited = binding ?? baseBinding
        let strength = json["strength"]?.string ?? inherited?.strength ?? "example"
        guard inherited?.strength != "required" || strength == "required" else { return }
        binding = Binding(
            strength: strength, valueSet: json["valueSet"]?.string ?? inherited?.valueSet)
    }

    private mutating func mergeConstraint(_ json: JSONValue) {
        let key = json["key"]?.string ?? ""
        guard !baseInvariants.contains(where: { $0.key == key }),
            !constraints.contains(where: {
                $0.key == key && $0.json["expression"] == json["expression"]
            })
        else { return }
        let expression = Result { () throws(FHIRPathError) in
            guard let text = json["expression"]?.string else {
                throw FHIRPathError(.syntax, "it has no FHIRPath expression")
            }
            return try FHIRPathExpression(text)
        }
        constraints.append(Constraint(key: key, json: json, expression: expression))
    }

    private mutating func mergeTypes(_ entries: [JSONValue]) throws(ProfileError) {
        guard !entries.isEmpty, definition != nil else { return }
        var narrowed: [AllowedType] = []
        for entry in entries {
            var allowed = try allowedType(code: entry["code"]?.string ?? "")
            let (profiles, targets) = (entry.strings("profile"), entry.strings("targetProfile"))
            if let at = narrowed.firstIndex(where: { $0.type === allowed.type }) {
                narrowed[at].profiles += profiles
                narrowed[at].targetProfiles += targets
                continue
            }
            if !profiles.isEmpty { allowed.profiles = profiles }
            if !targets.isEmpty { allowed.targetProfiles = targets }
            narrowed.append(allowed)
        }
        types = narrowed
        hasNarrowedTypes = true
        guard isChoice else { return }
        for at in slices.indices {
            slices[at].types.removeAll { old in !narrowed.contains { $0.admits(old.type) } }
            if slices[at].types.isEmpty, slices[at].min > 0 {
                throw ProfileError(
                    "the types rule out the required slice \(slices[at].sliceName ?? "")")
            }
        }
        slices.removeAll { $0.types.isEmpty }
    }

    private func allowedType(code: String) throws(ProfileError) -> AllowedType {
        if let same = types.first(where: { $0.type.code == code }) { return same }
        let named = Schema.r4.type(named: code)
        if let named, named.kind == .resource, types.contains(where: { $0.admits(named) }) {
            return AllowedType(type: named)
        }
        // Definitions disagree on the types of `id` and `url`: string, id, uri or a System type.
        if !isChoice, types[0].type.kind == .primitive, name == "id" || name == "url" {
            return types[0]
        }
        let codes = types.map { $0.type.code }.joined(separator: ", ")
        throw ProfileError("the type '\(code)' is not one that the base allows (\(codes))")
    }
}
