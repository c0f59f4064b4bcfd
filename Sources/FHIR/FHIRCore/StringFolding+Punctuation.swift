extension StringFolding {
    /// The code points that `plainPunctuation` replaces with `'`.
    package static let apostrophes: [UInt32] = [
        0x60, 0xB4, 0x2B9, 0x2BB, 0x2BC, 0x2BD, 0x2BE, 0x2BF, 0x2018, 0x2019, 0x201B, 0x2032,
        0xFF07,
    ]
    /// The code points that it replaces with `-`.
    package static let dashes: [UInt32] = [
        0x2010, 0x2011, 0x2012, 0x2013, 0x2014, 0x2015, 0x2212, 0xFE58, 0xFE63, 0xFF0D,
    ]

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
            // Most characters are in ASCII, and need no search of the lists.
            case ..<0x60, 0x61..<0x80: plain.append(scalar)
            case let code where apostrophes.contains(code): plain.append("'")
            case let code where dashes.contains(code): plain.append("-")
            case 0xAB, 0xBB, 0x201C...0x201E: plain.append(" ")
            case 0xAD, 0x200B...0x200F, 0x2060, 0xFEFF: break
            default: plain.append(scalar)
            }
        }
        return Array(String(plain).utf8)
    }
}
