import Primitives

/// RFC 4180, and what spreadsheets make of it: other delimiters, any line ending, and padding.
struct DelimitedText {
    struct Row {
        /// Of its first character, from 1.
        var line: Int
        /// Trimmed, with one space for each run of white space and control characters.
        var cells: [String] = []
        var hasLineEnd = false
    }

    static let cellBytesMax = 500
    static let cellsMax = 100
    private static let quote = UInt8(ascii: "\"")

    private let bytes: Bytes
    private let delimiter: UInt8
    private var position = 0
    private var line = 1

    init(_ text: String) {
        bytes = Bytes(text.utf8)
        let sample = bytes.prefix(64 << 10)
        let counts = ",;\t|".utf8.map { byte in (byte, sample.count { $0 == byte }) }
        delimiter = counts.dropFirst().reduce(counts[0]) { $1.1 > $0.1 ? $1 : $0 }.0
    }

    mutating func next() throws(ServiceError) -> Row? {
        // Joined files have a byte order mark in the middle.
        while bytes[position...].starts(with: [0xEF, 0xBB, 0xBF]) { position += 3 }
        guard position < bytes.count else { return nil }
        var (row, cell, isQuoted) = (Row(line: line), Bytes(), false)
        func endCell() {
            if row.cells.count < Self.cellsMax {
                row.cells.append(
                    String(decoding: cell.dropLast(cell.last == 0x20 ? 1 : 0), as: UTF8.self))
            }
            cell.removeAll(keepingCapacity: true)
        }
        while position < bytes.count, !row.hasLineEnd, cell.count <= Self.cellBytesMax {
            let byte = bytes[position]
            position += 1
            let isLineEnd = byte == 0x0A || byte == 0x0D
            if isLineEnd { line += 1 }
            if byte == 0x0D { _ = take(0x0A) }
            if byte == Self.quote, isQuoted {
                if take(Self.quote) { cell.append(byte) } else { isQuoted = false }
            } else if byte == Self.quote, cell.isEmpty || cell == [UInt8(ascii: "=")] {
                // Excel keeps the zeros of ="0113".
                cell.removeAll(keepingCapacity: true)
                isQuoted = true
            } else if byte == delimiter, !isQuoted {
                endCell()
            } else if isLineEnd, !isQuoted {
                row.hasLineEnd = true
            } else if byte <= 0x20 || byte == 0x7F || byte == 0xC2 && take(0xA0) {
                if let last = cell.last, last != 0x20 { cell.append(0x20) }
            } else {
                cell.append(byte)
            }
        }
        guard cell.count <= Self.cellBytesMax else {
            throw row.error("a value has more than \(Self.cellBytesMax) bytes")
        }
        guard !isQuoted else { throw row.error("a quote is not closed; the file may be cut short") }
        endCell()
        return row
    }

    private mutating func take(_ byte: UInt8) -> Bool {
        guard position < bytes.count, bytes[position] == byte else { return false }
        position += 1
        return true
    }
}

extension DelimitedText.Row {
    func error(_ cause: String) -> ServiceError {
        ServiceError(.invalidValue, "line \(line): \(cause)")
    }
}
