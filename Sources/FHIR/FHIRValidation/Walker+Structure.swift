import FHIRSchema
import JSON

/// The elements that an object has: one bit for each `ElementDefinition.position`.
typealias ElementSet = UInt64

extension ElementDefinition {
    var bit: ElementSet { 1 << ElementSet(position) }
}

/// The JSON representation (R4 "JSON") and cardinality.
extension Walker {
    /// Checks the members of an object and returns the elements that it has.
    mutating func checkMembers(of object: JSONObject, type: TypeDefinition) -> ElementSet {
        guard path.depth <= ResourceValidator.depthMax else {
            report(
                .tooCostly,
                "Elements are nested deeper than \(ResourceValidator.depthMax) levels. "
                    + "Flatten the resource.")
            return 0
        }
        var present: ElementSet = 0
        let members: [JSONObject.Member] = object.members
        let hasExtras: Bool = members.indices.contains {
            members[$0].name.utf8.first == UInt8(ascii: "_")
        }
        for at in members.indices {
            if isFull { return present }
            if hasExtras {
                checkMember(members[at], amongExtrasOf: object, type: type, &present)
            } else if let property = type.property(named: members[at].name) {
                enter(property, &present)
                checkProperty(property, value: members[at].value)
                path.pop()
            } else {
                reportUnknown(members[at].name, in: type)
            }
        }
        let missing = rules.types[type.index].required & ~present
        if missing != 0 { reportMissing(missing, in: type) }
        return present
    }

    private mutating func enter(_ property: Property, _ present: inout ElementSet) {
        let bit: ElementSet = property.element.bit
        if present & bit != 0 { reportSecondValue(property) }
        present |= bit
        path.push(property)
    }

    private mutating func checkMember(
        _ member: JSONObject.Member, amongExtrasOf object: JSONObject, type: TypeDefinition,
        _ present: inout ElementSet
    ) {
        var value: JSONValue? = member.value
        var extra: JSONValue?
        var name = member.name
        if let plain = name.removing(prefix: "_") {
            (name, value, extra) = (plain, nil, member.value)
        }
        guard let property = type.property(named: name), extra == nil || property.takesExtra
        else { return reportUnknown(member.name, in: type) }
        if property.takesExtra {
            // A value and its `_` property are checked together, when the value is reached.
            if value == nil, object[name] != nil { return }
            extra = object["_" + name]
        }
        enter(property, &present)
        checkProperty(property, value: value, extra: extra)
        path.pop()
    }

    /// Takes the two usual shapes straight to their checks.
    private mutating func checkProperty(_ property: Property, value: JSONValue) {
        switch value {
        case .string(let text) where !property.element.isRepeating:
            guard let primitive = property.primitive, case .string = primitive.jsonKind,
                property.element.invariants.isEmpty
            else { break }
            visit(textBytes: text.utf8.count)
            if !isFull { checkText(text, as: primitive, property) }
            return
        case .object where !property.element.isRepeating:
            return checkItem(property, value: value, extra: nil)
        default: break
        }
        checkProperty(property, value: value, extra: nil)
    }

    /// - Parameter extra: the `_name` property, which holds the id and extensions of a primitive.
    private mutating func checkProperty(_ property: Property, value: JSONValue?, extra: JSONValue?)
    {
        guard hasRightShape(value, property, prefix: ""),
            hasRightShape(extra, property, prefix: "_")
        else { return }
        guard property.element.isRepeating else {
            return checkItem(property, value: value, extra: extra)
        }
        let values = value?.array
        let extras = extra?.array
        if let values, let extras, values.count != extras.count {
            return report(
                .structure,
                "The arrays '\(property.name)' and '_\(property.name)' differ in length. "
                    + "Fill the gaps with null so that their items line up.")
        }
        for index in 0..<(values ?? extras ?? []).count where !isFull {
            path.select(item: index)
            checkItem(property, value: values?[index].nonNull, extra: extras?[index].nonNull)
        }
    }

    private mutating func hasRightShape(
        _ value: JSONValue?, _ property: Property, prefix: String
    ) -> Bool {
        let problem: String
        switch (value, property.element.isRepeating) {
        case (nil, _): return true
        case (.some(.null), _): problem = "is null. Omit a property that has no value."
        case (.some(.array(let items)), true):
            if !items.isEmpty { return true }
            problem = "is an empty array. Omit a property that has no value."
        case (.some(.array), false): problem = "is an array, but does not repeat. Give one value."
        case (.some(let value), true):
            problem = "is \(value.kindName), but must be an array, even for one item."
        case (_, false): return true
        }
        report(.structure, "The property '\(prefix)\(property.name)' \(problem)")
        return false
    }

    private mutating func checkItem(_ property: Property, value: JSONValue?, extra: JSONValue?) {
        visit(textBytes: value?.string?.utf8.count ?? 0)
        if isFull { return }
        let errorsBefore = errors.count
        if let primitive = property.primitive, value != nil || extra != nil {
            if let value { checkPrimitive(value, as: primitive, property) }
            if let extra { checkExtra(extra, property, hasValue: value != nil) }
            if !property.element.invariants.isEmpty, let value {
                checkInvariants(of: property, on: value, present: 0, errorsBefore: errorsBefore)
            }
            return
        }
        guard let value else {
            return report(.structure, "The array item is null. Remove it or give it a value.")
        }
        let type = property.type
        if case .resource = type.kind {
            return checkResource(value, isContained: property.element.name == "contained")
        }
        guard case .object(let object) = value else {
            return report(
                .structure,
                "Found \(value.kindName), but the type \(type.code) needs a JSON object.")
        }
        if object.members.isEmpty { return reportEmpty() }
        let rule = rules.types[type.index].rule
        if rule == .bundleEntry { bundle?.enter(entry: object) }
        let present = checkMembers(of: object, type: type)
        if present == Self.idBit, errors.count == errorsBefore { reportEmpty() }
        if let valueSet = property.element.requiredBinding {
            checkBinding(of: object, type: type, to: valueSet)
        }
        if let rule { check(rule, on: object, property: property) }
        guard rules.types[property.typeIndex].hasInvariants || !property.element.invariants.isEmpty
        else { return }
        checkInvariants(of: property, on: value, present: present, errorsBefore: errorsBefore)
    }

    private mutating func checkExtra(_ extra: JSONValue, _ property: Property, hasValue: Bool) {
        guard case .object(let object) = extra, !object.members.isEmpty else {
            return report(
                .structure, "The property '_\(property.name)' needs an object with id or extension."
            )
        }
        let present = checkMembers(of: object, type: property.type)
        if property.type.primitive == .xhtml, present & ~Self.idBit != 0 {
            report(.structure, "XHTML cannot have extensions. Put them on the Narrative.")
        } else if !hasValue, present == Self.idBit {
            reportEmpty()
        } else if !hasValue, let valueSet = property.element.requiredBinding {
            report(
                .codeInvalid,
                "A code from \(valueSet.url) is required; an extension cannot replace it.")
        }
    }

    /// `id` is the first element of every type.
    private static let idBit: ElementSet = 1

    private mutating func reportEmpty() {
        report(.structure, "The element has no value and no children. Omit it (ele-1).")
    }

    private mutating func reportSecondValue(_ property: Property) {
        report(
            .structure, at: property.element.name,
            "\(property.element.path) can have only one value, but '\(property.name)' is a "
                + "second one. Keep one of them.")
    }

    private mutating func reportMissing(_ missing: ElementSet, in type: TypeDefinition) {
        for element in type.elements where missing & element.bit != 0 {
            report(.required, at: element.name, "\(element.path) is required. Add it.")
        }
    }

    private mutating func reportUnknown(_ name: String, in type: TypeDefinition) {
        if case .resource = type.kind, name == "resourceType" { return }
        var remedy = "Remove it, or put the data in an extension."
        let names = type.elements.flatMap { $0.types.map(\.propertyName) }
        let lowercase = String(name.unicodeScalars.prefix(100)).lowercased()
        if let similar = names.first(where: { $0.lowercased() == lowercase }) {
            remedy = "Names are case-sensitive: use '\(similar)'."
        } else if let choice = type.elements.first(where: {
            $0.isChoice && name.hasPrefix($0.name)
        }) {
            remedy = "For \(choice.path) use one of: \(listed(choice.types.map(\.propertyName)))."
        } else if name.removing(prefix: "_").flatMap(type.property(named:)) != nil {
            remedy = "Only primitive elements that can have extensions have a '_' property."
        }
        report(
            .structure, at: ElementPath.identifier(name),
            "\(type.name) has no element \(quoted(name)) in FHIR R4. \(remedy)")
    }
}

extension Property {
    /// Whether JSON can have a `_name` property for it.
    fileprivate var takesExtra: Bool { type.kind == .primitive && !element.isXMLAttribute }
}

extension JSONValue {
    fileprivate var nonNull: JSONValue? {
        if case .null = self { return nil }
        return self
    }

    /// The JSON type, for a message.
    var kindName: String {
        switch self {
        case .object: "an object"
        case .array: "an array"
        case .string: "a string"
        case .number: "a number"
        case .bool: "a boolean"
        case .null: "null"
        }
    }
}
