import JSON

/// Changes a JSON document at the locations that pointers name (RFC 6902, sections 4.1 to 4.3).
struct JSONEditor {
    enum Change {
        case add(JSONValue)
        case replace(JSONValue)
        case remove

        var value: JSONValue? {
            switch self {
            case .add(let value), .replace(let value): value
            case .remove: nil
            }
        }
    }

    private(set) var document: JSONValue
    var budget = PatchBudget()

    init(document: JSONValue) { self.document = document }

    mutating func value(at pointer: JSONPointer) throws(PatchError) -> JSONValue {
        if let value = try pointer.value(in: document, budget: &budget) { return value }
        throw PatchError(.notApplicable, "\(quoted(pointer.text)) does not exist")
    }

    mutating func edit(_ pointer: JSONPointer, _ change: Change) throws(PatchError) {
        if let value = change.value { try budget.measure(value, depth: pointer.tokens.count) }
        if case .add = change {} else { _ = try value(at: pointer) }
        // The containers from the root down to the parent of the location.
        var containers = [document]
        for token in pointer.tokens.dropLast() {
            let parent = containers[containers.count - 1]
            guard let child = try JSONPointer.child(token, of: parent, budget: &budget) else {
                throw PatchError(
                    .notApplicable, "the parent of \(quoted(pointer.text)) does not exist")
            }
            containers.append(child)
        }
        var change = change
        for (container, token) in zip(containers, pointer.tokens).reversed() {
            change = .replace(try changed(container, at: token, by: change, pointer: pointer))
        }
        guard let result = change.value else {
            throw PatchError(.notApplicable, "cannot remove the whole document")
        }
        document = result
    }

    private mutating func changed(
        _ container: JSONValue, at token: String, by change: Change, pointer: JSONPointer
    ) throws(PatchError) -> JSONValue {
        switch container {
        case .object(var object):
            try budget.charge(steps: object.members.count)
            object[token] = change.value
            return .object(object)
        case .array(var items):
            try budget.charge(steps: items.count)
            guard let index = token == "-" ? items.count : JSONPointer.index(token),
                index <= items.count
            else {
                throw PatchError(
                    .notApplicable,
                    "\(quoted(pointer.text)) must end in '-' or an index from 0 to \(items.count)")
            }
            // `edit` has checked that an item to replace or remove exists.
            switch change {
            case .add(let value): items.insert(value, at: index)
            case .replace(let value): items[index] = value
            case .remove: items.remove(at: index)
            }
            return .array(items)
        default:
            throw PatchError(
                .notApplicable, "the parent of \(quoted(pointer.text)) is not an object or an array"
            )
        }
    }
}
