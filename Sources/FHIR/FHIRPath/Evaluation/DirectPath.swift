import FHIRSchema
import JSON

/// An expression of only element names, type filters and an initial `[0]`, such as `Observation.value.ofType(Quantity)`,
/// resolved against the schema once. Following it needs no evaluator and no lookups in the schema.
package final class DirectPath: Sendable {
    /// The JSON properties that one name and its filters select.
    private struct Hop {
        var choices: [(name: String, property: Property, type: TypeDefinition)]
        /// Bit `n` is set if one of the names, or its `_` property, has `n` bytes.
        var lengths: UInt64 = 0
        /// It is the first hop, and `[0]` follows it.
        var takesFirst: Bool = false
    }

    /// The members and array items that one call may pass. No limit of the evaluator is within reach of so few.
    private static let valuesMax = 10_000

    private let context: TypeDefinition
    private let hops: [Hop]
    /// The type of every result; nil if it varies.
    package let resultType: TypeDefinition?

    /// Nil for any other expression, and for one whose types are known only at run time.
    package init?(_ expression: FHIRPathExpression, on context: TypeDefinition) {
        var hops: [Hop] = []
        var current: TypeDefinition? = context
        for step in expression.steps {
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
                guard hops.count == 1, hops[0].choices.count == 1, index.literal?.count == 1,
                    case .integer(0)? = index.literal?.first
                else { return nil }
                hops[0].takesFirst = true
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
        resultType = current
    }

    /// The result of the expression, or nil if it must be evaluated: the node has another type or is
    /// very large, or a primitive on the way may have extensions.
    package func follow(from node: FHIRNode) -> FHIRPathCollection? {
        var (found, passed) = (FHIRPathCollection(), 0)
        return node.type === context && follow(from: node, hop: 0, &found, &passed) ? found : nil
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
