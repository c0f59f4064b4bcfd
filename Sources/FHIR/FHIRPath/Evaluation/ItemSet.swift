import JSON

/// Items without duplicates under `=`, in the order of their insertion.
struct ItemSet {
    /// Up to this size, comparing with every item is cheaper than hashing.
    private static let scannedMax = 8

    private(set) var items = FHIRPathCollection()
    /// The indices of `items` by digest; empty while the set is small.
    private var buckets: [Int: [Int]] = [:]

    init() {}

    /// Only for `contains`: it hashes even a few items, and keeps duplicates.
    init(indexing all: FHIRPathCollection, _ budget: inout StepBudget) throws(FHIRPathError) {
        items = all
        for index in all.indices {
            buckets[try Self.digest(all[index], &budget), default: []].append(index)
        }
    }

    mutating func insert(
        contentsOf added: FHIRPathCollection, _ budget: inout StepBudget
    ) throws(FHIRPathError) {
        for item in added where try !contains(item, &budget) {
            items.append(item)
            guard items.count > Self.scannedMax else { continue }
            for index in (buckets.isEmpty ? 0 : items.count - 1)..<items.count {
                buckets[try Self.digest(items[index], &budget), default: []].append(index)
            }
        }
    }

    func contains(_ item: FHIRPathValue, _ budget: inout StepBudget) throws(FHIRPathError) -> Bool {
        if buckets.isEmpty { return try items.includes(item, &budget) }
        for index in buckets[try Self.digest(item, &budget)] ?? []
        where try items[index].equals(item, &budget) == true {
            return true
        }
        return false
    }

    /// Equal items have the same digest. It only selects candidates, so results never depend on it.
    private static func digest(_ item: FHIRPathValue, _ budget: inout StepBudget)
        throws(FHIRPathError) -> Int
    {
        var hasher = Hasher()
        let operand = try item.operand(charging: &budget)
        switch operand {
        case .string(let text): hasher.combine(text)
        case .temporal(let value):
            hasher.combine(value.localSeconds - (value.offsetMinutes ?? 0) * 60)
        case .integer, .decimal: hasher.combine(operand?.number)
        case .quantity(let quantity):
            // A quantity without a dimension can equal a number.
            try budget.charge(Quantity.conversionSteps)
            hasher.combine(quantity.converted(to: .ucum("1"))?.value)
        case .node(let node): return try digest(ofTextIn: node.json, &budget)
        default: break
        }
        return hasher.finalize()
    }

    /// Times count by their moment, and numbers are left out: both can be equal with different text.
    private static func digest(ofTextIn json: JSONValue, _ budget: inout StepBudget)
        throws(FHIRPathError) -> Int
    {
        var sum = 0
        var pending = [json]
        while let value = pending.popLast() {
            try budget.charge(bytes: value.string?.utf8.count ?? 0)
            switch value {
            case .array(let values): pending += values
            case .object(let object):
                if case .number = object["value"] { continue }
                for member in object.members where member.name.utf8.first != UInt8(ascii: "_") {
                    pending.append(member.value)
                }
            case .string(let text):
                var hasher = Hasher()
                if text.utf8.first?.isDigit == true, text.utf8.contains(UInt8(ascii: ":")),
                    let time = Temporal(text, as: .dateTime) ?? Temporal(text, as: .time)
                {
                    hasher.combine(time.localSeconds - (time.offsetMinutes ?? 0) * 60)
                } else {
                    hasher.combine(text)
                }
                sum &+= hasher.finalize()
            default: break
            }
        }
        return sum
    }
}
