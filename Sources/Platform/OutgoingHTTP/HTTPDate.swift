import Primitives

/// RFC 9110 §5.6.7.
package enum HTTPDate {
    private static let months: [Substring] = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ]

    /// Microseconds since 1970 of `Sun, 06 Nov 1994 08:49:37 GMT`, or of the obsolete forms
    /// `Sunday, 06-Nov-94 08:49:37 GMT` and `Sun Nov  6 08:49:37 1994`.
    package static func parse(_ text: String) -> Int64? {
        let words = text.split { $0 == " " || $0 == "-" }
        let (day, month, year, time): (Substring, Substring, Substring, Substring)
        if words.count == 6, words[5] == "GMT" {
            (day, month, year, time) = (words[1], words[2], words[3], words[4])
        } else if words.count == 5 {
            (month, day, time, year) = (words[1], words[2], words[3], words[4])
        } else {
            return nil
        }
        guard let index = months.firstIndex(of: month) else { return nil }
        let century = year.count != 2 ? "" : year < "70" ? "20" : "19"
        let date = "\(century)\(year)-\(padded(String(index + 1)))-\(padded(String(day)))"
        return (try? UTCTime(parsing: "\(date)T\(time)Z")).map { Int64($0.microseconds) }
    }

    private static func padded(_ digits: String) -> String {
        digits.count == 1 ? "0" + digits : digits
    }
}
