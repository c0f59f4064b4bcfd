extension Evaluator {
    /// FHIRPath 5.7. The result is empty if it cannot be represented.
    mutating func mathFunction(
        _ function: Function, _ input: Items, _ argument: Items?
    ) throws(FHIRPathError) -> FHIRPathValue? {
        guard let value = try input.single(for: function.label)?.operand(charging: &budget) else {
            return nil
        }
        let other = try argument?.single(for: function.label)?.operand(charging: &budget)
        if argument != nil, other == nil { return nil }
        try budget.charge(Quantity.conversionSteps)
        if function == .abs { return try value.signed(value.quantity?.value.isNegative == true) }
        if function == .comparable {
            guard let a = QuantityRange(value), let b = other.flatMap(QuantityRange.init) else {
                return nil
            }
            return .boolean(a.limit.compare(b.limit) != nil)
        }
        guard let number = value.number else { throw value.mismatch(function.label, "a number") }
        if let other, other.number == nil { throw other.mismatch(function.label, "a number") }
        let parameter = other?.number ?? ExactDecimal(0)
        var result: ExactDecimal?
        switch function {
        case .ceiling: return .checked(integer: number.rounded(scale: 0, .ceiling).integer)
        case .floor: return .checked(integer: number.rounded(scale: 0, .floor).integer)
        case .truncate: return .checked(integer: number.rounded(scale: 0, .towardZero).integer)
        case .round:
            let scale = try argument?.integer(for: "round()") ?? 0
            guard scale >= 0 else { throw .evaluation("round() needs a precision of 0 or more") }
            result = number.rounded(scale: scale)
        case .sqrt: result = number.squareRoot
        case .exp: result = ExactDecimal(approximating: Transcendental.exp(number.double))
        case .ln: result = ExactDecimal(approximating: Transcendental.ln(number.double))
        case .log:
            let ratio = Transcendental.ln(number.double) / Transcendental.ln(parameter.double)
            result = ExactDecimal(approximating: ratio)
        default:
            result = number.raised(to: parameter)
            if value.systemType == .integer, other?.systemType == .integer {
                return .checked(integer: result?.integer)
            }
        }
        return result.map { .decimal($0) }
    }
}

extension ExactDecimal {
    fileprivate var squareRoot: Self? {
        let root = double.squareRoot()
        return root == 0 && !isZero ? nil : Self(approximating: root)
    }

    fileprivate func raised(to power: Self) -> Self? {
        if let whole = power.integer { return raised(to: whole) }
        if isZero { return power.isNegative ? nil : self }
        return Self(approximating: Transcendental.exp(power.double * Transcendental.ln(double)))
    }
}
