/// Reads one RF2 snapshot file, which can arrive in pieces of any size.
package struct RF2Reader {
    package static let lineBytesMax: Int = 1 << 20
    private static let inferred: UInt64 = 900_000_000_000_011_006

    private let name: String
    private let content: RF2File.Content
    private var line: Int = 0
    private var unfinished: [UInt8] = []
    private var header: [String] = []
    /// The position in a line of each of the content's columns, and then of a member's fields.
    private var positions: [Int] = []
    private var pattern: Int32 = 0
    /// The cells of the current line, in the order of the file.
    private var cells: [UnsafeRawBufferPointer] = []
    /// The last identifier in each column, whose check digit need not be computed again.
    private var checked: [UInt64] = []

    /// - Parameter name: the file's name in errors.
    package init(name: String, content: RF2File.Content) {
        (self.name, self.content) = (name, content)
    }

    package mutating func read(_ bytes: UnsafeRawBufferPointer, into rows: inout EditionRows)
        throws(ReleaseError)
    {
        var start: Int = 0
        for end in bytes.indices where bytes[end] == 0x0A {
            let piece = UnsafeRawBufferPointer(rebasing: bytes[start..<end])
            if unfinished.isEmpty {
                try readLine(piece, into: &rows)
            } else {
                unfinished += piece
                try readUnfinished(into: &rows)
            }
            start = end + 1
        }
        unfinished += bytes[start...]
        if unfinished.count > Self.lineBytesMax { try readUnfinished(into: &rows) }
    }

    package mutating func finish(into rows: inout EditionRows) throws(ReleaseError) {
        try readUnfinished(into: &rows)
        if header.isEmpty { throw ReleaseError("\(name) is empty: it lacks even a header") }
        rows.areFromRF2 = true
    }

    private mutating func readUnfinished(into rows: inout EditionRows) throws(ReleaseError) {
        let bytes: [UInt8] = unfinished
        unfinished = []
        try bytes.withUnsafeBytes { bytes in
            Result { () throws(ReleaseError) in try readLine(bytes, into: &rows) }
        }.get()
    }

    private func failure(_ cause: String) -> ReleaseError {
        ReleaseError("\(name), line \(line): \(cause)")
    }

    private mutating func readLine(_ whole: UnsafeRawBufferPointer, into rows: inout EditionRows)
        throws(ReleaseError)
    {
        line += 1
        guard whole.count <= Self.lineBytesMax else {
            throw failure("the line is longer than \(Self.lineBytesMax) bytes")
        }
        var (start, end): (Int, Int) = (0, whole.count)
        if line == 1, whole.starts(with: [0xEF, 0xBB, 0xBF]) { start = 3 }
        while end > start, whole[end - 1] == 0x0D { end -= 1 }
        if start == end { return }
        cells.removeAll(keepingCapacity: true)
        var isPlain: Bool = true
        for at in start..<end where Int8(truncatingIfNeeded: whole[at]) <= 0x09 {
            if whole[at] == 0x09 {
                cells.append(UnsafeRawBufferPointer(rebasing: whole[start..<at]))
                start = at + 1
            } else {
                isPlain = false
            }
        }
        cells.append(UnsafeRawBufferPointer(rebasing: whole[start..<end]))
        guard isPlain || (!whole.contains(0) && String(validating: whole, as: UTF8.self) != nil)
        else {
            throw failure(
                "the text is not UTF-8, as RF2 requires; use the file as it was downloaded")
        }
        if header.isEmpty { return try readHeader(into: &rows) }
        guard cells.count == header.count else {
            throw failure("the row has \(cells.count) columns, and the header has \(header.count)")
        }
        try readRow(into: &rows)
    }

    private mutating func readHeader(into rows: inout EditionRows) throws(ReleaseError) {
        header = cells.map { String(decoding: $0, as: UTF8.self) }
        for column in content.columns {
            guard
                let position = header.firstIndex(where: { $0.lowercased() == column.lowercased() })
            else { throw failure("the header lacks the column \(column); tabs separate columns") }
            positions.append(position)
        }
        if case .members(let kinds) = content {
            let fields: [Int] = header.indices.filter { !positions.contains($0) }
            guard fields.count == kinds.count else {
                throw failure(
                    "the header has \(header.count) columns, and the pattern in the file's name "
                        + "calls for \(positions.count + kinds.count)")
            }
            pattern = rows.index(of: zip(fields, kinds).map { ReferenceSet.Field(header[$0], $1) })
            positions += fields
        }
        checked = positions.map { _ in 0 }
    }

    private mutating func readRow(into rows: inout EditionRows) throws(ReleaseError) {
        guard cell(2).count == 1, cell(2)[0] | 1 == UInt8(ascii: "1") else {
            throw invalid(2, "0 or 1")
        }
        var state = RowState(
            isActive: cell(2)[0] == UInt8(ascii: "1"), module: try id(3), effectiveTime: try date(1)
        )
        let count: Int
        switch content {
        case .concepts:
            rows.addConcept(try id(0), definitionStatus: try id(4), state: state)
            count = rows.concepts.count
        case .descriptions:
            guard cell(7).count <= Description.termBytesMax else {
                throw failure("the term is longer than \(Description.termBytesMax) bytes")
            }
            rows.addDescription(
                id: try id(0), concept: try id(4), term: text(7), type: try id(6),
                language: text(5), caseSignificance: try id(8), state: state)
            count = rows.descriptions.count
        case .relationships, .concreteValues:
            // A row that is not inferred is kept as inactive, since it can supersede one that was.
            if try id(8) != Self.inferred { state.isActive = false }
            _ = try id(9)
            guard let group = Int32(exactly: try integer(6)), group >= 0 else {
                throw invalid(6, "a group's number")
            }
            if content == .relationships {
                rows.addRelationship(
                    id: try id(0), source: try id(4), type: try id(7), destination: try id(5),
                    group: group, state: state)
            } else {
                rows.addRelationship(
                    id: try id(0), source: try id(4), type: try id(7), value: try concreteValue(5),
                    group: group, state: state)
            }
            count = rows.relationships.count
        case .identifiers:
            rows.addIdentifier(text(0), scheme: try id(4), concept: try id(5), state: state)
            count = rows.identifiers.count
        case .members(let kinds):
            rows.members.append(
                EditionRows.MemberRow(
                    id: try uuid(0), set: try id(4), component: try id(5), state: state,
                    pattern: pattern, values: UInt32(rows.fieldValues.count)))
            for (column, kind) in zip(6..., kinds) {
                let value: UInt64 =
                    switch kind {
                    case .string: UInt64(rows.strings.index(of: cell(column)))
                    case _ where cell(column).isEmpty: 0
                    case .component: try id(column)
                    case .integer: UInt64(truncatingIfNeeded: try integer(column))
                    }
                rows.fieldValues.append(value)
            }
            count = max(rows.members.count, rows.fieldValues.count / 8)
        }
        guard count <= Release.rowCountMax else {
            throw failure("the files have more than \(Release.rowCountMax) rows of this kind")
        }
    }

    private func cell(_ column: Int) -> UnsafeRawBufferPointer { cells[positions[column]] }

    private func text(_ column: Int) -> String { String(decoding: cell(column), as: UTF8.self) }

    private func invalid(_ column: Int, _ expected: String) -> ReleaseError {
        failure("\(header[positions[column]]) is '\(text(column).prefix(40))', not \(expected)")
    }

    private mutating func id(_ column: Int) throws(ReleaseError) -> UInt64 {
        guard let id = SCTID.parse(cell(column)),
            id == checked[column] || SCTID.hasValidCheckDigit(id)
        else {
            throw invalid(
                column,
                "a SNOMED CT identifier with a valid check digit; if a spreadsheet saved the file "
                    + "or it is cut short, use the file as it was downloaded")
        }
        checked[column] = id
        return id
    }

    private func integer(_ column: Int) throws(ReleaseError) -> Int {
        guard let number = Int(text(column)) else { throw invalid(column, "an integer") }
        return number
    }

    private func date(_ column: Int) throws(ReleaseError) -> Int32 {
        guard cell(column).count == 8, let date = SCTID.parse(cell(column)),
            (1...12).contains(date / 100 % 100), (1...31).contains(date % 100)
        else { throw invalid(column, "a date of the form YYYYMMDD") }
        return Int32(date)
    }

    private func uuid(_ column: Int) throws(ReleaseError) -> (high: UInt64, low: UInt64) {
        var (high, low, digits): (UInt64, UInt64, Int) = (0, 0, 0)
        for byte in cell(column) where byte != UInt8(ascii: "-") {
            let isDigit: Bool = byte &- 0x30 < 10
            guard isDigit || (byte | 0x20) &- 0x61 < 6 else { throw invalid(column, "a UUID") }
            high = high << 4 | low >> 60
            low = low << 4 | UInt64(byte & 15 &+ (isDigit ? 0 : 9))
            digits += 1
        }
        guard digits == 32 else { throw invalid(column, "a UUID") }
        return (high, low)
    }

    private func concreteValue(_ column: Int) throws(ReleaseError) -> String {
        let value: String = text(column)
        if ["true", "false"].contains(value.lowercased()) { return value.lowercased() }
        let bytes: [UInt8] = Array(value.utf8)
        if bytes.count >= 2, bytes.first == 0x22, bytes.last == 0x22 { return value }
        let isSigned: Bool = value.hasPrefix("#-") || value.hasPrefix("#+")
        let parts: [ArraySlice<UInt8>] = bytes.dropFirst(isSigned ? 2 : 1).split(
            separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard value.hasPrefix("#"), parts.count <= 2,
            parts.allSatisfy({ !$0.isEmpty && $0.allSatisfy { $0 &- 0x30 < 10 } })
        else { throw invalid(column, "a #number, a \"string\", true or false") }
        return value
    }
}
