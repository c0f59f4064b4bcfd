/// How a JSON text is laid out. Values are the same either way.
package enum JSONLayout: Sendable {
    case compact
    /// Two spaces a level.
    case pretty
}

extension JSONValue {
    package func serialized(_ layout: JSONLayout = .compact) -> [UInt8] {
        var bytes: [UInt8] = []
        write(into: &bytes, layout)
        return bytes
    }

    /// nil if the compact text is longer than `bytesMax`, in which case it stops soon after that length.
    package func serialized(upTo bytesMax: Int) -> [UInt8]? {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: JSONWriter.bufferBytes) { buffer in
            var writer = JSONWriter(layout: .compact, buffer: buffer, bytesMax: bytesMax)
            writer.write(self, level: 0)
            writer.flush()
            return writer.isTooLong ? nil : writer.output
        }
    }

    /// Appends the text of this value (RFC 8259). Text outside ASCII is written as it is.
    package func write(
        into bytes: inout [UInt8], _ layout: JSONLayout = .compact, level: Int = 0
    ) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: JSONWriter.bufferBytes) { buffer in
            var writer = JSONWriter(layout: layout, buffer: buffer)
            swap(&writer.output, &bytes)
            writer.write(self, level: level)
            writer.flush()
            swap(&writer.output, &bytes)
        }
    }

    /// Appends the compact text, with each object's members in the order of their names' bytes.
    ///
    /// - Parameter rewrite: replaces a value that is neither an object nor an array. It also gets the member's name,
    ///   which is empty for an item of an array.
    package func writeSorted(
        into bytes: inout [UInt8], rewriting rewrite: (String, JSONValue) -> JSONValue
    ) {
        withUnsafeTemporaryAllocation(of: UInt8.self, capacity: JSONWriter.bufferBytes) { buffer in
            var writer = JSONWriter(layout: .compact, buffer: buffer)
            swap(&writer.output, &bytes)
            writer.write(sorted: self, named: "", rewrite)
            writer.flush()
            swap(&writer.output, &bytes)
        }
    }
}

/// Collects the many short pieces of a text in a buffer, since each append to an array checks its uniqueness.
private struct JSONWriter {
    /// The most that Swift allocates on the stack.
    static var bufferBytes: Int { 1024 }

    let layout: JSONLayout
    let buffer: UnsafeMutableBufferPointer<UInt8>
    var bytesMax = Int.max
    var isTooLong = false
    var used = 0
    var output: [UInt8] = []

    @inline(__always)
    mutating func write(_ value: JSONValue, level: Int) {
        switch value {
        case .null: put(verbatim: "null")
        case .bool(let value): put(verbatim: value ? "true" : "false")
        case .number(let lexeme): put(verbatim: lexeme)
        case .string(let text): put(quoted: text)
        case .array(let values): values.withUnsafeBufferPointer { write(array: $0, level: level) }
        case .object(let object):
            object.members.withUnsafeBufferPointer { write(object: $0, level: level) }
        }
    }

    @inline(never)
    private mutating func write(array values: UnsafeBufferPointer<JSONValue>, level: Int) {
        put("[")
        for index in values.indices where !isTooLong {
            if index > 0 { put(",") }
            newLine(level &+ 1)
            write(values[index], level: level &+ 1)
        }
        if !values.isEmpty { newLine(level) }
        put("]")
    }

    @inline(never)
    private mutating func write(object members: UnsafeBufferPointer<JSONObject.Member>, level: Int)
    {
        put("{")
        for index in members.indices where !isTooLong {
            if index > 0 { put(",") }
            newLine(level &+ 1)
            put(quoted: members[index].name)
            put(":")
            if layout == .pretty { put(" ") }
            write(members[index].value, level: level &+ 1)
        }
        if !members.isEmpty { newLine(level) }
        put("}")
    }

    mutating func write(
        sorted value: JSONValue, named name: String, _ rewrite: (String, JSONValue) -> JSONValue
    ) {
        switch value {
        case .array(let items):
            put("[")
            for index in items.indices {
                if index > 0 { put(",") }
                write(sorted: items[index], named: "", rewrite)
            }
            put("]")
        case .object(let object):
            let members: [JSONObject.Member] = object.members
            put("{")
            withUnsafeTemporaryAllocation(of: Int.self, capacity: members.count) { memory in
                var order = UnsafeMutableBufferPointer<Int>(rebasing: memory[..<members.count])
                for index in members.indices { order.initializeElement(at: index, to: index) }
                order.sort { members[$0].name.hasBytes(before: members[$1].name) }
                for place in members.indices {
                    if place > 0 { put(",") }
                    let index: Int = order[place]
                    put(quoted: members[index].name)
                    put(":")
                    write(sorted: members[index].value, named: members[index].name, rewrite)
                }
            }
            put("}")
        default: write(rewrite(name, value), level: 0)
        }
    }

    @inline(never)
    mutating func flush() {
        output.append(contentsOf: UnsafeBufferPointer(rebasing: buffer[..<used]))
        (used, isTooLong) = (0, output.count > bytesMax)
    }

    @inline(__always)
    private mutating func put(_ character: Unicode.Scalar) {
        if used == buffer.count { flush() }
        buffer[used] = UInt8(truncatingIfNeeded: character.value)
        used &+= 1
    }

    private mutating func put(bytes: UnsafeBufferPointer<UInt8>) {
        guard bytes.count <= buffer.count - used else {
            flush()
            return output.append(contentsOf: bytes)
        }
        UnsafeMutableRawBufferPointer(UnsafeMutableBufferPointer(rebasing: buffer[used...]))
            .copyMemory(from: UnsafeRawBufferPointer(bytes))
        used += bytes.count
    }

    private mutating func put(verbatim text: String) {
        var text = text
        text.withUTF8 { put(bytes: $0) }
    }

    @inline(__always)
    private mutating func newLine(_ level: Int) {
        guard layout == .pretty else { return }
        put("\n")
        for _ in 0..<2 * level { put(" ") }
    }

    @inline(__always)
    private mutating func put(quoted text: String) {
        let words = StringWords(text)
        guard words.isShortASCII, used &+ 17 <= buffer.count else { return put(other: text) }
        // The zeros behind the text count as control characters, so they end the search.
        let stops: UInt64 = words.low.escapedBytes
        let plain: Int =
            stops != 0
            ? stops.trailingZeroBitCount / 8
            : 8 &+ (words.high & UInt64.max >> 8).escapedBytes.trailingZeroBitCount / 8
        guard plain == words.count else { return put(other: text) }
        let target = UnsafeMutableRawPointer(buffer.baseAddress.unsafelyUnwrapped + used)
        target.storeBytes(of: UInt8(ascii: "\""), as: UInt8.self)
        target.storeBytes(of: words.low, toByteOffset: 1, as: UInt64.self)
        target.storeBytes(of: words.high, toByteOffset: 9, as: UInt64.self)
        target.storeBytes(of: UInt8(ascii: "\""), toByteOffset: 1 &+ plain, as: UInt8.self)
        used &+= plain &+ 2
    }

    @inline(never)
    private mutating func put(other text: String) {
        put("\"")
        text.withBytes { utf8 in
            if utf8.count >= 8, utf8.count <= buffer.count - used,
                utf8.copyPlainText(to: buffer.baseAddress.unsafelyUnwrapped + used)
            {
                used += utf8.count
                return
            }
            var start = 0
            while start < utf8.count {
                let end = utf8.endOfPlainText(from: start)
                put(bytes: UnsafeBufferPointer(rebasing: utf8[start..<end]))
                if end < utf8.count { put(escaped: utf8[end]) }
                start = end + 1
            }
        }
        put("\"")
    }

    private mutating func put(escaped byte: UInt8) {
        put("\\")
        switch byte {
        case 0x08: put("b")
        case 0x09: put("t")
        case 0x0A: put("n")
        case 0x0C: put("f")
        case 0x0D: put("r")
        case 0..<0x20: put(verbatim: (byte < 0x10 ? "u000" : "u00") + String(byte, radix: 16))
        default: put(Unicode.Scalar(byte))
        }
    }
}

extension String {
    @inline(__always)
    fileprivate func hasBytes(before other: String) -> Bool {
        let (first, second) = (StringWords(self), StringWords(other))
        guard first.isShortASCII, second.isShortASCII else {
            return utf8.lexicographicallyPrecedes(other.utf8)
        }
        // The last byte has the length, which decides if the longer text only adds zeros.
        return first.low != second.low
            ? first.low.byteSwapped < second.low.byteSwapped
            : first.high.byteSwapped < second.high.byteSwapped
    }

    /// As `withUTF8`, without the copy of the string that a mutating method needs.
    @inline(__always)
    fileprivate func withBytes(_ body: (UnsafeBufferPointer<UInt8>) -> Void) {
        if utf8.withContiguousStorageIfAvailable(body) == nil {
            Array(utf8).withUnsafeBufferPointer(body)
        }
    }
}
