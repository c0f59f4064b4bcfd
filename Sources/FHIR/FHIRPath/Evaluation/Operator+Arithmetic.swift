extension Operator {
    /// Nil for overflow, division by zero and units that do not convert (FHIRPath 6.6).
    func calculate(_ a: FHIRPathValue, _ b: FHIRPathValue) throws(FHIRPathError) -> FHIRPathValue? {
        if self != .divide, case .integer(let a) = a, case .integer(let b) = b {
            return .checked(integer: calculate(Int(a), Int(b)))
        }
        if let a = a.number, let b = b.number { return calculate(a, b).map { .decimal($0) } }
        if a.node?.isQuantity == true || b.node?.isQuantity == true { return nil }
        guard var right = b.quantity, self != .div, self != .mod else { throw mismatch(a, b) }
        let isSum = self == .plus || self == .minus
        if self == .minus { right.value = right.value.negated }
        if isSum, case .temporal(let start) = a, case .quantity = b {
            return start.adding(right.value, try start.unit(for: right.unit)).map { .temporal($0) }
        }
        guard let left = a.quantity else { throw mismatch(a, b) }
        let result =
            isSum ? left.adding(right) : left.multiplied(by: right, dividing: self == .divide)
        return result.map { .quantity($0) }
    }

    /// The operands have 32 bits, so the result fits.
    private func calculate(_ a: Int, _ b: Int) -> Int? {
        switch self {
        case .plus: a + b
        case .minus: a - b
        case .times: a * b
        case .div: b == 0 ? nil : a / b
        default: b == 0 ? nil : a % b
        }
    }

    private func calculate(_ a: ExactDecimal, _ b: ExactDecimal) -> ExactDecimal? {
        switch self {
        case .plus: a.adding(b)
        case .minus: a.subtracting(b)
        case .times: a.multiplied(by: b)
        case .divide: a.divided(by: b)
        case .div: a.quotientAndRemainder(dividingBy: b)?.0
        default: a.quotientAndRemainder(dividingBy: b)?.1
        }
    }
}

extension Temporal {
    /// The calendar unit for adding a quantity to this value (FHIRPath 6.7).
    fileprivate func unit(for unit: Quantity.Unit) throws(FHIRPathError) -> CalendarUnit {
        var result: CalendarUnit?
        if case .calendar(let calendar) = unit { result = calendar }
        if case .ucum(let code) = unit, let calendar = CalendarUnit(ucumCode: code),
            calendar > .month
        {
            result = calendar
        }
        guard let result else {
            throw .evaluation(
                "date and time arithmetic needs a calendar duration such as '1 month', "
                    + "or one of the units wk, d, h, min, s and ms")
        }
        guard kind != .time || result >= .hour else {
            throw .evaluation("a \(result.keyword) cannot be added to a time of day")
        }
        return result
    }
}

extension FHIRPathValue {
    /// Unary `+` and `-`.
    func signed(_ negative: Bool) throws(FHIRPathError) -> Self? {
        guard let quantity else { throw mismatch("a sign", "a number or Quantity") }
        guard negative else { return self }
        switch self {
        case .integer(let value): return .checked(integer: -Int(value))
        case .decimal(let value): return .decimal(value.negated)
        default: return .quantity(Quantity(quantity.value.negated, quantity.unit))
        }
    }
}
