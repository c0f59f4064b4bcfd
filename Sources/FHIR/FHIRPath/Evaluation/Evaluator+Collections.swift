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
            var kept = Items()
            for item in tested where try set.contains(item, &budget) != (function == .exclude) {
                kept.append(item)
            }
            if function == .exclude { return kept }
            if function == .intersect { return try setFunction(.distinct, kept, Items()) }
            return Items(boolean: kept.count == tested.count)
        }
    }
}
