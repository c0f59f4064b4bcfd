import JSON

/// A JSON Patch (RFC 6902). It knows nothing of FHIR: the caller validates the result, and checks
/// that its type and id are unchanged.
package struct JSONPatch: Sendable {
    private enum Operation {
        case add(JSONPointer, JSONValue)
        case remove(JSONPointer)
        case replace(JSONPointer, JSONValue)
        case move(from: JSONPointer, to: JSONPointer)
        case copy(from: JSONPointer, to: JSONPointer)
        case test(JSONPointer, JSONValue)
    }

    private var operations: [Operation] = []

    package init(_ document: JSONValue) throws(PatchError) {
        guard let items = document.array else {
            throw PatchError(.malformed, "a JSON Patch must be an array of operations")
        }
        try PatchLimits.check(operations: items.count)
        for (index, item) in items.enumerated() {
            do { operations.append(try Self.operation(item)) } catch {
                throw error.inOperation(index)
            }
        }
    }

    /// Applies all operations in order, or throws at the first that fails.
    package func applied(to resource: JSONValue) throws(PatchError) -> JSONValue {
        var editor = JSONEditor(document: resource)
        for (index, operation) in operations.enumerated() {
            do { try Self.apply(operation, with: &editor) } catch { throw error.inOperation(index) }
        }
        return editor.document
    }

    /// Members that an operation does not define are ignored (section 4).
    private static func operation(_ item: JSONValue) throws(PatchError) -> Operation {
        func string(_ name: String) throws(PatchError) -> String {
            if let text = item[name]?.string { return text }
            throw PatchError(.malformed, "'\(name)' is missing or is not a string")
        }
        func value() throws(PatchError) -> JSONValue {
            if let value = item["value"] { return value }
            throw PatchError(.malformed, "'value' is missing")
        }
        let name = try string("op")
        let path = try JSONPointer(string("path"))
        switch name {
        case "add": return .add(path, try value())
        case "remove": return .remove(path)
        case "replace": return .replace(path, try value())
        case "test": return .test(path, try value())
        case "copy": return .copy(from: try JSONPointer(string("from")), to: path)
        case "move":
            let from = try JSONPointer(string("from"))
            if path.starts(with: from), !from.starts(with: path) {
                throw PatchError(.malformed, "cannot move \(quoted(from.text)) into itself")
            }
            return .move(from: from, to: path)
        default:
            throw PatchError(
                .malformed,
                "unknown op \(quoted(name)); use add, remove, replace, move, copy or test")
        }
    }

    private static func apply(
        _ operation: Operation, with editor: inout JSONEditor
    ) throws(PatchError) {
        switch operation {
        case .add(let path, let value): try editor.edit(path, .add(value))
        case .remove(let path): try editor.edit(path, .remove)
        case .replace(let path, let value): try editor.edit(path, .replace(value))
        case .move(let from, let path):
            let value = try editor.value(at: from)
            if from.starts(with: path), path.starts(with: from) { return }
            try editor.edit(from, .remove)
            try editor.edit(path, .add(value))
        case .copy(let from, let path):
            let value = try editor.value(at: from)
            let bytes = try editor.budget.measure(value, depth: 0)
            try editor.budget.charge(copiedBytes: bytes)
            try editor.edit(path, .add(value))
        case .test(let path, let expected):
            guard let actual = try path.value(in: editor.document, budget: &editor.budget) else {
                throw PatchError(.testFailed, "test failed: \(quoted(path.text)) does not exist")
            }
            guard try actual.matches(expected, budget: &editor.budget) else {
                throw PatchError(.testFailed, "test failed: \(quoted(path.text)) has another value")
            }
        }
    }
}
