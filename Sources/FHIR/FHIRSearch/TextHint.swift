import Primitives
import RecordModel

/// Runs of letters, one of which is in the stored JSON of every resource that matches a search of text. Looking for them
/// costs a fraction of parsing the resource and folding its strings.
struct TextHint {
    /// Shorter runs are in most resources.
    private static let lettersMin = 3
    private static let letters = UInt8(ascii: "a")...UInt8(ascii: "z")

    private let runs: [Bytes]

    /// nil if the phrase has no run that is long enough.
    init?(phrase folded: Bytes) {
        guard
            let longest = folded.split(whereSeparator: { !Self.letters.contains($0) })
                .max(by: { $0.count < $1.count }), longest.count >= Self.lettersMin
        else { return nil }
        runs = [Bytes(longest)]
    }

    /// nil unless each alternative has a hint.
    init?(anyOf alternatives: [TextHint?]) {
        guard alternatives.allSatisfy({ $0 != nil }) else { return nil }
        runs = alternatives.flatMap { $0?.runs ?? [] }
    }

    var runCount: Int { runs.count }

    /// False only if no string in the text can fold to one of the runs.
    func mayBe(in text: Bytes) -> Bool {
        text.withUnsafeBufferPointer { text in runs.contains { Self.mayHave($0, text) } }
    }

    private static func mayHave(_ run: Bytes, _ text: UnsafeBufferPointer<UInt8>) -> Bool {
        let (first, end) = (run[0], text.count)
        var at = 0
        while at < end {
            let byte = text[at]
            at &+= 1
            if byte | 0x20 == first {
                var matched = 1
                while matched < run.count, at + matched <= end,
                    text[at + matched - 1] | 0x20 == run[matched]
                {
                    matched += 1
                }
                if matched == run.count { return true }
            } else if byte >= 0x80 {
                return true
            } else if byte == UInt8(ascii: "\\") || byte == UInt8(ascii: "&"), at < end {
                // An escape of JSON or a character reference in a narrative can stand for a letter.
                if text[at] == UInt8(ascii: "u") || text[at] == UInt8(ascii: "#") { return true }
            }
        }
        return false
    }
}

extension TextQuery {
    var hint: TextHint? {
        switch self {
        case .phrase(let phrase): TextHint(phrase: phrase)
        case .all(let operands): operands.compactMap(\.hint).first
        case .any(let operands): TextHint(anyOf: operands.map(\.hint))
        case .not: nil
        }
    }
}

extension SearchView {
    /// Reads a candidate, and parses it only if its stored text may have the hints.
    ///
    /// - Returns: false if it cannot match. A damaged record is left for `Hit.stored` to report.
    func load(_ hit: inout Hit, ifItMayHave hints: [TextHint]) throws -> Bool {
        guard let found = try countedRecord(hit.key, isCandidate: true),
            found.position == hit.position
        else { return true }
        let record = found.record
        try charge(hints.reduce(0) { $0 + $1.runCount } * record.value.count / 2_048)
        // The id of a resource may be only in its key.
        let mayMatch = hints.allSatisfy { $0.mayBe(in: record.value) || $0.mayBe(in: record.key) }
        guard mayMatch || !record.matchesChecksum else { return false }
        hit.loaded = try parse(record, at: found.position)
        return true
    }
}
