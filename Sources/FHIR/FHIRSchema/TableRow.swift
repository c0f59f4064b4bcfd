/// One line of a generated table. The tables are part of the program, so a malformed one traps.
struct TableRow {
    private let fields: [String]

    /// The field at an index; empty beyond the last one.
    subscript(index: Int) -> String { index < fields.count ? fields[index] : "" }

    func fields(from index: Int) -> [String] { Array(fields.dropFirst(index)) }

    /// The space-separated words of a field.
    func words(_ index: Int) -> [String] { Self.split(self[index], at: " ") }

    func has(flag: Unicode.Scalar, in index: Int) -> Bool {
        self[index].utf8.contains(UInt8(ascii: flag))
    }

    static func rows(of table: StaticString) -> [TableRow] {
        let bytes = UnsafeBufferPointer(start: table.utf8Start, count: table.utf8CodeUnitCount)
        return split(bytes, at: "\n") { TableRow(fields: split($0, at: "\t", string)) }
    }

    /// Groups rows into runs that each begin with a row of the given tag.
    static func sections(of table: StaticString, tag: String) -> [(TableRow, [TableRow])] {
        var sections: [(TableRow, [TableRow])] = []
        for row in rows(of: table) {
            if row[0] == tag {
                sections.append((row, []))
            } else {
                sections[sections.count - 1].1.append(row)
            }
        }
        return sections
    }

    static func split(_ text: String, at separator: Unicode.Scalar) -> [String] {
        var text = text
        return text.isEmpty ? [] : text.withUTF8 { split($0, at: separator, string) }
    }

    private static func string(_ bytes: UnsafeBufferPointer<UInt8>) -> String {
        String(decoding: bytes, as: UTF8.self)
    }

    private static func split<Part>(
        _ bytes: UnsafeBufferPointer<UInt8>, at separator: Unicode.Scalar,
        _ make: (UnsafeBufferPointer<UInt8>) -> Part
    ) -> [Part] {
        guard let base = bytes.baseAddress else { return [] }
        let separator = UInt8(ascii: separator)
        let count = bytes.count
        var parts: [Part] = []
        parts.reserveCapacity(8)
        var start = 0
        var at = 0
        while at <= count {
            if at == count || base[at] == separator {
                parts.append(make(UnsafeBufferPointer(start: base + start, count: at - start)))
                start = at + 1
            }
            at += 1
        }
        return parts
    }
}
