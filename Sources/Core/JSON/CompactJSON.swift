/// Finds the members of an object in a JSON text without building its values.
///
/// It accepts only texts that `JSONParser` accepts and that `serialized()` would write again byte for byte. It may
/// decline such a text, so its callers fall back to parsing.
package struct CompactJSON {
    /// Offsets in the text. The name is without its quotes.
    package struct Member: Equatable, Sendable {
        package var name: Range<Int>
        package var value: Range<Int>
    }

    /// Duplicate names are found by comparing all pairs.
    private static let membersMax: Int = 64

    private let bytes: UnsafeBufferPointer<UInt8>
    private var position: Int
    /// Of the objects that are open, the outermost first.
    private var members: [Member] = []

    /// nil unless `range` of the text is one object in compact form.
    package static func members(of text: [UInt8], in range: Range<Int>) -> [Member]? {
        text.withUnsafeBufferPointer { buffer in
            var scanner = CompactJSON(
                bytes: UnsafeBufferPointer(rebasing: buffer[..<range.upperBound]),
                position: range.lowerBound)
            scanner.members.reserveCapacity(membersMax)
            guard scanner.take("{"), scanner.object(depth: 1), scanner.position == range.upperBound
            else { return nil }
            return scanner.members
        }
    }

    /// 0 at the end, which no token contains.
    private var next: UInt8 { position < bytes.count ? bytes[position] : 0 }

    private mutating func take(_ character: Unicode.Scalar) -> Bool {
        guard next == UInt8(ascii: character) else { return false }
        position += 1
        return true
    }

    private mutating func value(depth: Int) -> Bool {
        if take("\"") { return string() }
        if take("{") {
            let outer: Int = members.count
            defer { members.removeLast(members.count - outer) }
            return object(depth: depth + 1)
        }
        if take("[") { return array(depth: depth + 1) }
        if take("t") { return take("r") && take("u") && take("e") }
        if take("f") { return take("a") && take("l") && take("s") && take("e") }
        if take("n") { return take("u") && take("l") && take("l") }
        return number()
    }

    // The next three start behind the opening character.

    private mutating func object(depth: Int) -> Bool {
        guard depth <= JSONParser.depthMax else { return false }
        if take("}") { return true }
        let first: Int = members.count
        repeat {
            let start: Int = position + 1
            guard members.count - first < Self.membersMax, take("\""), string() else {
                return false
            }
            let name: Range<Int> = start..<position - 1
            for index in first..<members.count where isEqual(members[index].name, name) {
                return false
            }
            guard take(":"), value(depth: depth) else { return false }
            members.append(Member(name: name, value: name.upperBound + 2..<position))
        } while take(",")
        return take("}")
    }

    private mutating func array(depth: Int) -> Bool {
        guard depth <= JSONParser.depthMax else { return false }
        if take("]") { return true }
        repeat {
            guard value(depth: depth) else { return false }
        } while take(",")
        return take("]")
    }

    private mutating func string() -> Bool {
        var (end, allBits): (Int, UInt8) = (position, 0)
        while end < bytes.count, bytes[end] != UInt8(ascii: "\"") {
            let byte: UInt8 = bytes[end]
            if byte < 0x20 { return false }
            if byte == UInt8(ascii: "\\") {
                end += 1
                guard end < bytes.count, "\"\\bfnrt".utf8.contains(bytes[end]) else { return false }
            }
            allBits |= byte
            end += 1
        }
        guard end < bytes.count,
            allBits < 0x80 || UTF8Scan.validPrefix(of: bytes[position..<end]) == end - position
        else { return false }
        position = end + 1
        return true
    }

    private mutating func number() -> Bool {
        _ = take("-")
        guard take("0") || digits() else { return false }
        if take("."), !digits() { return false }
        guard take("e") || take("E") else { return true }
        _ = take("+") || take("-")
        return digits()
    }

    private mutating func digits() -> Bool {
        let start: Int = position
        while (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(next) { position += 1 }
        return position > start
    }

    private func isEqual(_ one: Range<Int>, _ other: Range<Int>) -> Bool {
        one.count == other.count && bytes[one].elementsEqual(bytes[other])
    }
}
