import JSON

extension JSONValue {
    /// The items of a member that is an array.
    package func items(_ name: String) -> [JSONValue] { self[name]?.array ?? [] }

    /// The first extension with the URL.
    package func part(_ url: String) -> JSONValue? {
        items("extension").first { $0["url"]?.string == url }
    }

    /// The code of a CodeableConcept's first coding.
    var firstCode: String? { items("coding").first?["code"]?.string }

    /// A copy of an object with one member set, or removed for nil. Other values are returned as they are.
    package func with(_ name: String, _ value: JSONValue?) -> JSONValue {
        guard var object else { return self }
        object[name] = value
        return .object(object)
    }

    /// As `with`, but an empty array is removed, because FHIR allows none.
    package func with(_ name: String, items: [JSONValue]) -> JSONValue {
        with(name, items.isEmpty ? nil : .array(items))
    }

    /// Equality regardless of the order of members.
    func isEquivalent(to other: JSONValue?) -> Bool {
        switch (self, other) {
        case (.object(let a), .object(let b)?):
            a.members.count == b.members.count
                && a.members.allSatisfy { $0.value.isEquivalent(to: b[$0.name]) }
        case (.array(let a), .array(let b)?): a.elementsEqual(b) { $0.isEquivalent(to: $1) }
        default: self == other
        }
    }

    func withID(_ id: String) -> JSONValue {
        guard var object else { return self }
        object.set("id", to: .string(id), after: "resourceType")
        return .object(object)
    }
}
