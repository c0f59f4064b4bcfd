import Primitives
import RecordModel

/// Reads the entries of ascending positions. While they lie close together it steps from one to the next, which costs a
/// tenth of a lookup. Once they do not, it looks each one up.
package final class EntryScan {
    /// Rows that it passes before it seeks.
    private static let stepsMax = 8

    private let reader: RecordReader
    private var cursor: TableCursor?
    /// An entry that steps reach adds 1, and a seek takes 2.
    private var credit = 6
    private static let creditMax = 32

    package init(_ reader: RecordReader) { self.reader = reader }

    /// As `RecordReader.derivedEntry(at:)`.
    package func entry(at position: VersionPosition) throws(RecordReadFailure) -> DerivedEntry {
        let found: DerivedEntry? = try reading { () throws(RecordStoreError) in
            credit > 0 ? try move(to: position) : nil
        }
        if let found { return found }
        return try reader.derivedEntry(at: position)
    }

    private func move(to position: VersionPosition) throws(RecordStoreError) -> DerivedEntry? {
        let row = reader.layout.derived(entry: position)
        if let cursor {
            var steps = 0
            while steps < Self.stepsMax, cursor.key?.precedes(row) == true {
                try cursor.advance()
                steps += 1
            }
            let isNear = cursor.key == row
            credit = min(credit + (isNear ? 1 : -2), Self.creditMax)
            if !isNear { try cursor.seek(to: row) }
        } else {
            cursor = try reader.tables.cursor(
                RawRange(lower: row, upper: reader.layout.derivedRange(.entry).upper))
        }
        guard let cursor, cursor.key == row else { return nil }
        return try DerivedEntry(decoding: cursor.value, under: row)
    }
}
