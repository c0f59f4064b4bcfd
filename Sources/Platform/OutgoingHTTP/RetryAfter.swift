import NIOHTTP1
import Threading

/// The header `Retry-After` (RFC 9110 §10.2.3).
package enum RetryAfter {
    /// A longer wait is cut to this.
    private static let secondsMax: Int64 = 86_400

    /// A date counts from the response's `Date`, if it has one, so the two clocks need not agree.
    ///
    /// - Parameter now: microseconds since 1970.
    /// - Returns: nil if the header is absent or malformed, or asks for no wait. The caller's own back-off applies then.
    package static func wait(in headers: HTTPHeaders, now: UInt64 = wallClockMicroseconds())
        -> Duration?
    {
        guard let text = headers.first(name: "Retry-After") else { return nil }
        let words = text.split(whereSeparator: \.isWhitespace)
        let wait: Duration
        if words.count == 1, words[0].allSatisfy({ $0.isASCII && $0.isNumber }) {
            wait = .seconds(Int64(words[0]) ?? secondsMax)
        } else if let date = HTTPDate.parse(text) {
            let sent = headers.first(name: "Date").flatMap(HTTPDate.parse) ?? Int64(now)
            wait = .microseconds(date - sent)
        } else {
            return nil
        }
        return wait > .zero ? min(wait, .seconds(secondsMax)) : nil
    }
}
