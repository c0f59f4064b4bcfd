import Primitives
import StorageEngine

/// The snapshot that this replica's state was last made of: the one row of table `installation`,
/// installed with it. While the state still stands there after a crash, it is not ahead of a log that
/// has lost something: the log was about to begin anew behind it (docs/internals/replica-recovery.md, "Crash
/// points of an installation").
struct InstallationMark: Hashable, Sendable {
    static let formatVersion: UInt8 = 1

    var index: LogIndex
    var term: Term

    func encode(_ group: GroupID) -> Bytes {
        var writer = ByteWriter(reserving: 16)
        writer.write(Self.formatVersion)
        writer.writeVarint(index.rawValue)
        writer.writeVarint(term.rawValue)
        return writer.seal(under: KeyLayout.installation(group))
    }

    static func load(
        from view: any ReadView, _ group: GroupID
    ) throws(RecordStoreError) -> InstallationMark? {
        let row = KeyLayout.installation(group)
        let raw = try storage { () throws(StorageError) in try view.value(for: row) }
        guard let raw else { return nil }
        return try SealedRow.decode(raw, version: formatVersion, under: row, table: "installation")
        {
            reader throws(DecodingFailure) in
            InstallationMark(
                index: LogIndex(try reader.readVarint("index")),
                term: Term(try reader.readVarint("term")))
        }
    }
}
