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
        var code = [UInt8](repeating: UInt8(ascii: "0"), count: 4)
        var (count, previous): (Int, UInt8) = (0, 0)
        for letter in word where letter &- UInt8(ascii: "a") < 26 && count < code.count {
            let next: UInt8 = digit(letter)
            if count > 0, next == UInt8(ascii: "-") { continue }
            if count == 0 || next != previous && next != UInt8(ascii: "0") {
                code[count] = count == 0 ? letter : next
                count += 1
            }
            previous = next
        }
        return count == 0 ? Array(word) : code
    }

    private static func digit(_ letter: UInt8) -> UInt8 { digits[Int(letter - UInt8(ascii: "a"))] }
}
