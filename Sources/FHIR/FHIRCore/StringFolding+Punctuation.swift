extension StringFolding {
    /// Replaces typographic apostrophes and dashes with `'` and `-`, and quotation marks with a
    /// space. Removes invisible characters, such as a soft hyphen.
    ///
    /// The characters are listed, because index terms must not depend on the Unicode version.
    package static func plainPunctuation(_ folded: [UInt8]) -> [UInt8] {
        guard folded.contains(where: { $0 >= 0x80 || $0 == UInt8(ascii: "`") }) else {
            return folded
        }
        var plain = String.UnicodeScalarView()
        for scalar in String(decoding: folded, as: UTF8.self).unicodeScalars {
            switch scalar.value {
            case 0xAB, 0xBB, 0x201C...0x201E: plain.append(" ")
            case 0xAD, 0x200B...0x200F, 0x2060, 0xFEFF: break
            default: plain.append(plainMark(for: scalar) ?? scalar)
            }
        }
        return Array(String(plain).utf8)
    }

    /// `'` or `-` for a typographic form of it, and otherwise nil.
    package static func plainMark(for scalar: Unicode.Scalar) -> Unicode.Scalar? {
        switch scalar.value {
        case 0x60, 0xB4, 0x2B9, 0x2BB...0x2BF, 0x2018, 0x2019, 0x201B, 0x2032, 0xFF07: "'"
        case 0x2010...0x2015, 0x2212, 0xFE58, 0xFE63, 0xFF0D: "-"
        default: nil
        }
    }
}
