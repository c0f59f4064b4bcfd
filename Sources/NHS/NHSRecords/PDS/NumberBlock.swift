import FHIRValidation
import JSON

/// A range of NHS numbers that an operator has assigned to this cluster (docs/formats/fhir-records.md).
package struct NumberBlock: Equatable, Sendable {
    package enum Status: String, Sendable {
        case active, exhausted, retired
        /// Assigned before the last restore. The source cluster may have issued more of its numbers.
        case restored
    }

    /// Of one base. Every create reads them all.
    package static let countMax = 1_000

    package let range: ClosedRange<Int>
    /// No lower number will be issued.
    package private(set) var next: Int
    package var isRetired = false
    /// The revision at which the keyspace had resumed after a restore when the block was assigned.
    package let restoreMark: Int64

    /// Parses `9990000000-9990099999`. The bounds need no valid check digits.
    package init(name: String, restoreMark: Int64) throws(ServiceError) {
        let bounds = name.split(separator: "-", omittingEmptySubsequences: false).map(Self.number)
        guard bounds.count == 2, let first = bounds[0], let last = bounds[1], first <= last else {
            throw ServiceError(
                .invalidValue,
                "The block \(quoted(name)) must be two ascending numbers of 10 digits, such as 9990000000-9990099999"
            )
        }
        (range, next, self.restoreMark) = (first...last, first, restoreMark)
        guard nextValid != nil else {
            throw ServiceError(.invalidValue, "The block \(name) has no valid NHS number")
        }
    }

    package init?(stored: JSONValue) {
        guard let first = stored["first"]?.string.flatMap(Self.number),
            let last = stored["last"]?.string.flatMap(Self.number), first <= last,
            let next = stored["next"]?.string.flatMap({ Int($0) }),
            (first...last + 1).contains(next),
            let mark = stored["restoreMark"]?.string.flatMap({ Int64($0) })
        else { return nil }
        (range, self.next, restoreMark, isRetired) = (
            first...last, next, mark, stored["retired"] == true
        )
    }

    package var stored: JSONValue {
        [
            "first": .string(Self.text(range.lowerBound)),
            "last": .string(Self.text(range.upperBound)),
            "next": .string(Self.text(next)), "retired": .bool(isRetired),
            "restoreMark": .string("\(restoreMark)"),
        ]
    }

    package var name: String { "\(Self.text(range.lowerBound))-\(Self.text(range.upperBound))" }

    package func status(restoreMark current: Int64) -> Status {
        isRetired
            ? .retired
            : restoreMark != current ? .restored : nextValid == nil ? .exhausted : .active
    }

    /// For `spinectl pds block list`. One in eleven numbers is valid, so `remaining` is an estimate.
    package func summary(restoreMark current: Int64) -> JSONValue {
        let status = status(restoreMark: current)
        let remaining = status == .active ? max(1, (range.upperBound + 1 - next) / 11) : 0
        let summary: JSONValue = [
            "block": .string(name), "status": .string(status.rawValue),
            "remaining": .number("\(remaining)"),
        ]
        return summary.with(
            "next", status == .active ? nextValid.map { .string(Self.text($0)) } : nil)
    }

    /// The next valid number, which is then used up; nil if there is none.
    package mutating func take() -> String? {
        let number = nextValid
        next = (number ?? range.upperBound) + 1
        return number.map(Self.text)
    }

    /// The blocks in which none of the numbers that the archived ones have issued is free. An untrusted block only
    /// reserves its numbers.
    package static func merging(
        _ archived: [(block: NumberBlock, isTrusted: Bool)], into stored: [NumberBlock]
    ) -> [NumberBlock] {
        var all = stored
        for (var block, isTrusted) in archived {
            let issued = block.range.lowerBound..<block.next
            for index in all.indices where all[index].range.overlaps(issued) {
                let end = min(block.next, all[index].range.upperBound + 1)
                all[index].next = max(all[index].next, end)
            }
            if let same = all.firstIndex(where: { $0.range == block.range }) {
                if block.isRetired { all[same].isRetired = true }
            } else if all.count < countMax {
                if !isTrusted || all.contains(where: { $0.range.overlaps(block.range) }) {
                    block.isRetired = true
                }
                all.append(block)
            }
        }
        return all
    }

    private var nextValid: Int? {
        (next..<range.upperBound + 1).first { NHSNumber.isValid(Self.text($0)) }
    }

    private static func text(_ number: Int) -> String { padded(number, to: 10) }

    private static func number(_ text: some StringProtocol) -> Int? {
        text.utf8.count == 10 && text.isDigits ? Int(text) : nil
    }
}
