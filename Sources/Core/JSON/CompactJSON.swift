/// The text of a JSON object with a flat index of its values, for code that reads or copies parts of it without
/// building a tree.
///
/// It accepts only texts that `JSONParser` accepts and that `serialized()` would write again byte for byte. It may
/// decline such a text, so its callers fall back to parsing. Two values are therefore equal exactly if their texts are.
@usableFromInline
package struct CompactJSON: Sendable {
    /// One value. The entries are in the order of the text, so those of an object or array follow its own.
    @usableFromInline
    struct Entry: Sendable {
        /// The first eight bytes of a member's name, padded with zeros. They decide most comparisons.
        @usableFromInline var nameHead: UInt64
        /// The length of a member's name, which is followed by a quote, a colon and the value. It is 0 for other values.
        @usableFromInline var nameCount: UInt32
        @usableFromInline var start: UInt32
        @usableFromInline var end: UInt32
        /// The number of entries for this value and all that it contains.
        @usableFromInline var span: UInt32
    }

    @usableFromInline package let text: [UInt8]
    @usableFromInline let entries: [Entry]

    /// nil unless the text is one object in compact form.
    package init?(_ text: [UInt8]) {
        guard let entries = text.withUnsafeBufferPointer(CompactScanner.entries) else { return nil }
        (self.text, self.entries) = (text, entries)
    }

    /// Passes the outermost object to a closure. No `Value` may be used after that has returned.
    @inlinable
    package func read<Result>(_ body: (Value) -> Result) -> Result {
        text.withUnsafeBufferPointer { text in
            entries.withUnsafeBufferPointer { entries in
                // Neither is empty, since there is an object.
                body(Value(text: text.baseAddress!, entry: entries.baseAddress!))
            }
        }
    }
}
