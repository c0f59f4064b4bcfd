import FHIRSchema
import JSON

/// The state of one evaluation.
///
/// `run` recurses for arguments and right operands. The functions on that path are kept small,
/// and the rest of the work is done in leaf functions, to keep the stack shallow.
struct Evaluator {
    typealias Items = FHIRPathCollection

    private(set) var context: FHIRNode?
    let environment: FHIRPathEnvironment
    var budget: StepBudget
    /// `$this`, `$index` and `$total`.
    var focus: Items
    var index: Int?
    var total: Items?
    /// nil outside a view.
    var row: RowContext?
    private(set) var cache: [Int: Items] = [:]
    /// The cached collections that have been searched more than once.
    var cachedSets: [Int: ItemSet] = [:]
    /// For `resolve()`: a resource's entries or contained resources, by name. Keeping the owner keeps its identity unique.
    var targets: [ObjectIdentifier: (owner: FHIRNode, byName: [String?: [FHIRPathValue]])] = [:]

    init(context: FHIRNode?, environment: FHIRPathEnvironment) {
        self.context = context
        self.environment = environment
        budget = StepBudget(limit: environment.stepLimit)
        focus = Items(context.map { .node($0) })
    }

    var resource: FHIRNode? { environment.resource ?? context?.enclosingResource }
    var rootResource: FHIRNode? { resource?.container }

    /// Runs a further expression, on the same budget.
    mutating func run(_ steps: Steps, on item: FHIRPathValue) throws(FHIRPathError) -> Items {
        (context, focus) = (item.node, Items(item))
        if !cache.isEmpty { (cache, cachedSets) = ([:], [:]) }
        try budget.charge()
        return try run(steps)
    }

    mutating func run(_ steps: Steps) throws(FHIRPathError) -> Items {
        var items = focus
        var position = 0
        while position < steps.count {
            if !cache.isEmpty, let found = try searchCache(steps, at: &position, items) {
                items = found
            } else {
                items = try apply(steps[position], to: items)
            }
            try budget.charge(1 + items.count)
            try items.checkSize()
            position += 1
        }
        return items
    }

    private mutating func apply(_ step: Step, to input: Items) throws(FHIRPathError) -> Items {
        switch step {
        case .literal(let items): return items
        case .member(let name): return try member(name, of: input)
        case .call(let call): return try self.call(call, on: input)
        case .binary(let operation, let right):
            if let decided = try operation.shortCircuit(input) { return Items(boolean: decided) }
            return try operate(operation, input, run(right))
        case .subscripted(let steps): return try input.item(at: run(steps))
        case .cached(let slot, let steps):
            if let items = cache[slot] { return items }
            let items = try run(steps)
            cache[slot] = items
            return items
        default: return try applyLeaf(step, to: input)
        }
    }

    private func applyLeaf(_ step: Step, to input: Items) throws(FHIRPathError) -> Items {
        switch step {
        case .variable(let variable): return try value(of: variable)
        case .rootType(let type): return input.keeping { $0.node?.type.isSubtype(of: type) == true }
        case .ofType(let type): return input.keeping(type.selects)
        case .isType(let type):
            return Items(boolean: try input.single(for: "'is'").map(type.includes))
        case .sign(let negative): return Items(try input.operand(for: "a sign")?.signed(negative))
        default: preconditionFailure("apply() handles the other steps")
        }
    }

    private mutating func call(_ call: Call, on input: Items) throws(FHIRPathError) -> Items {
        if call.function.group == .iteration { return try iterate(call, over: input) }
        let first = call.arguments.count > 0 ? try run(call.arguments[0]) : nil
        let second = call.arguments.count > 1 ? try run(call.arguments[1]) : nil
        return try callLeaf(call, input, first, second)
    }

    private mutating func callLeaf(
        _ call: Call, _ input: Items, _ first: Items?, _ second: Items?
    ) throws(FHIRPathError) -> Items {
        switch call.function.group {
        case .collection: try collectionFunction(call.function, input, first ?? Items())
        case .set: try setFunction(call.function, input, first ?? Items())
        case .conversion: try conversionFunction(call.function, input, first)
        case .string: try stringFunction(call, input, first, second)
        case .math: Items(try mathFunction(call.function, input, first))
        case .fhir: try fhirFunction(call.function, input, first ?? Items())
        case .view: try viewFunction(call.function, input, first)
        case .iteration: preconditionFailure("call() handles functions that iterate")
        }
    }

    private func value(of variable: Variable) throws(FHIRPathError) -> Items {
        switch variable {
        case .context: return Items(context.map { .node($0) })
        case .resource: return Items(resource.map { .node($0) })
        case .rootResource: return Items(rootResource.map { .node($0) })
        case .rowIndex: return Items(.checked(integer: row?.index))
        case .index:
            guard let index else { throw .evaluation("$index is used outside an iteration") }
            return Items(.checked(integer: index))
        case .total:
            guard let total else { throw .evaluation("$total is used outside aggregate()") }
            return total
        case .named(let name):
            guard let items = environment.variables[name] else {
                throw .evaluation("unknown variable %\(name)")
            }
            return items
        }
    }

    /// - Parameter name: nil for all children.
    mutating func member(_ name: String?, of input: Items) throws(FHIRPathError) -> Items {
        var result = Items()
        for item in input {
            guard case .node(let node) = item else {
                if let name { result.append(contentsOf: item.systemMember(name)) }
                try result.checkSize()
                continue
            }
            try budget.charge((node.object?.members.count ?? 0) / 4)
            if let name {
                node.appendChildren(named: name, to: &result)
            } else {
                node.appendChildren(of: nil, to: &result)
            }
            try result.checkSize()
        }
        return result
    }
}

extension FHIRPathValue {
    /// The members of a System.Quantity and of the result of `type()`.
    fileprivate func systemMember(_ name: String) -> FHIRPathCollection {
        switch self {
        case .quantity(let quantity) where name == "value": return [.decimal(quantity.value)]
        case .quantity(let quantity) where name == "unit": return [.string(quantity.unit.code)]
        case .typeInfo(let info):
            switch info[name] {
            case .string(let text): return [.string(text)]
            case .bool(let value): return [.boolean(value)]
            case .array(let elements):
                return FHIRPathCollection(items: elements.compactMap(\.object).map(Self.typeInfo))
            default: return []
            }
        default: return []
        }
    }
}
