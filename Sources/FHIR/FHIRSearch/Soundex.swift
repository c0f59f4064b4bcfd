import FHIRCore

/// American Soundex, for the `phonetic` parameters.
enum Soundex {
    /// The digits of a to z. `-` marks h and w, which do not separate equal digits as vowels do.
    private static let digits = Array("0123012-02245501262301-202".utf8)

    /// The code of each word. A word without Latin letters stands for itself.
    static func codes(of text: String) -> [String] {
        StringFolding.fold(text).split {
            $0 == UInt8(ascii: " ") || $0 == UInt8(ascii: "-") || $0 == 0
        }.map { String(decoding: code(of: $0), as: UTF8.self) }
    }

    /// - Parameter word: folded.
    static func code(of word: ArraySlice<UInt8>) -> [UInt8] {
        let letters = word.filter { (UInt8(ascii: "a")...UInt8(ascii: "z")).contains($0) }
        guard let first = letters.first else { return Array(word) }
        var (code, previous) = ([first], digit(first))
        for next in letters.dropFirst().map(digit) where next != UInt8(ascii: "-") {
            if next != previous, next != UInt8(ascii: "0") { code.append(next) }
            previous = next
        }
        return Array((code + "000".utf8).prefix(4))
    }

    private static func digit(_ letter: UInt8) -> UInt8 { digits[Int(letter - UInt8(ascii: "a"))] }
}
