import Primitives

/// The encrypted content of one document in the bucket (docs/formats/documents.md). It has no key, so it suffices to
/// find, copy and check the content, but not to read it.
///
/// A version that needs the content has `term` among its terms.
package struct DocumentObject: Hashable, Sendable {
    package static let termName = Bytes("_document".utf8)
    package static let idBytes = 16
    /// The content is stored in parts, each with this many bytes of clear text and a tag. The last may be shorter.
    package static let partClearBytes = 4 << 20
    package static let tagBytes = 16
    package static let partBytes = partClearBytes + tagBytes
    /// Of the clear text. A part's number has six digits.
    package static let clearBytesMax = 1 << 40
    private static let version: UInt8 = 1

    /// Random.
    package let id: Bytes
    /// Of all parts together.
    package let bytes: Int
    /// Of the stored parts, one after another.
    package let sha256: Bytes

    /// nil unless some content has this size.
    package init?(id: Bytes, bytes: Int, sha256: Bytes) {
        guard id.count == Self.idBytes, sha256.count == 32, bytes > 0,
            bytes <= Self.clearBytesMax / Self.partClearBytes * Self.partBytes,
            (bytes - 1) % Self.partBytes >= Self.tagBytes
        else { return nil }
        (self.id, self.bytes, self.sha256) = (id, bytes, sha256)
    }

    package init?(termValue: Bytes) {
        var reader = ByteReader(termValue)
        guard termValue.count == 1 + Self.idBytes + 8 + 32,
            (try? reader.readRaw(count: 1, "version"))?.first == Self.version,
            let id = try? reader.readRaw(count: Self.idBytes, "id"),
            let bytes = try? reader.readBigEndian(UInt64.self, "size")
        else { return nil }
        self.init(id: Bytes(id), bytes: Int(clamping: bytes), sha256: Bytes(termValue.suffix(32)))
    }

    /// The objects that a version needs. A term that is not valid names none.
    package static func all(in terms: [IndexTerm]) -> [DocumentObject] {
        terms.compactMap { $0.name == termName ? DocumentObject(termValue: $0.value) : nil }
    }

    package var term: IndexTerm {
        var writer = ByteWriter()
        writer.write(Self.version)
        writer.writeRaw(id)
        writer.writeBigEndian(UInt64(bytes))
        writer.writeRaw(sha256)
        return IndexTerm(name: Self.termName, value: writer.bytes)
    }

    package var name: String { Hex.encode(id) }
    package var partCount: Int { (bytes + Self.partBytes - 1) / Self.partBytes }
    package var clearBytes: Int { bytes - partCount * Self.tagBytes }

    /// The stored size of a part. Parts are numbered from 0.
    package func bytes(ofPart number: Int) -> Int {
        min(Self.partBytes, bytes - number * Self.partBytes)
    }
}

/// A document's object with the key that opens it. A version has both as terms, and never in its value, so no FHIR
/// client can read or write them.
package struct StoredDocument: Hashable, Sendable {
    package static let keyTermName = Bytes("_document.key".utf8)

    package let object: DocumentObject
    /// AES-256. It encrypts only this object.
    package let key: Bytes
    /// The SHA-256 of the clear text, by which the resource names it.
    package let digest: Bytes

    package init(object: DocumentObject, key: Bytes, digest: Bytes) {
        precondition(
            key.count == 32 && digest.count == 32,
            "a key of \(key.count) bytes and a digest of \(digest.count)")
        (self.object, self.key, self.digest) = (object, key, digest)
    }

    /// The documents of a version.
    package static func all(in terms: [IndexTerm]) -> [StoredDocument] {
        guard areNamed(in: terms) else { return [] }
        let objects = Dictionary(DocumentObject.all(in: terms).map { ($0.id, $0) }) { $1 }
        return terms.compactMap { term in
            guard term.name == keyTermName, term.value.count == DocumentObject.idBytes + 64,
                let object = objects[Bytes(term.value.prefix(DocumentObject.idBytes))]
            else { return nil }
            return StoredDocument(
                object: object, key: Bytes(term.value.suffix(64).prefix(32)),
                digest: Bytes(term.value.suffix(32)))
        }
    }

    /// Whether a version has documents. Its terms are sorted, and those of a search start with a capital letter, so
    /// this mostly examines only the last.
    package static func areNamed(in terms: [IndexTerm]) -> Bool {
        for term in terms.reversed() {
            guard let first = term.name.first, first >= UInt8(ascii: "_") else { return false }
            if term.name == keyTermName { return true }
        }
        return false
    }

    package static func isTerm(_ term: IndexTerm) -> Bool {
        term.name == DocumentObject.termName || term.name == keyTermName
    }

    package var terms: [IndexTerm] {
        [object.term, IndexTerm(name: Self.keyTermName, value: object.id + key + digest)]
    }
}
