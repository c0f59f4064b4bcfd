import FHIRCore
import FHIRValidation

/// The ways in which people mistype or format identifiers and dates.
enum EntryErrors {
    /// The form in which identifiers are equal. Only the NHS number is known to have no significant punctuation.
    static func canonical(_ value: String, system: String) -> String {
        guard system == NHSNumber.system else { return value }
        let digits = compact(value)
        return digits.utf8.count == 10 && digits.allSatisfy(\.isNumber) ? digits : value
    }

    /// Without case, spaces and punctuation. `1-23` and `12-3` agree in it, and may be two people's.
    static func compact(_ value: String) -> String {
        let kept = String(
            value.unicodeScalars.filter {
                $0.properties.isAlphabetic || $0.properties.numericType != nil
            })
        return kept.isEmpty ? value : kept.uppercased()
    }

    /// The forms in which an identifier may have been stored.
    static func spellings(of value: String, system: String) -> Set<String> {
        let bare = compact(value)
        var forms: [String] = [value, bare, value.filter { !$0.isWhitespace }]
        if system == NHSNumber.system, bare.count == 10 {
            let groups: [Substring] = [bare.prefix(3), bare.dropFirst(3).prefix(3), bare.suffix(4)]
            forms += [groups.joined(separator: " "), groups.joined(separator: "-")]
        }
        return Set(
            forms.flatMap { [$0, $0.uppercased(), $0.lowercased()] }.filter { !$0.isEmpty } + [
                value
            ])
    }

    /// `YYYY-MM-DD` with the day and month exchanged, if that is another date.
    static func swapped(_ date: String) -> String? {
        let other = "\(date.prefix(5))\(date.suffix(2))\(date.dropFirst(4).prefix(3))"
        return other != date && DateInterval(other) != nil ? other : nil
    }

    /// The dates with two digits transposed, the other century, or one wrong digit after the decade. Another decade is more
    /// likely a parent of the same name.
    static func mistyped(_ date: String) -> [String] {
        var found: Set<String> = ["19\(date.dropFirst(2))", "20\(date.dropFirst(2))"]
        func add(_ change: (inout [Character]) -> Void) {
            var characters = Array(date)
            change(&characters)
            found.insert(String(characters))
        }
        for index in [2, 5, 8] { add { $0.swapAt(index, index + 1) } }
        for index in [3, 5, 6, 8, 9] {
            for digit in "0123456789" { add { $0[index] = digit } }
        }
        return found.filter { $0 != date && DateInterval($0) != nil }.sorted()
    }
}
