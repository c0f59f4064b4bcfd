import FHIRCore
import Primitives

/// The characters that keyboards and word processors produce for an apostrophe or a hyphen.
///
/// Index terms hold a name's own punctuation, so names are made plain when they are compared.
enum NamePunctuation {
    /// The characters that `/fhir` searches take for each mark.
    private static let variants: [UInt8: [Bytes]] = [
        UInt8(ascii: "'"): StringFolding.apostrophes, UInt8(ascii: "-"): StringFolding.dashes,
    ].mapValues { (codes: [UInt32]) -> [Bytes] in
        codes.compactMap { Unicode.Scalar($0) }.map { Bytes($0.utf8) }
    }

    /// The name with ASCII apostrophes and hyphens.
    static func plain(_ name: Bytes) -> Bytes {
        guard name.contains(where: { $0 >= 0x80 || $0 == UInt8(ascii: "`") }) else { return name }
        var name = name
        for (plain, others) in variants {
            // Most marks are absent, and `replace` costs far more than this test.
            for other in others where other.allSatisfy({ name.contains($0) }) {
                name.replace(other, with: [plain])
            }
        }
        return name
    }

    /// Whether other texts have the same plain form.
    static func hasVariants(_ name: Bytes) -> Bool {
        plain(name).contains { isMark($0) && variants[$0] != nil }
    }

    /// The first two bytes of each text that has the same plain form.
    static func initials(_ name: Bytes) -> Set<Bytes> {
        var starts: [Bytes] = [[]]
        for byte in plain(name).prefix(2) {
            starts = starts.flatMap { start in forms(of: byte).map { start + $0 } }
        }
        return Set(starts.map { Bytes($0.prefix(2)) })
    }

    private static func isMark(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: "'") || byte == UInt8(ascii: "-")
    }

    private static func forms(of byte: UInt8) -> [Bytes] {
        [[byte]] + (variants[byte] ?? [])
    }
}
