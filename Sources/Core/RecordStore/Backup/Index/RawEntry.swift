import Primitives
import RecordModel

/// An entry of the derived index during a restore. It borrows its bytes.
package struct RawEntry {
    package typealias Raw = PackedRows.Raw

    package let key: Raw
    package let position: VersionPosition
    let microseconds: UInt64
    /// Their count, then each with its length.
    let terms: Raw

    /// From a row that `IndexExport` wrote.
    package init(exported key: Raw, _ value: Raw) throws(DecodingFailure) {
        var offset = 0
        guard let revision = Int64(exactly: try PackedRows.varint(in: value, at: &offset)),
            let subRevision = UInt32(exactly: try PackedRows.varint(in: value, at: &offset))
        else { throw .invalid(field: "position", offset: 0) }
        self.key = key
        position = VersionPosition(revision: Revision(revision), subRevision: subRevision)
        microseconds = try PackedRows.varint(in: value, at: &offset)
        terms = Raw(rebasing: value[offset...])
    }

    /// From a row of `ShardLoader.Output.entries` or `awaiting`. For the latter, `terms` is the rest of the value.
    init(sorted sortKey: Raw, _ value: Raw) throws(DecodingFailure) {
        var offset = 0
        position = VersionPosition(sortKey: sortKey)
        key = try PackedRows.field(in: value, at: &offset)
        microseconds = try PackedRows.varint(in: value, at: &offset)
        terms = Raw(rebasing: value[offset...])
    }

    @inline(__always)
    package func forEachTerm(_ body: (Raw) -> Void) throws(DecodingFailure) {
        var offset = 0
        var left = try PackedRows.varint(in: terms, at: &offset)
        while left > 0 {
            body(try PackedRows.field(in: terms, at: &offset))
            left -= 1
        }
        guard offset == terms.count else { throw .invalid(field: "terms", offset: offset) }
    }
}
