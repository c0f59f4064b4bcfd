import FHIRSchema
import JSON

extension Quantity {
    /// The steps charged for parsing and converting units.
    static let conversionSteps = 200
}

extension FHIRPathValue {
    /// `operand`, with a charge for the text that converting and comparing it reads.
    func operand(charging budget: inout StepBudget) throws(FHIRPathError) -> Self? {
        var bytes = 0
        switch self {
        case .string(let text): bytes = text.utf8.count
        case .quantity(let quantity): bytes = quantity.unit.code.utf8.count
        case .node(let node):
            bytes = node.json.textBytes
            if node.type.kind != .primitive, node.isQuantity {
                bytes = node.object?.members.reduce(0) { $0 + 1 + $1.value.textBytes } ?? 0
            }
        default: break
        }
        try budget.charge(bytes: bytes)
        return operand
    }

    /// `=` on two items; nil if the result is unknown (FHIRPath 6.1.1).
    func equals(_ other: Self, _ budget: inout StepBudget) throws(FHIRPathError) -> Bool? {
        var pending: [(FHIRNode, FHIRNode)] = []
        var result = try equalsShallowly(other, deferring: &pending, &budget)
        while result != false, let (a, b) = pending.popLast() {
            guard a.type.code == b.type.code else { return false }
            for element in a.type.elements + b.type.elements.filter({ _ in a.type !== b.type }) {
                let (left, right) = (
                    a.children(named: element.name), b.children(named: element.name)
                )
                try budget.charge(1 + left.count + right.count)
                guard left.count == right.count else { return false }
                for (x, y) in zip(left, right) {
                    // Two primitives that have only extensions are compared by those.
                    if x.operand == nil, y.operand == nil, let x = x.node, let y = y.node {
                        pending.append((x, y))
                        continue
                    }
                    let same = try x.equalsShallowly(y, deferring: &pending, &budget)
                    if same == false { return false }
                    if same == nil { result = nil }
                }
            }
        }
        return result
    }

    /// Adds two complex nodes to `pending` instead of recursing into them.
    private func equalsShallowly(
        _ other: Self, deferring pending: inout [(FHIRNode, FHIRNode)], _ budget: inout StepBudget
    ) throws(FHIRPathError) -> Bool? {
        guard let a = try operand(charging: &budget), let b = try other.operand(charging: &budget)
        else { return nil }
        switch (a, b) {
        case (.string(let a), .string(let b)): return sameScalars(a, b)
        case (.boolean(let a), .boolean(let b)): return a == b
        case (.integer(let a), .integer(let b)): return a == b
        case (.typeInfo(let a), .typeInfo(let b)): return a == b
        case (.temporal(let a), .temporal(let b)):
            return (a.kind == .time) != (b.kind == .time) ? false : a.compare(b).map { $0 == 0 }
        case (.node(let a), .node(let b)):
            if a !== b { pending.append((a, b)) }
            return true
        default:
            guard let a = a.quantity, let b = b.quantity else {
                guard a.hasComparator || b.hasComparator else { return false }
                try budget.charge(Quantity.conversionSteps)
                return a.possibleOrders(with: b).contains(0) ? nil : false
            }
            if a.unit != b.unit { try budget.charge(Quantity.conversionSteps) }
            return a.compare(b).map { $0 == 0 }
        }
    }

    /// `~` on two items (FHIRPath 6.1.2).
    fileprivate func isEquivalent(
        to other: Self, depth: Int, _ budget: inout StepBudget
    ) throws(FHIRPathError) -> Bool {
        let (a, b) = (try operand(charging: &budget), try other.operand(charging: &budget))
        guard let a, let b else { return a == nil && b == nil }
        if let a = a.node, let b = b.node {
            return try a.isEquivalent(to: b, depth: depth, &budget)
        }
        return try a.isEquivalent(toSystemValue: b, &budget)
    }

    private func isEquivalent(toSystemValue other: Self, _ budget: inout StepBudget)
        throws(FHIRPathError) -> Bool
    {
        if case .string(let a) = self, case .string(let b) = other {
            try budget.charge(a.utf8.count + b.utf8.count)
            func normalized(_ text: String) -> [UInt8] {
                text.uppercased().lowercased().utf8.map { $0.isSpace ? 32 : $0 }
            }
            return normalized(a) == normalized(b)
        }
        guard let a = quantity, let b = other.quantity else {
            return try equals(other, &budget) == true
        }
        if a.unit != b.unit { try budget.charge(Quantity.conversionSteps) }
        return a.isEquivalent(to: b)
    }
}

extension FHIRNode {
    /// R4 "FHIRPath", changes to operators: ids do not count, Codings compare by system and code,
    /// and CodeableConcepts need one Coding in common.
    fileprivate func isEquivalent(
        to other: FHIRNode, depth: Int, _ budget: inout StepBudget
    ) throws(FHIRPathError) -> Bool {
        guard depth < FHIRPathLimits.nestingMax else {
            throw FHIRPathError(
                .limit, "'~' compares at most \(FHIRPathLimits.nestingMax) levels of elements")
        }
        guard type.code == other.type.code, type.kind != .nested || type === other.type else {
            return false
        }
        if type.code == "CodeableConcept", json["coding"] != nil {
            let theirs = other.children(named: "coding")
            for mine in children(named: "coding") {
                try budget.charge(1 + theirs.count)
                for coding in theirs
                where try mine.isEquivalent(to: coding, depth: depth + 1, &budget) {
                    return true
                }
            }
            return false
        }
        let names = type.code == "Coding" ? ["system", "code"] : type.elements.map(\.name)
        for name in names where name != "id" {
            let (mine, theirs) = (children(named: name), other.children(named: name))
            guard try mine.isEquivalent(to: theirs, depth: depth + 1, &budget) else { return false }
        }
        return true
    }
}

extension FHIRPathCollection {
    func equals(_ other: Self, _ budget: inout StepBudget) throws(FHIRPathError) -> Bool? {
        guard !isEmpty, !other.isEmpty else { return nil }
        guard count == other.count else { return false }
        var result: Bool? = true
        for index in 0..<count {
            let same = try self[index].equals(other[index], &budget)
            if same == false { return false }
            if same == nil { result = nil }
        }
        return result
    }

    /// Pairs the items off in any order.
    func isEquivalent(
        to other: Self, depth: Int = 0, _ budget: inout StepBudget
    ) throws(FHIRPathError) -> Bool {
        try budget.charge(1 + count + other.count)
        guard count == other.count else { return false }
        var unpaired = Array(other.reversed())
        pairing: for item in self {
            for index in unpaired.indices.reversed()
            where try item.isEquivalent(to: unpaired[index], depth: depth, &budget) {
                unpaired.remove(at: index)
                continue pairing
            }
            return false
        }
        return true
    }

    func includes(_ item: FHIRPathValue, _ budget: inout StepBudget) throws(FHIRPathError) -> Bool {
        for index in 0..<count where try self[index].equals(item, &budget) == true { return true }
        return false
    }
}

extension JSONValue {
    fileprivate var textBytes: Int {
        switch self {
        case .string(let text), .number(let text): text.utf8.count
        default: 0
        }
    }
}
