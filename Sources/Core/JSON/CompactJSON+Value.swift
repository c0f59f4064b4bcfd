extension CompactJSON {
    /// A value in the text, valid during `read`. It holds no reference, so a copy costs nothing.
    ///
    /// As a sequence it has the members of an object or the items of an array, and is empty otherwise. Names and
    /// strings are compared with their stored bytes, so those that a caller passes must need no escape.
    @usableFromInline
    package struct Value: Sequence {
        @usableFromInline let text: UnsafePointer<UInt8>
        @usableFromInline let entry: UnsafePointer<Entry>

        @inlinable
        init(text: UnsafePointer<UInt8>, entry: UnsafePointer<Entry>) {
            (self.text, self.entry) = (text, entry)
        }

        @inlinable
        package func makeIterator() -> Iterator {
            Iterator(text: text, entry: entry + 1, end: entry + Int(entry.pointee.span))
        }
    }

    @usableFromInline
    package struct Iterator: IteratorProtocol {
        @usableFromInline let text: UnsafePointer<UInt8>
        @usableFromInline var entry: UnsafePointer<Entry>
        @usableFromInline let end: UnsafePointer<Entry>

        @inlinable
        init(text: UnsafePointer<UInt8>, entry: UnsafePointer<Entry>, end: UnsafePointer<Entry>) {
            (self.text, self.entry, self.end) = (text, entry, end)
        }

        @inlinable
        package mutating func next() -> Value? {
            guard entry < end else { return nil }
            defer { entry += Int(entry.pointee.span) }
            return Value(text: text, entry: entry)
        }
    }
}

extension CompactJSON.Value {
    @inlinable var firstByte: UInt8 { text[Int(entry.pointee.start)] }

    @inlinable package var isObject: Bool { firstByte == UInt8(ascii: "{") }
    @inlinable package var isArray: Bool { firstByte == UInt8(ascii: "[") }
    @inlinable package var isString: Bool { firstByte == UInt8(ascii: "\"") }

    /// Its offsets in the text.
    package var range: Range<Int> { Int(entry.pointee.start)..<Int(entry.pointee.end) }

    /// Its text, which for a string includes the quotes.
    @inlinable package var bytes: UnsafeBufferPointer<UInt8> {
        UnsafeBufferPointer(
            start: text + Int(entry.pointee.start),
            count: Int(entry.pointee.end &- entry.pointee.start))
    }

    /// The text of a member of an object, from the opening quote of its name.
    package var memberBytes: UnsafeBufferPointer<UInt8> {
        let start: Int = Int(entry.pointee.start - entry.pointee.nameCount) - 3
        return UnsafeBufferPointer(start: text + start, count: Int(entry.pointee.end) - start)
    }

    /// The tree of this value alone.
    package var parsed: JSONValue {
        do { return try JSONParser.parse(bytes) } catch {
            preconditionFailure("an indexed value is not JSON: \(error)")
        }
    }

    /// The trees of those members of an object that have one of the names.
    package func parsed(members names: [String]) -> JSONObject {
        var found: [JSONObject.Member] = []
        for name in names {
            if let member = self[name] { found.append(JSONObject.Member(name, member.parsed)) }
        }
        return JSONObject(found)
    }

    /// Only for a member of an object.
    @inlinable @inline(__always)
    package func isNamed(_ name: String) -> Bool {
        let count: Int = Int(entry.pointee.nameCount)
        let words = StringWords(name)
        if words.isShortASCII {
            guard words.low == entry.pointee.nameHead else { return false }
            // A word that ends in a zero holds the whole name.
            if words.low >> 56 == 0 { return true }
        }
        return count == name.utf8.count && has(name, at: Int(entry.pointee.start) &- 2 &- count)
    }

    /// Whether it is exactly this string.
    @inlinable @inline(__always)
    package func isString(_ string: String) -> Bool {
        bytes.count == string.utf8.count &+ 2 && isString
            && has(string, at: Int(entry.pointee.start) &+ 1)
    }

    /// The member of an object; nil for any other value.
    package subscript(name: String) -> CompactJSON.Value? {
        guard isObject else { return nil }
        var members: CompactJSON.Iterator = makeIterator()
        while let member = members.next() { if member.isNamed(name) { return member } }
        return nil
    }

    /// Whether a member with the name passes a test, in this value or at any depth below it.
    package func containsMember(named name: String, where test: (CompactJSON.Value) -> Bool) -> Bool
    {
        precondition(!name.isEmpty, "the index does not tell an empty name from an item")
        for offset in 1..<Int(entry.pointee.span) {
            let inner = CompactJSON.Value(text: text, entry: entry + offset)
            if inner.isNamed(name), test(inner) { return true }
        }
        return false
    }

    /// The text must have as many bytes from the offset on as the string.
    @usableFromInline
    func has(_ string: String, at offset: Int) -> Bool {
        let stored = UnsafeBufferPointer(start: text + offset, count: string.utf8.count)
        return string.utf8.withContiguousStorageIfAvailable(stored.hasBytes)
            ?? stored.elementsEqual(string.utf8)
    }
}
