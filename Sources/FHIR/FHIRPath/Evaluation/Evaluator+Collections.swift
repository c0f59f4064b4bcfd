extension Evaluator {
    /// Existence, subsetting, tree navigation, reflection and the current time.
    mutating func collectionFunction(
        _ function: Function, _ input: Items, _ argument: Items
    ) throws(FHIRPathError) -> Items {
        switch function {
        case .empty: return Items(boolean: input.isEmpty)
        case .not: return Items(boolean: try input.truth(for: "not()").map { !$0 })
        case .count: return Items(.checked(integer: input.count))
        case .single: return Items(try input.single(for: "single()"))
        case .first: return Items(input.first)
        case .last: return Items(input.last)
        case .tail: return Items(items: input.dropFirst())
        case .skip, .take:
            guard let count = try argument.integer(for: function.label) else { return Items() }
            let split = min(max(0, count), input.count)
            return Items(items: function == .skip ? input[split...] : input[..<split])
        case .allTrue, .anyTrue, .allFalse, .anyFalse:
            let wanted = function == .allTrue || function == .anyTrue
            var matching = 0
            for item in input {
                guard let operand = item.operand else { continue }
                guard case .boolean(let value) = operand else {
                    throw item.mismatch(function.label, "Booleans")
                }
                if value == wanted { matching += 1 }
            }
            let needsAll = function == .allTrue || function == .allFalse
            return Items(boolean: needsAll ? matching == input.count : matching > 0)
        case .children: return try member(nil, of: input)
        case .descendants: return try descendants(of: input)
        case .type:
            var result = Items()
            for item in input {
                try budget.charge(item.node == nil ? 8 : 512)
                result.append(.typeInfo(item.typeInfo))
            }
            return result
        default:
            guard let now = environment.now, now.precision >= .hour else {
                throw .evaluation("\(function.label) needs the current time, which was not given")
            }
            let kind: Temporal.Kind =
                function == .now ? .dateTime : function == .today ? .date : .time
            return Items(.temporal(now.converted(to: kind)))
        }
    }

    /// Equal nodes at different locations are all kept: R4's invariants look for duplicates here.
    mutating func descendants(of input: Items) throws(FHIRPathError) -> Items {
        var result = Items()
        var level = input
        while !level.isEmpty {
            level = try member(nil, of: level)
            try budget.charge(level.count)
            result.append(contentsOf: level)
            try result.checkSize()
        }
        return result
    }

    mutating func setFunction(
        _ function: Function, _ input: Items, _ other: Items
    ) throws(FHIRPathError) -> Items {
        var set = ItemSet()
        switch function {
        case .combine:
            var result = input
            result.append(contentsOf: other)
            return result
        case .distinct, .isDistinct, .union:
            try set.insert(contentsOf: input, &budget)
            try set.insert(contentsOf: other, &budget)
            return function == .isDistinct
                ? Items(boolean: set.items.count == input.count) : set.items
        default:
            let (tested, members) = function == .supersetOf ? (other, input) : (input, other)
            try set.insert(contentsOf: members, &budget)
            return try compare(function, tested, with: set)
        }
    }

    private mutating func compare(_ function: Function, _ tested: Items, with set: ItemSet)
        throws(FHIRPathError) -> Items
    {
        var kept = Items()
        for item in tested where try set.contains(item, &budget) != (function == .exclude) {
            kept.append(item)
        }
        if function == .exclude { return kept }
        if function == .intersect { return try setFunction(.distinct, kept, Items()) }
        return Items(boolean: kept.count == tested.count)
    }

    /// Runs a step that looks for items in a cached collection, at a cost that does not depend on its size.
    /// Rules such as obs-7 and ig-1 do so once for each item of another collection.
    ///
    /// - Parameter position: advanced if the next step has run too.
    /// - Returns: nil for any other step.
    mutating func searchCache(_ steps: Steps, at position: inout Int, _ input: Items)
        throws(FHIRPathError) -> Items?
    {
        switch steps[position] {
        case .call(let call)
        where call.function == .intersect || call.function == .exclude || call.function == .subsetOf:
            guard let set = try cachedSet(call.arguments[0].cacheSlot) else { return nil }
            return try compare(call.function, input, with: set)
        case .binary(.in, let right):
            guard let set = try cachedSet(right.cacheSlot) else { return nil }
            return try test(.in, input, in: set)
        case .cached(let slot, _) where position + 1 < steps.count:
            guard case .binary(.contains, let right) = steps[position + 1],
                let set = try cachedSet(slot)
            else { return nil }
            position += 1
            return try test(.contains, run(right), in: set)
        default: return nil
        }
    }

    private mutating func test(_ operation: Operator, _ one: Items, in set: ItemSet)
        throws(FHIRPathError) -> Items
    {
        guard let item = try one.single(for: operation.label) else { return Items() }
        if row != nil { try checkDecided(.in, one, set.items) }
        return Items(boolean: try set.contains(item, &budget))
    }

    private mutating func cachedSet(_ slot: Int?) throws(FHIRPathError) -> ItemSet? {
        guard let slot, let items = cache[slot] else { return nil }
        if let known = cachedSets[slot] { return known }
        let set = try ItemSet(indexing: items, &budget)
        cachedSets[slot] = set
        return set
    }
}
