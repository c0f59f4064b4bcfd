import Cryptography
import ObjectStorage
import Primitives
import RecordModel

/// A manifest's entry for the documents that the rows of one group need (docs/formats/repository.md, "Documents").
package struct ArchivedDocuments: Codable, Hashable, Sendable {
    /// At the start of a shared list. They give it a name, and so a lock, of its own.
    static let saltBytes = 16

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

    /// The rows of `lists` and `sharedLists`.
    package var count = 0
    /// Those whose object was missing or altered in the bucket, and is not here.
    package var lost = 0
    package var lists: [Pack] = []
    /// The objects' bytes as the bucket has them, one after another. Only before cluster level 6.
    package var packs: [Pack] = []
    /// They name the objects that are among the repository's `DocumentCopies`. `lists` then has only the lost ones.
    package var sharedLists: [Pack]?

    package var allPacks: [Pack] { lists + packs + (sharedLists ?? []) }

    /// Given that each pack is valid.
    var isValid: Bool {
        count > 0 && 0...count ~= lost
            && (lists + (sharedLists ?? [])).reduce(0) { $0 + $1.rowCount } == count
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

    /// - Parameter rows: the content of a shared list.
    package static func objects(in rows: Bytes) throws(DecodingFailure) -> [DocumentObject] {
        var (reader, objects) = (ByteReader(rows), [DocumentObject]())
        _ = try reader.readRaw(count: saltBytes, "salt")
        while reader.remaining > 0 {
            let value = Bytes(try reader.readLengthPrefixed("object"))
            guard let object = DocumentObject(termValue: value) else {
                throw .invalid(field: "object", offset: reader.offset)
            }
            objects.append(object)
        }
        return objects
    }
}

extension Pack {
    static func list(of objects: [DocumentObject]) throws -> (Pack, file: Bytes) {
        var rows = ByteWriter()
        rows.writeRaw(try Crypto.randomBytes(ArchivedDocuments.saltBytes))
        for object in objects { rows.writeLengthPrefixed(object.term.value) }
        let pack = Pack(
            sha256: Hex.encode(try Crypto.sha256(rows.bytes)), bytes: rows.count,
            uncompressedBytes: rows.count, rowCount: objects.count, isClear: true)
        return (pack, rows.bytes)
    }

    /// Reads a shared list.
    ///
    /// - Throws: `BackupProblem` if it is damaged.
    package func documents(in store: any ObjectStore) async throws -> [DocumentObject] {
        let rows: Bytes = try await fetch(from: store)
        guard let objects = try? ArchivedDocuments.objects(in: rows), objects.count == rowCount
        else { throw BackupProblem(.malformed, object: key, "is not a list of documents") }
        return objects
    }
}

extension ChainManifest {
    package var documentLists: [Pack] { keyspaces.flatMap { $0.documents?.sharedLists ?? [] } }
}
