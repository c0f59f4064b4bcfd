import ArgumentParser
import Foundation
import OperatorTools
import Primitives

/// What a verb prints: a table for people or JSON for programs. The one place where the two part.
enum OutputFormat: String, ExpressibleByArgument, CaseIterable {
    case table, json
}

struct OutputOptions: ParsableArguments {
    @Option(name: .shortAndLong, help: "The output format: table or json.")
    var output = OutputFormat.table

    /// - Parameters:
    ///   - columns: headings of the table; an empty list prints rows without headings.
    ///   - rows: one string per column.
    ///   - json: the same as a value.
    ///   - inSnakeCase: convert the value's property names.
    func print(columns: [String], rows: [[String]], json: some Encodable, inSnakeCase: Bool = false)
        throws
    {
        let text = try text(columns: columns, rows: rows, json: json, inSnakeCase: inSnakeCase)
        Swift.print(text, terminator: "")
    }

    /// Prints a table of one row, without headings.
    func print(line cells: String..., json: some Encodable, inSnakeCase: Bool = false) throws {
        try print(columns: [], rows: [cells], json: json, inSnakeCase: inSnakeCase)
    }

    /// The text that `print` writes. Every line ends with a line feed.
    func text(columns: [String], rows: [[String]], json: some Encodable, inSnakeCase: Bool) throws
        -> String
    {
        switch output {
        case .table: return Self.table(columns, rows)
        case .json:
            let encoder = JSONEncoder()
            encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
            if inSnakeCase { encoder.keyEncodingStrategy = .convertToSnakeCase }
            return String(decoding: try encoder.encode(json), as: UTF8.self) + "\n"
        }
    }

    static func table(_ columns: [String], _ rows: [[String]]) -> String {
        let all = (columns.isEmpty ? [] : [columns]) + rows
        // A line of one cell is a sentence, not a column.
        let cells = all.filter { $0.count > 1 }
        let count = cells.map(\.count).max() ?? 0
        let widths = (0..<count).map { column in
            cells.map { column < $0.count ? $0[column].count : 0 }.max() ?? 0
        }
        var text = ""
        for row in all {
            for (column, cell) in row.enumerated() {
                text += cell
                if column < row.count - 1 {
                    text += String(repeating: " ", count: widths[column] - cell.count + 2)
                }
            }
            text += "\n"
        }
        return text
    }
}

/// Bytes as a person reads them: the text where they are printable UTF-8, else hexadecimal.
func display(_ bytes: [UInt8]) -> String {
    printableText(bytes) ?? "0x" + Hex.encode(bytes)
}

func hexadecimal(_ id: UInt64) -> String { String(id, radix: 16) }
