import FHIRPath
import JSON

/// Fuzz target for ViewDefinitions and their tables. No input may trap, and every format must hold the same rows.
enum ViewFuzzer {
    struct Failure: Error {
        var property: String
    }

    /// - Parameter bytes: `[view, resource]`.
    /// - Returns: the number of rows.
    static func run(_ bytes: [UInt8]) throws -> Int {
        let environment = ViewEnvironment(
            base: "http://h/fhir", now: nil, isValid: { _, _ in true }, patient: { _, _ in "p" })
        guard let pair = (try? JSONParser.parse(bytes))?.array, pair.count == 2,
            let view = try? ViewDefinition(pair[0]),
            let rows = try? view.rows(of: pair[1], in: environment),
            rows.cells.count <= 10_000
        else { return 0 }
        func text(_ format: TableFormat) -> [UInt8]? {
            var writer = TableWriter(view, format: format, hasHeader: true)
            var bytes = writer.start
            return (try? writer.write(rows, into: &bytes)).map { bytes + writer.end }
        }
        guard let csv = text(.csv), let json = text(.json), let lines = text(.ndjson) else {
            return 0
        }
        let names = view.columnNames
        try require(rows.cells.count == rows.count * names.count, "each row has each column")
        let objects: [JSONValue] = (0..<rows.count).map {
            .object(JSONObject(zip(names, rows[$0]).map { JSONObject.Member($0, $1) }))
        }
        try require(json.first == UInt8(ascii: "["), "JSON is an array")
        // A cell may be too deep for the parser, so the texts are compared.
        try require(
            json.filter { $0 != 0x0A } == JSONValue.array(objects).serialized(), "JSON has the rows"
        )
        try require(lines == objects.flatMap { $0.serialized() + [0x0A] }, "NDJSON has the rows")
        let records = fields(ofCSV: csv)
        try require(records.count == rows.count + 1, "CSV has a header, and a line for each row")
        try require(records.allSatisfy { $0.count == names.count }, "CSV has each column")
        for (cell, field) in zip(rows.cells, records.dropFirst().joined()) {
            guard let own = cell.string.map({ Array($0.utf8) }) else {
                try require(field == (cell == .null ? [] : cell.serialized()), "CSV has the value")
                continue
            }
            try require(field == own || field == [0x27] + own, "CSV has the text")
            try require(
                !"=+-@\t\r\n".utf8.contains(field.first { $0 != 0x20 } ?? 0), "text is no formula")
        }
        return rows.count
    }

    private static func require(_ holds: Bool, _ property: String) throws {
        guard holds else { throw Failure(property: property) }
    }

    private static func fields(ofCSV text: [UInt8]) -> [[[UInt8]]] {
        var (records, record, field): ([[[UInt8]]], [[UInt8]], [UInt8]) = ([], [], [])
        var (isQuoted, previous): (Bool, UInt8) = (false, 0)
        for byte in text {
            if byte == 0x22 {
                if !isQuoted, previous == 0x22 { field.append(byte) }
                isQuoted.toggle()
            } else if !isQuoted, [0x2C, 0x0A, 0x0D].contains(byte) {
                record.append(exchange(&field, with: []))
                if byte != 0x2C { records.append(exchange(&record, with: [])) }
            } else {
                field.append(byte)
            }
            previous = byte
        }
        return records
    }
}
