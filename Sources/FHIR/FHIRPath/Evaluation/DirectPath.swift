import FHIRSchema
import JSON

/// An expression of only element names, type filters, `where(name = 'text')` and an initial `[0]`, such as
/// `Observation.value.ofType(Quantity)`, resolved against the schema once. Following it needs no evaluator and no lookups in
/// the schema. It also decides `path.exists() and …` if the path is absent.
package final class DirectPath: Sendable {
    /// The JSON properties that one name and its filters select.
    private struct Hop {
        var choices: [(name: String, property: Property, type: TypeDefinition)]
        /// Bit `n` is set if one of the names, or its `_` property, has `n` bytes.
        var lengths: UInt64 = 0
        /// It is the first hop, and `[0]` follows it.
        var takesFirst: Bool = false
        var condition: Condition?
    }

    /// `where(name = 'text')`, on a child that is compared as a string.
    private struct Condition {
        /// Longer texts are left to the evaluator, which charges for their bytes.
        private static let textBytesMax = 64
        /// More than the evaluator's steps for one item, apart from its members.
        private static let cost = 16

        private let name, text: String

        init?(_ call: Call, on owner: TypeDefinition) {
            guard call.function == .where, let steps = call.arguments.first, steps.count == 2,
                case .member(let name) = steps[0], case .binary(.equal, let right) = steps[1],
                right.literal?.count == 1, case .string(let text)? = right.literal?.first,
                text.utf8.count <= Self.textBytesMax, owner.kind != .primitive,
                let property = owner.property(named: name), !property.element.isChoice,
                [.code, .string, .uri].contains(property.type.primitive)
            else { return nil }
            (self.name, self.text) = (name, text)
        }

        /// Nil if the evaluator must decide.
        func holds(for json: JSONValue, _ passed: inout Int) -> Bool? {
            passed += Self.cost + (json.object?.members.count ?? 0)
            guard passed <= DirectPath.valuesMax else { return nil }
            guard let child = json[name] else {
                let hasExtras = json.object?.members.contains {
                    $0.name.utf8.first == UInt8(ascii: "_")
                }
                return hasExtras == true ? nil : false
            }
            guard case .string(let own) = child, own.utf8.count <= Self.textBytesMax else {
                return nil
            }
            return sameScalars(own, text)
        }
    }

    /// The members and array items that one call may pass. No limit of the evaluator is within reach of so few.
    private static let valuesMax = 10_000

    private let context: TypeDefinition
    private let hops: [Hop]
    /// `.exists() and …` follows the hops.
    private let isPremise: Bool
    /// The type of every result; nil if it varies.
    package let resultType: TypeDefinition?

    /// Nil for any other expression, and for one whose types are known only at run time.
    package init?(_ expression: FHIRPathExpression, on context: TypeDefinition) {
        var hops: [Hop] = []
        var current: TypeDefinition? = context
        var steps = expression.steps[...]
        if case .binary(.and, _)? = steps.last, case .call(let call)? = steps.dropLast().last,
            call.function == .exists, call.arguments.isEmpty
        {
            steps.removeLast(2)
        }
        for step in steps {
            switch step {
            case .rootType(let type) where hops.isEmpty && context.isSubtype(of: type): continue
            case .member(let name):
                guard let owner = current, owner.kind != .primitive,
                    let element = owner.element(named: name)
                else { return nil }
                hops.append(Hop(choices: element.properties.map { ($0.name, $0, $0.type) }))
            case .ofType(let filter):
                guard var hop = hops.popLast(), !hop.choices.contains(where: { $0.type.isAbstract })
                else { return nil }
                hop.choices.removeAll { !filter.selects(.node(FHIRNode(.null, type: $0.type))) }
                hops.append(hop)
            case .subscripted(let index):
                guard hops.count == 1, hops[0].choices.count == 1, hops[0].condition == nil,
                    index.literal?.count == 1, case .integer(0)? = index.literal?.first
                else { return nil }
                hops[0].takesFirst = true
            case .call(let call):
                guard var hop = hops.popLast(), hop.condition == nil, let owner = current,
                    let condition = Condition(call, on: owner)
                else { return nil }
                hop.condition = condition
                hops.append(hop)
            default: return nil
            }
            let types = hops[hops.count - 1].choices.map { $0.type }
            current = types.count == 1 && !types[0].isAbstract ? types[0] : nil
        }
        for at in hops.indices {
            for choice in hops[at].choices {
                guard choice.name.utf8.count < UInt64.bitWidth - 1 else { return nil }
                hops[at].lengths |= 0b11 << choice.name.utf8.count
            }
        }
        self.context = context
        self.hops = hops
        isPremise = steps.count < expression.steps.count
        resultType = isPremise ? nil : current
    }

    /// The result of the expression, or nil if it must be evaluated: the node has another type or is
    /// very large, a primitive on the way may have extensions, or the premise holds.
    package func follow(from node: FHIRNode) -> FHIRPathCollection? {
        var (found, passed) = (FHIRPathCollection(), 0)
        guard node.type === context, follow(from: node, hop: 0, &found, &passed) else { return nil }
        guard isPremise else { return found }
        return found.isEmpty ? FHIRPathCollection(boolean: false) : nil
    }

    private func follow(
        from node: FHIRNode, hop: Int, _ found: inout FHIRPathCollection, _ passed: inout Int
    ) -> Bool {
        guard hop < hops.count else {
            found.append(.node(node))
            return true
        }
        guard case .object(let object) = node.json else { return true }
        let (members, lengths) = (object.members, hops[hop].lengths)
        for at in members.indices {
            passed += 1 + members[at].value.itemCount
            guard passed <= Self.valuesMax else { return false }
            guard lengths >> members[at].name.utf8.count & 1 != 0 else { continue }
            let name = members[at].name
            guard let choice = hops[hop].choices.firstIndex(where: { sameScalars($0.name, name) })
            else {
                if name.utf8.first == UInt8(ascii: "_") { return false }
                continue
            }
            func visit(_ json: JSONValue, index: Int?) -> Bool {
                if case .null = json { return true }
                if let condition = hops[hop].condition {
                    guard let holds = condition.holds(for: json, &passed) else { return false }
                    guard holds else { return true }
                }
                let child = FHIRNode(
                    json, type: hops[hop].choices[choice].type, parent: node,
                    property: hops[hop].choices[choice].property, index: index)
                return follow(from: child, hop: hop + 1, &found, &passed)
            }
            if case .array(let items) = members[at].value {
                for index in items.indices {
                    if case .null = items[index] { continue }
                    guard visit(items[index], index: index) else { return false }
                    if hops[hop].takesFirst { break }
                }
            } else if !visit(members[at].value, index: nil) {
                return false
            }
        }
        return true
    }
}

extension JSONValue {
    fileprivate var itemCount: Int {
        if case .array(let items) = self { items.count } else { 0 }
    }
}
