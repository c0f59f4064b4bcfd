extension Document {
    /// The line of an element such as `Patient.name[0].family`, or of its nearest ancestor that is
    /// present. For XML and NDJSON this is the line on which the resource starts.
    func origin(of location: String?) -> Origin {
        guard let location, let line = origin.line, !text.isEmpty else { return origin }
        var found = skipSpace(0)
        var value = found
        for step in location.split(whereSeparator: { ".[]".contains($0) }).dropFirst() {
            guard let child = child(String(step), of: value) else { break }
            (found, value) = child
        }
        return Origin(file: origin.file, line: line + text[..<found].count { $0 == 0x0A })
    }

    /// The offsets of a member or item and of its value. `text` is known to be valid JSON.
    private func child(_ step: String, of start: Int) -> (Int, Int)? {
        let isObject = text[start] == UInt8(ascii: "{")
        guard isObject || text[start] == UInt8(ascii: "[") else { return nil }
        let name = Array("\"\(step)\"".utf8)
        var (offset, index) = (start, 0)
        repeat {
            let item = skipSpace(offset + 1)
            guard !isClosing(text[item]) else { return nil }
            let value = isObject ? skipSpace(end(ofValue: item) + 1) : item
            if isObject ? text[item...].starts(with: name) : Int(step) == index {
                return (item, value)
            }
            (offset, index) = (end(ofValue: value), index + 1)
        } while text[offset] == UInt8(ascii: ",")
        return nil
    }

    /// The offset of the comma, colon or bracket after a value.
    private func end(ofValue start: Int) -> Int {
        var (offset, depth) = (start, 0)
        while true {
            switch text[offset] {
            case UInt8(ascii: "\""):
                offset += 1
                while text[offset] != UInt8(ascii: "\"") {
                    offset += text[offset] == UInt8(ascii: "\\") ? 2 : 1
                }
            case UInt8(ascii: "{"), UInt8(ascii: "["): depth += 1
            case UInt8(ascii: ","), UInt8(ascii: ":"):
                if depth == 0 { return offset }
            case let byte where isClosing(byte):
                if depth == 0 { return offset }
                depth -= 1
            default: break
            }
            offset += 1
        }
    }

    private func isClosing(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: "}") || byte == UInt8(ascii: "]")
    }

    private func skipSpace(_ start: Int) -> Int {
        text[start...].firstIndex { !$0.isJSONSpace } ?? start
    }
}
