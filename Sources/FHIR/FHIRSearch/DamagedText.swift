import JSON
import Primitives

/// Reads what is left of a JSON object whose text is damaged.
enum DamagedText {
    /// Each failure may scan the rest of the text.
    private static let failuresMax: Int = 200
    private static let quote = UInt8(ascii: "\"")

    /// The members that can still be parsed. Those inside a broken member count too, and the longest of each name wins.
    static func members(of text: Bytes) -> JSONObject {
        var (found, lengths): (JSONObject, [String: Int]) = (JSONObject(), [:])
        var (at, failures): (Int, Int) = (0, 0)
        while failures < failuresMax, let start = text[at...].firstIndex(of: quote) {
            at = start + 1
            guard let close = text[at...].firstIndex(of: quote),
                text.dropFirst(close + 1).first == UInt8(ascii: ":")
            else { continue }
            let end: Int = endOfValue(in: text, from: close + 2)
            guard let value = try? JSONParser.parse(Bytes(text[(close + 2)..<end])) else {
                failures += 1
                continue
            }
            let name = String(decoding: text[at..<close], as: UTF8.self)
            if end - start > lengths[name] ?? 0 {
                (found[name], lengths[name]) = (value, end - start)
            }
            // A string that has lost its end takes the quote of the next name.
            at = end - 1
        }
        return found
    }

    private static func endOfValue(in text: Bytes, from start: Int) -> Int {
        var (at, depth, isQuoted): (Int, Int, Bool) = (start, 0, false)
        while at < text.count {
            switch Unicode.Scalar(text[at]) {
            case "\"":
                isQuoted.toggle()
                if !isQuoted, depth == 0 { return at + 1 }
            case _ where isQuoted: if text[at] == UInt8(ascii: "\\") { at += 1 }
            case "{", "[": depth += 1
            case "}", "]":
                if depth <= 1 { return at + depth }
                depth -= 1
            case "," where depth == 0: return at
            default: break
            }
            at += 1
        }
        return text.count
    }
}
