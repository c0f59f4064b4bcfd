import Primitives

/// One `VersionRow` within a concatenation, read without copying its key or value. Only the fields up to the
/// lease are checked.
package struct RowView {
    /// With the length prefix.
    package let encoded: ArraySlice<UInt8>
    package let key: ArraySlice<UInt8>
    /// Everything after the key.
    package let fields: ArraySlice<UInt8>
    package let isDeletion: Bool
    package let modRevision: Revision
    package let subRevision: UInt32
    /// Microseconds since 1970.
    package let microseconds: UInt64
    /// The author's name in UTF-8; nil if the version has none.
    package private(set) var actor: ArraySlice<UInt8>?
    package private(set) var lease = LeaseID.none
    package private(set) var transaction: TransactionMark?
    /// Of a put: the length of the end of `fields` that begins with the number of terms.
    private(set) var bytesFromTerms = 0

    package var isExpunge: Bool { RecordVersion.isExpunge(fields: fields) }

    /// Takes the first row off `rows`.
    package init(taking rows: inout ArraySlice<UInt8>) throws(DecodingFailure) {
        var outer = ByteReader(rows)
        let content = try outer.readLengthPrefixed("row")
        encoded = rows[..<content.endIndex]
        rows = rows[content.endIndex...]
        var reader = ByteReader(content)
        key = try reader.readLengthPrefixed("key")
        fields = content[key.endIndex...]
        _ = try reader.read(UInt8.self, "kind")
        isDeletion = RecordVersion.isDeletion(fields: fields)
        modRevision = Revision(try reader.readPositive("modRevision"))
        subRevision = try reader.readVarint32("subRevision")
        microseconds = try reader.readVarint("timestamp")
        _ = try reader.readVarint("timestamp.logical")
        if RecordVersion.holdsActor(fields: fields) {
            let author = try reader.readLengthPrefixed("actor").prefix {
                $0 != Authorship.separator
            }
            actor = author.isEmpty ? nil : author
        }
        if RecordVersion.holdsTransaction(fields: fields) {
            transaction = try TransactionMark(decoding: &reader)
        }
        if isDeletion { return }
        _ = try reader.readVarint("createRevision")
        _ = try reader.readVarint("version")
        lease = LeaseID(Int64(bitPattern: try reader.readVarint("lease")))
        bytesFromTerms = reader.remaining
    }

    package func decoded() throws(DecodingFailure) -> RecordVersion {
        var reader = ByteReader(encoded)
        return try VersionRow.decode(from: &reader)
    }
}
