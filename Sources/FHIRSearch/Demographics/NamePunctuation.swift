import Primitives

/// The characters that keyboards and word processors produce for an apostrophe or a hyphen.
///
/// Index terms hold a name's own punctuation, so names are made plain when they are compared.
enum NamePunctuation {
    private static let variants: [(plain: UInt8, others: [Bytes])] = [
        (UInt8(ascii: "'"), encoded("`\u{B4}\u{2BB}\u{2BC}\u{2018}\u{2019}\u{2032}")),
        (UInt8(ascii: "-"), encoded("\u{2010}\u{2011}\u{2012}\u{2013}\u{2014}\u{2212}")),
    ]

    /// The name with ASCII apostrophes and hyphens.
    static func plain(_ name: Bytes) -> Bytes {
        guard name.contains(where: { $0 >= 0x80 || $0 == UInt8(ascii: "`") }) else { return name }
        var name = name
        for (plain, others) in variants {
            for other in others { name.replace(other, with: [plain]) }
        }
        return name
    }

    /// Whether other texts have the same plain form.
    static func hasVariants(_ name: Bytes) -> Bool {
        plain(name).contains { forms(of: $0).count > 1 }
    }

    /// The first two bytes of each text that has the same plain form.
    static func initials(_ name: Bytes) -> Set<Bytes> {
        var starts: [Bytes] = [[]]
        for byte in plain(name).prefix(2) {
            starts = starts.flatMap { start in forms(of: byte).map { start + $0 } }
        }
        return Set(starts.map { Bytes($0.prefix(2)) })
    }

    private static func forms(of byte: UInt8) -> [Bytes] {
        [[byte]] + (variants.first { $0.plain == byte }?.others ?? [])
    }

    private static func encoded(_ characters: String) -> [Bytes] {
        characters.unicodeScalars.map { Bytes(String($0).utf8) }
    }
}
