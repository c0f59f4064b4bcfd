import JSON

/// The work and growth that one application of a patch has used.
struct PatchBudget {
    private static let bytesPerStep = 16

    private var steps = 0
    private var copiedBytes = 0

    mutating func charge(steps count: Int) throws(PatchError) {
        steps += count
        guard steps <= PatchLimits.stepsMax else {
            throw PatchError(
                .tooCostly, "the patch needs more than \(PatchLimits.stepsMax) steps; split it")
        }
    }

    mutating func charge(scanned text: String) throws(PatchError) {
        try charge(steps: 1 + text.utf8.count / Self.bytesPerStep)
    }

    mutating func charge(copiedBytes count: Int) throws(PatchError) {
        copiedBytes += count
        guard copiedBytes <= PatchLimits.copiedBytesMax else {
            throw PatchError(
                .tooCostly, "the patch copies more than \(PatchLimits.copiedBytesMax) bytes")
        }
    }

    /// Checks that a value is not nested too deeply for its destination.
    /// - Parameter depth: the number of objects and arrays around the destination.
    /// - Returns: the size of the value's compact JSON, without escapes.
    @discardableResult
    mutating func measure(_ value: JSONValue, depth: Int) throws(PatchError) -> Int {
        try charge(steps: 1)
        var bytes = 2
        switch value {
        case .null, .bool: bytes = 5
        case .string(let text), .number(let text): bytes += text.utf8.count
        case .array(let items):
            try PatchLimits.check(depth: depth + 1)
            for item in items { bytes += try measure(item, depth: depth + 1) + 1 }
        case .object(let object):
            try PatchLimits.check(depth: depth + 1)
            for member in object.members {
                bytes += try measure(member.value, depth: depth + 1) + member.name.utf8.count + 4
            }
        }
        return bytes
    }
}
