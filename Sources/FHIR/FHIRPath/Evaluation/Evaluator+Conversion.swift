extension Evaluator {
    /// `toInteger()`, `convertsToInteger()` and the like (FHIRPath 5.5).
    mutating func conversionFunction(
        _ function: Function, _ input: Items, _ unit: Items?
    ) throws(FHIRPathError) -> Items {
        guard let (target, isTest) = function.conversion,
            let value = try input.single(for: function.label)?.operand(charging: &budget)
        else { return Items() }
        if row != nil, !isTest, value.hasComparator { throw .undecided(function.label) }
        var result = value.converted(to: target)
        if let unit {
            guard let code = try unit.string(for: function.label) else { return Items() }
            try budget.charge(Quantity.conversionSteps + code.utf8.count)
            result = result?.quantity?.converted(to: .init(quoted: code)).map { .quantity($0) }
        }
        _ = try result?.operand(charging: &budget)
        return isTest ? Items(boolean: result != nil) : Items(result)
    }
}

extension FHIRPathValue {
    fileprivate func converted(to target: SystemType) -> Self? {
        if systemType == target { return self }
        switch (self, target) {
        case (.string(let text), _): return Self(parsing: text, as: target)
        case (.boolean(let value), .string): return .string(String(value))
        case (.integer(let value), .string): return .string(String(value))
        case (.decimal(let value), .string): return .string(value.description)
        case (.temporal(let value), .string): return .string(value.description)
        case (.quantity(let value), .string): return .string(value.description)
        case (.boolean(let value), .integer): return .integer(value ? 1 : 0)
        case (.boolean(let value), .decimal), (.boolean(let value), .quantity):
            return Self(parsing: value ? "1.0" : "0.0", as: target)
        case (.temporal(let value), .date) where value.kind != .time:
            return .temporal(value.converted(to: .date))
        case (.temporal(let value), .dateTime) where value.kind != .time:
            return .temporal(value.converted(to: .dateTime))
        case (_, .boolean):
            guard let whole = number?.integer, whole == 0 || whole == 1 else { return nil }
            return .boolean(whole == 1)
        case (_, .decimal): return number.map { .decimal($0) }
        case (_, .quantity): return quantity.map { .quantity($0) }
        default: return nil
        }
    }

    private init?(parsing text: String, as target: SystemType) {
        var value: Self?
        switch target {
        case .string: value = .string(text)
        case .boolean:
            let word = text.utf8.count <= 5 ? text.lowercased() : ""
            if ["true", "t", "yes", "y", "1", "1.0"].contains(word) { value = .boolean(true) }
            if ["false", "f", "no", "n", "0", "0.0"].contains(word) { value = .boolean(false) }
        case .integer: value = Int32(text).map { .integer($0) }
        case .decimal:
            guard !text.utf8.contains(where: \.isLetter) else { return nil }
            value = ExactDecimal(text).map { .decimal($0) }
        case .quantity: value = Quantity(text).map { .quantity($0) }
        case .date: value = Temporal(text, as: .dateTime).map { .temporal($0.converted(to: .date)) }
        case .dateTime: value = Temporal(text, as: .dateTime).map { .temporal($0) }
        case .time: value = Temporal(text, as: .time).map { .temporal($0) }
        }
        guard let value else { return nil }
        self = value
    }
}
