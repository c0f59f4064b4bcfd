import Primitives
import RecordModel

/// The documents that the versions of some consecutive keys need.
package struct DocumentPage: Hashable, Sendable {
    package var uses: [DocumentUse] = []
    /// The first key of the next page; nil after the last.
    package var nextKey: Bytes?
    /// A restore or a mirror is still filling the group, so it may come to need other documents.
    package var isClosed = false

    package init() {}

    package var encoded: Bytes {
        var writer = ByteWriter()
        writer.write(isClosed)
        writer.writeLengthPrefixed(nextKey ?? [])
        for use in uses { use.encode(into: &writer) }
        return writer.bytes
    }

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        isClosed = try reader.readBool("isClosed")
        let next = Bytes(try reader.readLengthPrefixed("nextKey"))
        nextKey = next.isEmpty ? nil : next
        while reader.remaining > 0 { uses.append(try DocumentUse(decoding: &reader)) }
    }
}

extension RecordReader {
    /// Covers the history too, and names an object once for each key. A page ends between two keys, once it has
    /// passed over `bytesMax` of rows or has `usesMax` entries.
    package func documents(from first: Bytes, bytesMax: Int = 16 << 20, usesMax: Int = 2_000)
        throws(RecordReadFailure) -> DocumentPage
    {
        var page = DocumentPage()
        page.isClosed = (try? shard()) == nil
        guard !page.isClosed else { return page }
        let start = RowScan.Place(key: first, revision: .none, subRevision: 0, isCurrent: false)
        try reading { () throws(RecordStoreError) in
            let scan = try RowScan(layout, tables, hidingThrough: historyFloor, after: start)
            var (bytes, key, named) = (0, Bytes(), Set<DocumentObject>())
            while let row = try scan.next() {
                if row.key != key {
                    if bytes >= bytesMax || page.uses.count >= usesMax {
                        page.nextKey = row.key
                        return
                    }
                    (key, named) = (row.key, [])
                }
                var encoded = ByteWriter()
                VersionRow.encode(key: row.key, fields: row.fields, into: &encoded)
                bytes += encoded.count
                let uses: [DocumentUse]
                do throws(DecodingFailure) {
                    uses = try DocumentUse.all(inRows: encoded.bytes[...])
                } catch {
                    throw .corruptRow(table: "history", error)
                }
                page.uses += uses.filter { named.insert($0.object).inserted }
            }
        }
        return page
    }
}
