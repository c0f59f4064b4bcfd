import FHIRSchema
import JSON

extension Profile {
    /// `StructureDefinition.snapshot.element`. R4's descriptive texts and mappings are not built
    /// in, so an element has only those that profiles give it.
    package func snapshotElements() throws(ProfileError) -> [JSONValue] {
        var output: [JSONValue] = []
        var pending = [(element: root, id: type.code, path: type.code, isValue: false)]
        while let (element, plainID, path, isValue) = pending.popLast() {
            guard output.count < ProfileLimits.elementsMax else {
                throw ProfileError(
                    "The snapshot of \(url) has more than \(ProfileLimits.elementsMax) elements.")
            }
            let id = plainID + (element.sliceName.map { ":" + $0 } ?? "")
            if isValue {
                output.append(element.primitiveValueJSON(id: id, path: path))
                continue
            }
            let children = element.listedChildren
            output.append(element.json(id: id, path: path, hasChildren: !children.isEmpty))
            pending += element.slices.reversed().map { ($0, plainID, path, false) }
            if element.needsPrimitiveValue != nil { pending.append((element, plainID, path, true)) }
            for child in children.reversed() {
                let name = "." + child.name + (child.isChoice ? "[x]" : "")
                pending.append((child, id + name, path + name, false))
            }
        }
        return output
    }
}

extension ProfileElement {
    /// A snapshot always lists the children of the root and of elements that are defined in place.
    fileprivate var listedChildren: [ProfileElement] {
        let isInPlace = types[0].type.kind == .nested && definition?.isContentReference == false
        guard children.isEmpty, definition == nil || isInPlace || needsPrimitiveValue != nil else {
            return children
        }
        return (possibleTypes.first ?? types[0]).type.elements.map(ProfileElement.init)
    }

    fileprivate func primitiveValueJSON(id: String, path: String) -> JSONValue {
        let count = needsPrimitiveValue == true ? "1" : "0"
        return [
            "id": .string(id + ".value"), "path": .string(path + ".value"),
            "definition": "The primitive value.", "min": .number(count), "max": .string(count),
            "base": ["path": .string(types[0].type.code + ".value"), "min": 0, "max": "1"],
        ]
    }

    fileprivate func json(id: String, path: String, hasChildren: Bool) -> JSONValue {
        var object: JSONObject = JSONObject(["id": .string(id), "path": .string(path)])
        object["sliceName"] = sliceName.map(JSONValue.string)
        object["slicing"] = slicing?.json
        let basePath = definition?.path ?? path
        object["definition"] = .string("See \(basePath) in FHIR R4.")
        object["min"] = .number(String(min))
        object["max"] = .string(max.map { String($0) } ?? "*")
        object["base"] = [
            "path": .string(basePath), "min": definition?.isRequired == true ? 1 : 0,
            "max": definition?.isRepeating == false ? "1" : "*",
        ]
        if let definition {
            if definition.isContentReference, !hasChildren {
                object["contentReference"] = .string("#" + types[0].type.name)
            } else {
                object["type"] = .array(possibleTypes.map(json(of:)))
            }
            if definition.isSummary { object["isSummary"] = true }
            if definition.isModifier { object["isModifier"] = true }
        }
        for kind in ValueRule.Kind.allCases {
            guard let rule = valueRules.last(where: { $0.kind == kind }) else { continue }
            object[kind.rawValue + rule.typeSuffix] = rule.value
        }
        object["maxLength"] = maxLength.map { .number(String($0)) }
        let inherited = baseInvariants.map { invariant -> JSONValue in
            [
                "key": .string(invariant.key), "severity": .string(invariant.severity.rawValue),
                "human": .string(invariant.human), "expression": .string(invariant.expression),
            ]
        }
        let all = inherited + constraints.map { $0.json }
        if !all.isEmpty { object["constraint"] = .array(all) }
        if let binding = binding ?? baseBinding, let valueSet = binding.valueSet,
            possibleTypes.contains(where: { $0.type.isBindable })
        {
            object["binding"] = [
                "strength": .string(binding.strength), "valueSet": .string(valueSet),
            ]
        }
        for member in annotations.members { object[member.name] = member.value }
        if object["isModifier"] == true, object["isModifierReason"] == nil {
            object["isModifierReason"] = "The element can change the meaning of its parent."
        }
        return .object(object)
    }

    private func json(of allowed: AllowedType) -> JSONValue {
        var object = JSONObject(["code": .string(allowed.type.code)])
        func add(_ name: String, _ urls: [String], orCore names: [String]) {
            let urls = urls.isEmpty ? names.map { Profiles.corePrefix + $0 } : urls
            if !urls.isEmpty { object[name] = .array(urls.map(JSONValue.string)) }
        }
        add(
            "profile", allowed.profiles,
            orCore: allowed.type.kind == .profile ? [allowed.type.name] : [])
        add(
            "targetProfile", allowed.targetProfiles,
            orCore: definition?.types.first { $0.type === allowed.type }?.targets ?? [])
        return .object(object)
    }
}

extension TypeDefinition {
    /// The types that a binding applies to (R4 invariant eld-11).
    var isBindable: Bool {
        ["Coding", "CodeableConcept", "Quantity", "string", "uri"].contains(where: isSubtype(of:))
    }
}
