extension Operator {
    /// The result of `and`, `or` or `implies` if the left operand alone decides it.
    func shortCircuit(_ left: FHIRPathCollection) throws(FHIRPathError) -> Bool? {
        switch self {
        case .and: try left.truth(for: label) == false ? false : nil
        case .or: try left.truth(for: label) == true ? true : nil
        case .implies: try left.truth(for: label) == false ? true : nil
        default: nil
        }
    }
}

extension Evaluator {
    /// Called only if `shortCircuit` did not decide the result.
    mutating func operate(
        _ operation: Operator, _ left: Items, _ right: Items
    ) throws(FHIRPathError) -> Items {
        if row != nil { try checkDecided(operation, left, right) }
        switch operation {
        case .and, .or, .xor, .implies:
            let a = try left.truth(for: operation.label)
            guard let b = try right.truth(for: operation.label) else { return Items() }
            if operation == .xor { return Items(boolean: a.map { $0 != b }) }
            // With an empty left operand, only one value of the right operand decides.
            return Items(boolean: a != nil || b != (operation == .and) ? b : nil)
        case .equal, .notEqual:
            return Items(
                boolean: try left.equals(right, &budget).map { $0 == (operation == .equal) })
        case .equivalent, .notEquivalent:
            let same = try left.isEquivalent(to: right, &budget)
            return Items(boolean: same == (operation == .equivalent))
        case .union:
            return try setFunction(
                environment.unionKeepsDuplicates ? .combine : .union, left, right)
        case .in, .contains:
            let (one, many) = operation == .in ? (left, right) : (right, left)
            guard let item = try one.single(for: operation.label) else { return Items() }
            return Items(boolean: try many.includes(item, &budget))
        case .concatenate:
            return Items(
                try concatenate(left.string(for: "'&'") ?? "", right.string(for: "'&'") ?? ""))
        default:
            guard let a = try left.single(for: operation.label)?.operand(charging: &budget),
                let b = try right.single(for: operation.label)?.operand(charging: &budget)
            else { return Items() }
            if a.systemType == .quantity || b.systemType == .quantity || a.node != nil {
                try budget.charge(Quantity.conversionSteps)
            }
            if operation.precedence == Operator.less.precedence {
                return Items(boolean: try operation.compare(a, b))
            }
            if operation == .plus, case .string(let a) = a, case .string(let b) = b {
                return Items(try concatenate(a, b))
            }
            return Items(try operation.calculate(a, b))
        }
    }

    private mutating func concatenate(_ a: String, _ b: String) throws(FHIRPathError)
        -> FHIRPathValue
    {
        try StepBudget.checkString(bytes: a.utf8.count + b.utf8.count)
        try budget.charge(bytes: a.utf8.count + b.utf8.count)
        return .string(a + b)
    }
}

extension Operator {
    /// For `<`, `<=`, `>` and `>=` on two operands; nil if the result is unknown.
    func compare(_ a: FHIRPathValue, _ b: FHIRPathValue) throws(FHIRPathError) -> Bool? {
        // A FHIR Quantity is still a node here if it has no value or has a comparator.
        guard a.node?.isQuantity == true || b.node?.isQuantity == true else {
            return try order(a, b).map(accepts)
        }
        let results: [Bool] = a.possibleOrders(with: b).map(accepts)
        return results.allSatisfy { $0 == results[0] } ? results.first : nil
    }

    private func accepts(_ order: Int) -> Bool {
        switch self {
        case .less: order < 0
        case .lessOrEqual: order <= 0
        case .greater: order > 0
        default: order >= 0
        }
    }

    /// -1, 0 or 1; nil if the order is unknown.
    private func order(_ a: FHIRPathValue, _ b: FHIRPathValue) throws(FHIRPathError) -> Int? {
        switch (a, b) {
        case (.integer(let a), .integer(let b)): return (Int(a) - Int(b)).signum()
        case (.string(let a), .string(let b)):
            return a.utf8.elementsEqual(b.utf8)
                ? 0 : a.utf8.lexicographicallyPrecedes(b.utf8) ? -1 : 1
        case (.temporal(let a), .temporal(let b)) where (a.kind == .time) == (b.kind == .time):
            return a.compare(b)
        default:
            guard let left = a.quantity, let right = b.quantity else { throw mismatch(a, b) }
            return left.compare(right)
        }
    }
}
