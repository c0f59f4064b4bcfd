import JSON

/// One `operation` parameter of a FHIRPath Patch.
struct PathOperation: Sendable {
    enum Action {
        case add(name: String, PatchValue)
        case insert(PatchValue, index: Int)
        case delete
        case replace(PatchValue)
        case move(source: Int, destination: Int)
    }

    let path: FHIRPathExpression
    let action: Action

    init(_ parameter: JSONValue) throws(PatchError) {
        guard parameter["name"] == "operation",
            case .parts(let list) = try PatchValue(parameter, name: "operation")
        else {
            throw PatchError(.malformed, "each parameter must be named 'operation' and have parts")
        }
        var parts = Parts(remaining: list)
        let type = try parts.string("type")
        let text = try parts.string("path")
        do { path = try FHIRPathExpression(text) } catch {
            throw PatchError(
                error.kind == .limit ? .tooCostly : .malformed,
                "invalid path \(quoted(text)): \(error)")
        }
        switch type {
        case "add": action = .add(name: try parts.string("name"), try parts.take("value"))
        case "insert": action = .insert(try parts.take("value"), index: try parts.index("index"))
        case "delete": action = .delete
        case "replace": action = .replace(try parts.take("value"))
        case "move":
            action = .move(
                source: try parts.index("source"), destination: try parts.index("destination"))
        default:
            throw PatchError(
                .malformed, "unknown type \(quoted(type)); use add, insert, delete, replace or move"
            )
        }
        // Ignoring a part, such as an index on a delete, could change the wrong element.
        if let extra = parts.remaining.first {
            throw PatchError(
                .malformed, "the part \(quoted(extra.name)) is repeated or is not used by \(type)")
        }
    }
}

private struct Parts {
    var remaining: [PatchValue.Part]

    mutating func take(_ name: String) throws(PatchError) -> PatchValue {
        guard let at = remaining.firstIndex(where: { $0.name == name }) else {
            throw PatchError(.malformed, "the part '\(name)' is missing")
        }
        return remaining.remove(at: at).value
    }

    mutating func string(_ name: String) throws(PatchError) -> String {
        if case .typed(_, let item) = try take(name), let text = item.value.string { return text }
        throw PatchError(.malformed, "the part '\(name)' must be a string or code")
    }

    mutating func index(_ name: String) throws(PatchError) -> Int {
        if case .typed(_, let item) = try take(name), case .number(let text) = item.value,
            let index = Int(text), index >= 0
        {
            return index
        }
        throw PatchError(.malformed, "the part '\(name)' must be an integer of at least 0")
    }
}
