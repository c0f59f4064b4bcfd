import JSON

package enum TableFormat: String, CaseIterable, Sendable {
    case csv, ndjson, json

    package var mediaType: String {
        switch self {
        case .csv: "text/csv"
        case .ndjson: "application/x-ndjson"
        case .json: "application/json"
        }
    }
}

/// Writes the rows of a view as text, piece by piece.
package struct TableWriter: Sendable {
    package let format: TableFormat
    package private(set) var rowCount = 0
    /// It has the further column `_removed`, which no view can name.
    package let listsRemovals: Bool
    private let columns: [String]
    private let hasHeader: Bool
    /// The JSON before each value. Names need no escaping.
    private let prefixes: [[UInt8]]

    /// - Parameter hasHeader: applies only to CSV.
    package init(
        _ view: ViewDefinition, format: TableFormat, hasHeader: Bool, listsRemovals: Bool = false
    ) {
        (self.format, self.hasHeader, self.listsRemovals) = (format, hasHeader, listsRemovals)
        columns = view.columnNames + (listsRemovals ? ["_removed"] : [])
        prefixes = columns.enumerated().map { Array("\($0 == 0 ? "{" : ",")\"\($1)\":".utf8) }
    }

    package var start: [UInt8] {
        if format == .json { return [UInt8(ascii: "[")] }
        return format == .csv && hasHeader ? Array("\(columns.joined(separator: ","))\n".utf8) : []
    }

    package var end: [UInt8] { format == .json ? Array("\n]\n".utf8) : [] }

    /// - Parameter limit: of `rowCount`.
    package mutating func write(_ rows: ViewRows, limit: Int = .max, into bytes: inout [UInt8])
        throws(ViewError)
    {
        let width: Int = columns.count - (listsRemovals ? 1 : 0)
        try write(count: min(rows.count, limit - rowCount), into: &bytes) { row, column in
            column < width ? rows.cells[row * width + column] : .null
        }
    }

    /// The row that withdraws a resource's earlier rows, if the table lists removals.
    package mutating func write(removalOf id: JSONValue, into bytes: inout [UInt8])
        throws(ViewError)
    {
        let last: Int = columns.count - 1
        try write(count: listsRemovals ? 1 : 0, into: &bytes) { $1 == last ? id : .null }
    }

    private mutating func write(
        count: Int, into bytes: inout [UInt8], _ cells: (_ row: Int, _ column: Int) -> JSONValue
    ) throws(ViewError) {
        let bytesMax = bytes.count + ViewLimits.outputBytesMax
        let newline = UInt8(ascii: "\n")
        for row in 0..<count {
            if format == .json { bytes += rowCount == 0 ? "\n".utf8 : ",\n".utf8 }
            let lineStart = bytes.count
            for column in columns.indices {
                let cell = cells(row, column)
                if format != .csv {
                    bytes += prefixes[column]
                } else if column > 0 {
                    bytes.append(UInt8(ascii: ","))
                }
                guard write(cell, into: &bytes, bytesMax: bytesMax), bytes.count <= bytesMax else {
                    throw ViewError(
                        at: "", "one resource may give \(ViewLimits.outputBytesMax) bytes",
                        isLimit: true)
                }
            }
            // Most readers of CSV skip a blank line.
            if bytes.count == lineStart { bytes += "\"\"".utf8 }
            if format != .csv { bytes.append(UInt8(ascii: "}")) }
            if format != .json { bytes.append(newline) }
            rowCount += 1
        }
    }

    /// False if the cell is too long.
    private func write(_ cell: JSONValue, into bytes: inout [UInt8], bytesMax: Int) -> Bool {
        switch cell {
        case .array, .object:
            // A collection may hold one large value many times.
            guard let text = cell.serialized(upTo: max(0, bytesMax - bytes.count)) else {
                return false
            }
            if format == .csv { Self.quote(text, into: &bytes) } else { bytes += text }
        case .null where format == .csv: break
        case .string(let text) where format == .csv: Self.writeField(text, into: &bytes)
        default: cell.write(into: &bytes)
        }
        return true
    }

    /// RFC 4180.
    private static func writeField(_ text: String, into bytes: inout [UInt8]) {
        if startsFormula(text) { return quote(Array(("'" + text).utf8), into: &bytes) }
        // Some spreadsheets also split at a semicolon or a tab.
        let needsQuotes = text.containsByte {
            $0 < 0x20 || $0 == UInt8(ascii: ",") || $0 == UInt8(ascii: "\"")
                || $0 == UInt8(ascii: ";")
        }
        if needsQuotes || text.isEmpty {
            quote(Array(text.utf8), into: &bytes)
        } else {
            bytes += text.utf8
        }
    }

    /// Whether a spreadsheet could run the text (OWASP, "CSV Injection"). Leading apostrophes are passed over too, so that
    /// a reader can tell an added one from the text's own.
    private static func startsFormula(_ text: String) -> Bool {
        switch text.unicodeScalars.first(where: { $0 != " " && $0 != "'" }) {
        case "=", "+", "-", "@", "\t", "\r", "\n", "\u{FF1D}", "\u{FF0B}", "\u{FF0D}", "\u{FF20}":
            true
        default: false
        }
    }

    private static func quote(_ text: [UInt8], into bytes: inout [UInt8]) {
        let mark = UInt8(ascii: "\"")
        bytes.append(mark)
        for byte in text {
            if byte == mark { bytes.append(mark) }
            bytes.append(byte)
        }
        bytes.append(mark)
    }
}
