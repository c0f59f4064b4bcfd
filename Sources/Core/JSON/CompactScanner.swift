/// Checks a text and builds the index of `CompactJSON`.
///
/// Each step takes the offset of a token and returns the offset behind it, or nil to decline the text.
struct CompactScanner: ~Copyable {
    /// Duplicate names are found by comparing all pairs.
    private static var membersMax: Int { 64 }
    /// Resources have about 20 bytes for each value, so the index seldom has to grow.
    private static var bytesPerEntry: Int { 12 }

    private let bytes: UnsafeBufferPointer<UInt8>
    private var found: ParserStack<CompactJSON.Entry>

    static func entries(of bytes: UnsafeBufferPointer<UInt8>) -> [CompactJSON.Entry]? {
        guard bytes.first == UInt8(ascii: "{"), bytes.count <= UInt32.max else { return nil }
        var scanner = CompactScanner(
            bytes: bytes, found: ParserStack(capacity: min(bytes.count / bytesPerEntry + 1, 4_096)))
        guard scanner.value(at: 0, depth: 0) == bytes.count else { return nil }
        return Array(scanner.found.items(from: 0))
    }

    /// 0 at the end, which no token contains.
    @inline(__always)
    private func byte(at offset: Int) -> UInt8 { offset < bytes.count ? bytes[offset] : 0 }

    @inline(__always)
    private func has(_ character: Unicode.Scalar, at offset: Int) -> Bool {
        byte(at: offset) == UInt8(truncatingIfNeeded: character.value)
    }

    @inline(__always)
    private mutating func value(at start: Int, nameHead: UInt64 = 0, nameCount: Int = 0, depth: Int)
        -> Int?
    {
        let index: Int = found.count
        found.push(
            CompactJSON.Entry(
                nameHead: nameHead, nameCount: UInt32(truncatingIfNeeded: nameCount),
                start: UInt32(truncatingIfNeeded: start), end: 0, span: 0))
        let end: Int? =
            switch byte(at: start) {
            case UInt8(ascii: "\""): string(at: start)
            case UInt8(ascii: "{"): object(at: start, depth: depth &+ 1)
            case UInt8(ascii: "["): array(at: start, depth: depth &+ 1)
            default: scalar(at: start)
            }
        guard let end else { return nil }
        let span: Int = found.count &- index
        found.update(at: index) {
            ($0.end, $0.span) = (UInt32(truncatingIfNeeded: end), UInt32(truncatingIfNeeded: span))
        }
        return end
    }

    @inline(never)
    private mutating func object(at start: Int, depth: Int) -> Int? {
        guard depth <= JSONParser.depthMax else { return nil }
        if has("}", at: start &+ 1) { return start &+ 2 }
        let first: Int = found.count
        // One bit for each length of a name so far, modulo 64. A name with a new length is new.
        var lengths: UInt64 = 0
        var separator: Int = start
        for _ in 0..<Self.membersMax {
            let name: Int = separator &+ 2
            guard has("\"", at: name &- 1), let colon = string(at: name &- 1), has(":", at: colon)
            else { return nil }
            let count: Int = colon &- name &- 1
            let head: UInt64 = head(ofName: name, count: count)
            let bit: UInt64 = 1 &<< UInt64(truncatingIfNeeded: count)
            guard lengths & bit == 0 || !repeats(name: name, count: count, head: head, from: first),
                let end = value(at: colon &+ 1, nameHead: head, nameCount: count, depth: depth)
            else { return nil }
            guard has(",", at: end) else { return has("}", at: end) ? end &+ 1 : nil }
            (separator, lengths) = (end, lengths | bit)
        }
        return nil
    }

    @inline(__always)
    private func head(ofName name: Int, count: Int) -> UInt64 {
        guard name &+ 8 <= bytes.count else {
            return bytes[name..<name + count].reversed().reduce(0) { $0 << 8 | UInt64($1) }
        }
        let word: UInt64 = UInt64(littleEndian: bytes.load(at: name))
        return count < 8 ? word & ((1 &<< UInt64(truncatingIfNeeded: count &* 8)) &- 1) : word
    }

    /// Whether an earlier member of the object has the name.
    ///
    /// - Parameter first: the entry of the object's first member.
    @inline(__always)
    private func repeats(name: Int, count: Int, head: UInt64, from first: Int) -> Bool {
        let earlier: UnsafeBufferPointer<CompactJSON.Entry> = found.items(from: first)
        var index: Int = 0
        while index < earlier.count {
            if earlier[index].nameHead == head,
                bytes[name..<name + count].elementsEqual(bytes[earlier[index].name])
            {
                return true
            }
            index &+= Int(earlier[index].span)
        }
        return false
    }

    @inline(never)
    private mutating func array(at start: Int, depth: Int) -> Int? {
        guard depth <= JSONParser.depthMax else { return nil }
        if has("]", at: start &+ 1) { return start &+ 2 }
        var separator: Int = start
        while let end = value(at: separator &+ 1, depth: depth) {
            guard has(",", at: end) else { return has("]", at: end) ? end &+ 1 : nil }
            separator = end
        }
        return nil
    }

    /// Most strings are in ASCII and without an escape.
    @inline(__always)
    private func string(at start: Int) -> Int? {
        let stop: Int = bytes.endOfPlainText(from: start &+ 1, isASCII: true)
        return has("\"", at: stop) ? stop &+ 1 : restOfString(at: stop)
    }

    /// It declines `\u` and `\/`. The writer needs the first only for rare control characters, and never the second.
    @inline(never)
    private func restOfString(at start: Int) -> Int? {
        var end: Int = bytes.endOfPlainText(from: start)
        while has("\\", at: end) {
            guard "\"\\bfnrt".utf8.contains(byte(at: end + 1)) else { return nil }
            end = bytes.endOfPlainText(from: end + 2)
        }
        guard has("\"", at: end) else { return nil }
        let rest = UnsafeBufferPointer(rebasing: bytes[start..<end])
        let isValid: Bool =
            rest.reduce(0, |) < 0x80 || UTF8Scan.validPrefix(of: rest) == rest.count
        return isValid ? end + 1 : nil
    }

    @inline(never)
    private func scalar(at start: Int) -> Int? {
        func literal(_ text: String) -> Int? {
            bytes[start...].starts(with: text.utf8) ? start + text.utf8.count : nil
        }
        return switch byte(at: start) {
        case UInt8(ascii: "t"): literal("true")
        case UInt8(ascii: "f"): literal("false")
        case UInt8(ascii: "n"): literal("null")
        default: number(at: start)
        }
    }

    private func number(at start: Int) -> Int? {
        let first: Int = has("-", at: start) ? start + 1 : start
        var end: Int? = has("0", at: first) ? first + 1 : digits(at: first)
        if let point = end, has(".", at: point) { end = digits(at: point + 1) }
        guard let mark = end, has("e", at: mark) || has("E", at: mark) else { return end }
        return digits(at: has("+", at: mark + 1) || has("-", at: mark + 1) ? mark + 2 : mark + 1)
    }

    private func digits(at start: Int) -> Int? {
        var end: Int = start
        while byte(at: end) &- UInt8(ascii: "0") < 10 { end += 1 }
        return end > start ? end : nil
    }
}

extension CompactJSON.Entry {
    /// Only for a member.
    fileprivate var name: Range<Int> { Int(start - 2 - nameCount)..<Int(start - 2) }
}
