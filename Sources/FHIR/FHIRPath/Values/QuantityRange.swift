import JSON

/// The values that a quantity may stand for. With a comparator, such as "<15 mL/min", there are many (R4 `Quantity.comparator`).
struct QuantityRange {
    let limit: Quantity
    private var goesDown = false
    private var goesUp = false
    private var includesLimit = true

    /// Nil unless the operand is a number, or a quantity with a value.
    init?(_ operand: FHIRPathValue) {
        guard let limit = operand.quantity ?? operand.node?.statedQuantity else { return nil }
        self.limit = limit
        guard let comparator = operand.node?.json["comparator"] else { return }
        // A comparator that R4 does not define leaves every value possible.
        goesDown = comparator != ">" && comparator != ">="
        goesUp = comparator != "<" && comparator != "<="
        includesLimit = comparator != "<" && comparator != ">"
    }

    /// Those of -1, 0 and 1 that the order of the two true values may be. None if the units are not comparable.
    func orders(with other: Self) -> [Int] {
        guard let order = limit.compare(other.limit) else { return [] }
        let mayFall: Bool = goesDown || other.goesUp
        let mayRise: Bool = goesUp || other.goesDown
        let meetAtLimit: Bool =
            includesLimit && other.includesLimit || goesDown && other.goesDown
            || goesUp && other.goesUp
        let mayMeet: Bool = order == 0 ? meetAtLimit : order < 0 ? mayRise : mayFall
        return (mayFall || order < 0 ? [-1] : []) + (mayMeet ? [0] : [])
            + (mayRise || order > 0 ? [1] : [])
    }
}

extension FHIRPathValue {
    /// Whether it is a FHIR Quantity whose value is only a limit.
    var hasComparator: Bool {
        guard let node else { return false }
        return node.json["comparator"] != nil && node.statedQuantity != nil
    }

    /// For two operands: as `QuantityRange.orders(with:)`, and none unless both are quantities.
    func possibleOrders(with other: Self) -> [Int] {
        guard let a = QuantityRange(self), let b = QuantityRange(other) else { return [] }
        return a.orders(with: b)
    }
}
