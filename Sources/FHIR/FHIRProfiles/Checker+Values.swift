import FHIRPath
import FHIRSchema
import FHIRValidation
import JSON

/// Fixed values, patterns, lengths and ranges.
extension Checker {
    func checkValue(_ node: FHIRNode, against element: ProfileElement) throws {
        if let isNeeded = element.needsPrimitiveValue,
            isNeeded == (node.json == .null && !node.isContentMarker)
        {
            report(
                isNeeded ? .required : .structure, at: node,
                isNeeded ? "The element must have a value." : "The element must not have a value.")
        }
        if element.maxLength != nil, node.isContentMarker {
            reportLackOfContent(for: "The length", at: node)
        }
        if let limit = element.maxLength, case .string(let text) = node.json,
            text.unicodeScalars.count > limit
        {
            report(.tooLong, at: node, "The value is longer than \(limit) characters.")
        }
        for rule in element.valueRules {
            if rule.kind == .minValue || rule.kind == .maxValue {
                checkRange(node, rule)
            } else if try !meets(node, rule) {
                let verb = rule.kind == .fixed ? "be exactly" : "match the pattern"
                report(
                    .value, at: node,
                    "The value must \(verb) \(rule.value.excerpt), but is \(node.json.excerpt).")
            }
        }
    }

    /// Whether a value meets a fixed value or a pattern.
    func meets(_ node: FHIRNode, _ rule: ProfileElement.ValueRule) throws -> Bool {
        if node.property?.element.isChoice == true, let type = rule.node?.type,
            !node.type.isSubtype(of: type)
        {
            return false
        }
        return try matches(node.json, rule.value, exactly: rule.kind == .fixed)
    }

    /// A pattern allows further members, and each of its array items must match some item.
    private func matches(_ value: JSONValue, _ expected: JSONValue, exactly: Bool) throws -> Bool {
        try nested {
            switch (value, expected) {
            case (.object(let object), .object(let expected)):
                if exactly, object.members.count != expected.members.count { return false }
                return try expected.members.allSatisfy {
                    try matches(object[$0.name] ?? .null, $0.value, exactly: exactly)
                }
            case (.array(let items), .array(let expected)) where exactly:
                return try items.count == expected.count
                    && zip(items, expected).allSatisfy { try matches($0, $1, exactly: true) }
            case (.array(let items), .array(let expected)):
                return try expected.allSatisfy { pattern in
                    try items.contains { try matches($0, pattern, exactly: false) }
                }
            case (.number(let a), .number(let b)):
                return a == b || ExactDecimal(a).map { $0 == ExactDecimal(b) } == true
            default: return value == expected
            }
        }
    }

    private func checkRange(_ node: FHIRNode, _ rule: ProfileElement.ValueRule) {
        guard node.json != .null else { return }
        guard let order = Self.compare(node.systemValue, rule.node?.systemValue) else {
            return skip(
                .processing, at: node,
                "The value cannot be compared with the limit \(rule.value.excerpt).")
        }
        if rule.kind == .minValue ? order < 0 : order > 0 {
            let bound = rule.kind == .minValue ? "at least" : "at most"
            report(
                .value, at: node,
                "The value must be \(bound) \(rule.value.excerpt), but is \(node.json.excerpt).")
        }
    }

    static func compare(_ a: FHIRPathValue?, _ b: FHIRPathValue?) -> Int? {
        func number(_ value: FHIRPathValue?) -> ExactDecimal? {
            switch value {
            case .integer(let integer): ExactDecimal(Int(integer))
            case .decimal(let decimal): decimal
            default: nil
            }
        }
        switch (a, b) {
        case (.temporal(let a), .temporal(let b)):
            return (a.kind == .time) == (b.kind == .time) ? a.compare(b) : nil
        case (.quantity(let a), .quantity(let b)): return a.compare(b)
        default: return number(a).flatMap { a in number(b).map(a.compare) }
        }
    }
}
