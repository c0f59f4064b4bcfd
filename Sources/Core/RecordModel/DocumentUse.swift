import Primitives

/// A document's object, and the key of a record with a version that needs it.
package struct DocumentUse: Hashable, Sendable {
    package let object: DocumentObject
    package let key: Bytes

    package init(_ object: DocumentObject, key: Bytes) { (self.object, self.key) = (object, key) }

    /// Only a FHIR base has documents. Elsewhere, the term's name means nothing.
    ///
    /// - Parameter rows: whole `VersionRow`s.
    package static func all(inRows rows: ArraySlice<UInt8>) throws(DecodingFailure) -> [DocumentUse]
    {
        var (rest, uses) = (rows, [DocumentUse]())
        while !rest.isEmpty {
            let row = try RowView(taking: &rest)
            guard !row.isDeletion else { continue }
            var terms = ByteReader(row.fields.suffix(row.bytesFromTerms))
            for _ in 0..<(try terms.readCount("terms")) {
                let name = try terms.readLengthPrefixed("term name")
                let value = try terms.readLengthPrefixed("term value")
                guard name == DocumentObject.termName[...],
                    let object = DocumentObject(termValue: Bytes(value))
                else { continue }
                uses.append(DocumentUse(object, key: Bytes(row.key)))
            }
        }
        return uses
    }

    package static func all(of record: Record) -> [DocumentUse] {
        DocumentObject.all(in: record.terms).map { DocumentUse($0, key: record.key) }
    }

    /// Such as `Binary/123`.
    package var resource: String { String(decoding: key, as: UTF8.self) }

    package func encode(into writer: inout ByteWriter) {
        writer.writeLengthPrefixed(object.term.value)
        writer.writeLengthPrefixed(key)
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        guard let object = DocumentObject(termValue: Bytes(try reader.readLengthPrefixed("object")))
        else { throw .invalid(field: "object", offset: reader.offset) }
        self.init(object, key: Bytes(try reader.readLengthPrefixed("key")))
    }
}
