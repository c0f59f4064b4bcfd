/// Singleton evaluation (FHIRPath 4.5). `user` names the operator or function for an error message
/// and is computed only on failure.
extension FHIRPathCollection {
    func single(for user: @autoclosure () -> String) throws(FHIRPathError) -> FHIRPathValue? {
        guard count <= 1 else { throw .evaluation("\(user()) needs one item but got \(count)") }
        return first
    }

    func operand(for user: @autoclosure () -> String) throws(FHIRPathError) -> FHIRPathValue? {
        try single(for: user())?.operand
    }

    func truth(for user: @autoclosure () -> String) throws(FHIRPathError) -> Bool? {
        switch try operand(for: user()) {
        case nil: nil
        case .boolean(let value): value
        default: true
        }
    }

    func string(for user: @autoclosure () -> String) throws(FHIRPathError) -> String? {
        guard let value = try operand(for: user()) else { return nil }
        guard case .string(let text) = value else { throw value.mismatch(user(), "a String") }
        return text
    }

    func integer(for user: @autoclosure () -> String) throws(FHIRPathError) -> Int? {
        guard let value = try operand(for: user()) else { return nil }
        guard case .integer(let number) = value else { throw value.mismatch(user(), "an Integer") }
        return Int(number)
    }

    func item(at index: Self) throws(FHIRPathError) -> Self {
        guard let index = try index.integer(for: "an index"), indices.contains(index) else {
            return Self()
        }
        return Self(self[index])
    }

    func keeping(_ predicate: (FHIRPathValue) -> Bool) -> Self {
        var result = Self()
        for item in self where predicate(item) { result.append(item) }
        return result
    }

    func checkSize() throws(FHIRPathError) {
        guard count <= FHIRPathLimits.collectionItemsMax else {
            throw FHIRPathError(
                .limit,
                "a collection exceeds the limit of \(FHIRPathLimits.collectionItemsMax) items")
        }
    }
}

extension FHIRPathValue {
    func mismatch(_ user: String, _ expected: String) -> FHIRPathError {
        .evaluation(
            "\(user) needs \(expected) but got \(typeName)"
                + (hasComparator ? ", which has a comparator and so no exact value" : ""))
    }
}

extension Function {
    var label: String { rawValue + "()" }
}

extension Operator {
    var label: String { "'\(rawValue)'" }

    func mismatch(_ a: FHIRPathValue, _ b: FHIRPathValue) -> FHIRPathError {
        .evaluation("\(label) does not apply to \(a.typeName) and \(b.typeName)")
    }
}
