import Primitives
import RecordModel

/// A manifest's entry for the documents that the rows of one group need (docs/formats/repository.md, "Documents").
package struct ArchivedDocuments: Codable, Hashable, Sendable {
    /// One row of a list.
    package struct Entry: Hashable, Sendable {
        package var use: DocumentUse
        /// Where the object begins in the packs, joined; nil if it could not be copied.
        package var offset: Int?

        func encode(into writer: inout ByteWriter) {
            use.encode(into: &writer)
            writer.writeVarint(offset.map { UInt64($0) + 1 } ?? 0)
        }
    }

    /// The rows of `lists`.
    package var count = 0
    /// Those whose object was missing or altered in the bucket, and is not here.
    package var lost = 0
    package var lists: [Pack] = []
    /// The objects' bytes as the bucket has them, one after another.
    package var packs: [Pack] = []

    package var allPacks: [Pack] { lists + packs }

    /// Given that each pack is valid.
    var isValid: Bool {
        count > 0 && 0...count ~= lost && lists.reduce(0) { $0 + $1.rowCount } == count
    }

    /// - Parameter rows: the content of a list.
    package static func entries(in rows: Bytes) throws(DecodingFailure) -> [Entry] {
        var (reader, entries) = (ByteReader(rows), [Entry]())
        while reader.remaining > 0 {
            let use = try DocumentUse(decoding: &reader)
            let offset = Int(clamping: try reader.readVarint("offset"))
            entries.append(Entry(use: use, offset: offset == 0 ? nil : offset - 1))
        }
        return entries
    }
}
