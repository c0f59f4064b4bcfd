import FHIRSchema
import JSON

/// A JSON object in a ViewDefinition, with its location for errors.
struct ViewElement {
    let object: JSONObject
    let location: String

    init(_ json: JSONValue, at location: String) throws(ViewError) {
        guard let object = json.object else {
            throw ViewError(at: location, "must be a JSON object")
        }
        (self.object, self.location) = (object, location)
    }

    func location(of name: String) -> String { location.isEmpty ? name : "\(location).\(name)" }

    func error(_ name: String, _ message: String) -> ViewError {
        ViewError(at: location(of: name), message)
    }

    /// Every element may also have an id and extensions, and so may its primitives.
    ///
    /// - Parameter names: separated by spaces.
    func allow(_ names: String) throws(ViewError) {
        let known: [Substring] = (names + " id extension").split(separator: " ")
        for member in object.members
        where !known.contains(member.name.dropFirst(member.name.hasPrefix("_") ? 1 : 0)) {
            throw error(member.name, "is not a supported element")
        }
    }

    func string(_ name: String) throws(ViewError) -> String? {
        guard let value = object[name] else { return nil }
        guard let text = value.string else { throw error(name, "must be a string") }
        return text
    }

    func requiredString(_ name: String) throws(ViewError) -> String {
        guard let text = try string(name) else { throw error(name, "is required") }
        return text
    }

    func name() throws(ViewError) -> String {
        let text = try requiredString("name")
        guard ViewDefinition.isName(text) else {
            throw error(
                "name",
                "must start with a letter, and have at most \(ViewLimits.nameBytesMax) letters, digits and underscores"
            )
        }
        return text
    }

    func strings(_ name: String) throws(ViewError) -> [String] {
        let values = try array(name)
        let texts = values.compactMap(\.string)
        guard texts.count == values.count else { throw error(name, "must be an array of strings") }
        return texts
    }

    func elements(_ name: String) throws(ViewError) -> [ViewElement] {
        var elements: [ViewElement] = []
        for (number, value) in try array(name).enumerated() {
            elements.append(try ViewElement(value, at: location(of: "\(name)[\(number)]")))
        }
        return elements
    }

    private func array(_ name: String) throws(ViewError) -> [JSONValue] {
        guard let value = object[name] else { return [] }
        guard let values = value.array else { throw error(name, "must be an array") }
        return values
    }
}

extension JSONValue {
    /// nil unless it can be the value of a primitive.
    var kind: PrimitiveType.JSONKind? {
        switch self {
        case .bool: .boolean
        case .number: .number
        case .string: .string
        case .null, .array, .object: nil
        }
    }
}
