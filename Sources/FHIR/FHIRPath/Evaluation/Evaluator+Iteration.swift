/// The functions that evaluate their arguments lazily or once per item.
extension Evaluator {
    mutating func iterate(_ call: Call, over input: Items) throws(FHIRPathError) -> Items {
        switch call.function {
        case .exists where call.arguments.isEmpty: Items(boolean: !input.isEmpty)
        case .where, .exists, .all: try filter(call, input)
        case .select: try select(call.arguments[0], input)
        case .repeat: try closure(of: call.arguments[0], input)
        case .aggregate: try aggregate(call.arguments, input)
        case .iif: try choose(call.arguments, input)
        default: try trace(call.arguments, input)
        }
    }

    private mutating func run(_ steps: Steps, on items: Items, index: Int?) throws(FHIRPathError)
        -> Items
    {
        let outer = (focus, self.index)
        (focus, self.index) = (items, index)
        defer { (focus, self.index) = outer }
        try budget.charge()
        return try run(steps)
    }

    private mutating func filter(_ call: Call, _ input: Items) throws(FHIRPathError) -> Items {
        var kept = Items()
        for index in 0..<input.count {
            let result = try run(call.arguments[0], on: Items(input[index]), index: index)
            let holds = try result.truth(for: "the criterion of \(call.function.label)") == true
            if call.function == .where {
                if holds { kept.append(input[index]) }
            } else if holds == (call.function == .exists) {
                return Items(boolean: holds)
            }
        }
        return call.function == .where ? kept : Items(boolean: call.function == .all)
    }

    private mutating func select(_ steps: Steps, _ input: Items) throws(FHIRPathError) -> Items {
        var result = Items()
        for index in 0..<input.count {
            result.append(contentsOf: try run(steps, on: Items(input[index]), index: index))
            try result.checkSize()
        }
        return result
    }

    private mutating func closure(of steps: Steps, _ input: Items) throws(FHIRPathError) -> Items {
        var seen = ItemSet()
        var pending = input
        while !pending.isEmpty {
            let known = seen.items.count
            try seen.insert(contentsOf: select(steps, pending), &budget)
            try seen.items.checkSize()
            pending = Items(items: seen.items[known...])
        }
        return seen.items
    }

    private mutating func aggregate(_ arguments: [Steps], _ input: Items) throws(FHIRPathError)
        -> Items
    {
        let outer = total
        defer { total = outer }
        var result = arguments.count > 1 ? try run(arguments[1]) : Items()
        for index in 0..<input.count {
            total = result
            result = try run(arguments[0], on: Items(input[index]), index: index)
        }
        return result
    }

    private mutating func choose(_ arguments: [Steps], _ input: Items) throws(FHIRPathError)
        -> Items
    {
        _ = try input.single(for: "iif()")
        let criterion = try run(arguments[0], on: input, index: index)
        let branch = try criterion.truth(for: "the criterion of iif()") == true ? 1 : 2
        return branch < arguments.count ? try run(arguments[branch], on: input, index: index) : []
    }

    private mutating func trace(_ arguments: [Steps], _ input: Items) throws(FHIRPathError) -> Items
    {
        guard let hook = environment.trace else { return input }
        let name = try run(arguments[0]).string(for: "trace()") ?? ""
        hook(name, arguments.count > 1 ? try select(arguments[1], input) : input)
        return input
    }
}
