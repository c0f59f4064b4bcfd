import FHIRSchema
import JSON

/// Applies a differential to the element tree of its base.
struct SnapshotBuilder {
    /// Finds the profile of a type, to walk into it; nil falls back to the plain type.
    let typeProfile: (String) throws -> Profile?

    func apply(_ entries: [JSONValue], to root: inout ProfileElement) throws {
        guard entries.count <= ProfileLimits.elementsMax else {
            throw ProfileError("it has more than \(ProfileLimits.elementsMax) elements")
        }
        var address = ElementAddress()
        for entry in entries {
            do {
                address = try ElementAddress(entry, type: root.types[0].type.code, after: address)
                try apply(entry, at: address.parts[...], in: &root)
            } catch let error as ProfileError {
                let label = entry["id"]?.string ?? entry["path"]?.string ?? "without a path"
                throw ProfileError("element \(label): \(error)")
            }
        }
    }

    private func apply(
        _ entry: JSONValue, at parts: ArraySlice<ElementAddress.Part>,
        in element: inout ProfileElement
    ) throws {
        guard let part = parts.first else { return try element.merge(entry) }
        if part.name == "value", parts.count == 1,
            element.possibleTypes.allSatisfy({ $0.type.kind == .primitive })
        {
            return try element.mergePrimitiveValue(entry)
        }
        let type = try walk(into: &element)
        let name = part.name.hasSuffix("[x]") ? String(part.name.dropLast(3)) : part.name
        guard let definition = type.element(named: name) ?? type.property(named: name)?.element,
            let at = element.children.firstIndex(where: { $0.definition === definition })
        else { throw ProfileError("\(type.name) has no element '\(part.name)'") }

        var slice = part.slice
        if definition.name != name {
            // `valueQuantity` is short for `value[x]:valueQuantity`. As in R4's own snapshots, it
            // rules out the other types, unless the profile lists the types or the slicing itself.
            slice = name
            if element.children[at].slicing == nil, !element.children[at].hasNarrowedTypes {
                element.children[at].slicing = .byType
                element.children[at].slicing?.rules = .closed
            }
        } else if !definition.isRepeating, !definition.isChoice, element.children[at].slicing == nil
        {
            // The name labels the only occurrence.
            slice = nil
        }
        let names = slice?.split(separator: "/") ?? []
        try apply(entry, slices: names[...], then: parts.dropFirst(), in: &element.children[at])
    }

    private func apply(
        _ entry: JSONValue, slices names: ArraySlice<Substring>,
        then parts: ArraySlice<ElementAddress.Part>, in element: inout ProfileElement
    ) throws {
        guard let next = names.first else { return try apply(entry, at: parts, in: &element) }
        let name = (element.sliceName.map { $0 + "/" } ?? "") + next
        let at = try element.slices.firstIndex { $0.sliceName == name } ?? add(name, to: &element)
        try apply(entry, slices: names.dropFirst(), then: parts, in: &element.slices[at])
    }

    /// Adds a slice, which starts with the rules of the sliced element, and returns its index.
    private func add(_ name: String, to element: inout ProfileElement) throws -> Int {
        if element.slicing == nil, element.sliceName == nil {
            element.slicing = element.isExtension ? .byURL : element.isChoice ? .byType : Slicing()
        }
        var slice = element
        slice.sliceName = name
        slice.min = 0
        slice.slicing = nil
        slice.slices = []
        if element.definition?.types.contains(where: { $0.propertyName == name }) == true,
            element.isChoice
        {
            slice.types.removeAll { element.name + $0.type.choiceSuffix != name }
            guard !slice.types.isEmpty else { throw ProfileError("the base rules out \(name)") }
        }
        element.slices.append(slice)
        return element.slices.count - 1
    }

    /// Gives an element the children of its type, or of its type's profile, and returns the type.
    /// A content reference has the unconstrained children, as R4 specifies.
    private func walk(into element: inout ProfileElement) throws -> TypeDefinition {
        let types = element.possibleTypes
        guard let first = types.first?.type else { throw ProfileError("no type is allowed") }
        let common = sequence(first: first) { $0.base }.first { candidate in
            types.allSatisfy { $0.type.isSubtype(of: candidate) }
        }
        let type = common ?? first
        if element.children.isEmpty, let url = element.onlyProfile,
            let profile = try typeProfile(url), profile.type.code == type.code
        {
            element.children = profile.root.children
        }
        // A type's elements start with those of its base, so narrowing a type only appends.
        element.children += type.elements.dropFirst(element.children.count).map(ProfileElement.init)
        return type
    }
}
