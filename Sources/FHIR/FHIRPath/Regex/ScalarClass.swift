/// A set of Unicode scalars in a regular expression.
struct ScalarClass: Sendable {
    var ranges: [ClosedRange<UInt32>] = []
    var categories: [Unicode.GeneralCategory] = []
    var isNegated = false
    var ignoresCase = false

    /// The steps that one call of `contains` is charged.
    var cost: Int { (ranges.count + categories.count) / 16 + (ignoresCase ? 4 : 0) }

    func contains(_ value: UInt32) -> Bool {
        if lists(value) { return !isNegated }
        guard ignoresCase, let properties = Unicode.Scalar(value)?.properties else {
            return isNegated
        }
        let variants = [properties.lowercaseMapping, properties.uppercaseMapping]
        return isNegated
            != variants.map(\.unicodeScalars).contains { $0.count == 1 && lists($0.first!.value) }
    }

    private func lists(_ value: UInt32) -> Bool {
        for range in ranges where range.contains(value) { return true }
        guard !categories.isEmpty, let scalar = Unicode.Scalar(value) else { return false }
        return categories.contains(scalar.properties.generalCategory)
    }

    /// `\d`, `\s`, `\w` (ASCII only) and their complements.
    static func shorthand(_ letter: Unicode.Scalar) -> Self? {
        let ranges: [ClosedRange<UInt32>]
        switch letter {
        case "d", "D": ranges = [48...57]
        case "s", "S": ranges = [9...13, 32...32]
        case "w", "W": ranges = [48...57, 65...90, 95...95, 97...122]
        default: return nil
        }
        if letter >= "a" { return Self(ranges: ranges) }
        let starts = [0] + ranges.map { $0.upperBound + 1 }
        let ends = ranges.map { $0.lowerBound - 1 } + [0x10_FFFF]
        return Self(ranges: zip(starts, ends).map { $0...$1 })
    }

    /// `\p{name}` or its complement, for a general category such as `L` or `Lu`.
    static func category(_ name: String, complement: Bool) -> Self? {
        guard !name.isEmpty, categoryNames.contains(where: { $0.key.hasPrefix(name) }) else {
            return nil
        }
        return Self(
            categories: categoryNames.filter { $0.key.hasPrefix(name) != complement }.map(\.value))
    }

    private static let categoryNames: KeyValuePairs<String, Unicode.GeneralCategory> = [
        "Lu": .uppercaseLetter, "Ll": .lowercaseLetter, "Lt": .titlecaseLetter,
        "Lm": .modifierLetter, "Lo": .otherLetter, "Mn": .nonspacingMark, "Mc": .spacingMark,
        "Me": .enclosingMark, "Nd": .decimalNumber, "Nl": .letterNumber, "No": .otherNumber,
        "Pc": .connectorPunctuation, "Pd": .dashPunctuation, "Ps": .openPunctuation,
        "Pe": .closePunctuation, "Pi": .initialPunctuation, "Pf": .finalPunctuation,
        "Po": .otherPunctuation, "Sm": .mathSymbol, "Sc": .currencySymbol, "Sk": .modifierSymbol,
        "So": .otherSymbol, "Zs": .spaceSeparator, "Zl": .lineSeparator, "Zp": .paragraphSeparator,
        "Cc": .control, "Cf": .format, "Cs": .surrogate, "Co": .privateUse, "Cn": .unassigned,
    ]
}
