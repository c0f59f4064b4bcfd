import JSON

extension Shape {
    /// True only if `pruned` would return the value as it is, so that its text can be copied. It returns false wherever
    /// only the tree can tell.
    @inline(__always)
    func keeps(_ value: CompactJSON.Value) -> Bool {
        // Most values are text, which needs no call.
        if case .text = self { return value.isString }
        return keeps(other: value)
    }

    private func keeps(other value: CompactJSON.Value) -> Bool {
        switch self {
        case .any: return true
        case .code(let codes, let legacy):
            for index in codes.indices where value.isString(codes[index]) { return true }
            return legacy.contains { value.isString($0) }
        case .date:
            // An escape would make the date shorter than its text.
            return value.isString && value.bytes.count == #""yyyy-mm-dd""#.utf8.count
                && !value.bytes.contains(UInt8(ascii: "\\"))
        case .text, .dateTime, .boolean, .integer:
            // These shapes keep a value or drop it, and never change it.
            return pruned(value.parsed) != nil
        case .list(let shape, let counts):
            var count: Int = 0
            for item in value {
                guard shape.keeps(item) else { return false }
                count += 1
            }
            return value.isArray && count > 0 && counts.contains(count)
        case .object(let members, let required, _):
            return value.isObject && Self.keeps(value, members, required)
        case .byURL(let choices, _):
            guard let url = value["url"] else { return false }
            for index in choices.indices where url.isString(choices[index].name) {
                return choices[index].shape.keeps(value)
            }
            return false
        }
    }

    private static func keeps(_ object: CompactJSON.Value, _ shapes: [Member], _ required: [String])
        -> Bool
    {
        var isEmpty: Bool = true
        for member in object {
            var index: Int = 0
            while index < shapes.count, !member.isNamed(shapes[index].name) { index += 1 }
            guard index < shapes.count, shapes[index].shape.keeps(member) else { return false }
            isEmpty = false
        }
        for index in required.indices where object[required[index]] == nil { return false }
        return !isEmpty
    }
}
