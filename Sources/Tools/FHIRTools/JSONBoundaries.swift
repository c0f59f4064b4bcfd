/// Finds where a JSON object follows another, as in the output of `jq` or `cat`.
///
/// Only `}` and then `{` at the top level is a boundary. A stray brace must make its document invalid, not cut it short.
struct JSONBoundaries {
    private var depth = 0
    private var followsObject = false
    /// Objects followed each other while a bracket was unmatched.
    private var hasNestedBoundary = false

    var hasMissedObjects: Bool { hasNestedBoundary && depth != 0 }

    /// The offsets at which further objects start in the next line. No JSON string spans lines.
    mutating func starts(in line: [UInt8]) -> [Int] {
        var starts: [Int] = []
        var (isQuoted, isEscaped) = (false, false)
        for (offset, byte) in line.enumerated() {
            if isQuoted {
                isQuoted = isEscaped || byte != UInt8(ascii: "\"")
                isEscaped = !isEscaped && byte == UInt8(ascii: "\\")
                continue
            }
            if byte.isJSONSpace { continue }
            if followsObject, byte == UInt8(ascii: "{") {
                if depth == 0 { starts.append(offset) } else { hasNestedBoundary = true }
            }
            switch byte {
            case UInt8(ascii: "\""): isQuoted = true
            case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
            case UInt8(ascii: "}"), UInt8(ascii: "]"): depth -= 1
            default: break
            }
            followsObject = byte == UInt8(ascii: "}")
        }
        return starts
    }
}
