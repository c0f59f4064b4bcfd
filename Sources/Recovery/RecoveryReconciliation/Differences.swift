import Primitives
import RecordModel
import RecoveryRepository

/// The findings about records, sorted in a scratch file. Each record counts once, under the first `Account.Kind` that
/// applies to it.
final class Differences {
    /// The author and the time of a version.
    struct Write {
        var author: String
        /// 0 if no version is known.
        var microseconds: UInt64

        init(_ version: RecordVersion?) {
            author = version?.authorship.author ?? ""
            microseconds = version?.timestamp.microseconds ?? 0
        }

        init(decoding reader: inout ByteReader) throws {
            author = String(decoding: try reader.readLengthPrefixed("author"), as: UTF8.self)
            microseconds = try reader.read(UInt64.self, "time")
        }

        var encoded: Bytes {
            var writer = ByteWriter()
            writer.writeLengthPrefixed(Bytes(author.utf8))
            writer.write(microseconds)
            return writer.bytes
        }
    }

    private static let columns: [String] = ["kind", "keyspace", "key", "author", "time", "note"]
    private static let kinds: [Account.Kind] = Account.Kind.allCases

    private let sorted: ExternalSorter

    init(scratch: String) { sorted = ExternalSorter(scratch: scratch) }

    func add(_ kind: Account.Kind, _ name: RecordName, _ version: RecordVersion?, note: String)
        throws
    {
        try add(kind, name, by: Write(version), note: note)
    }

    func add(_ kind: Account.Kind, _ name: RecordName, by write: Write, note: String) throws {
        let rank = UInt8(Self.kinds.firstIndex(of: kind) ?? 0)
        let value: Bytes = [rank] + write.encoded + Bytes(note.utf8)
        try sorted.add(key: name.encoded[...], value: value[...])
    }

    /// A record that has its honest writes. It is counted, but not listed.
    func addHonest(_ name: RecordName) throws {
        try sorted.add(key: name.encoded[...], value: [UInt8(Self.kinds.count)])
    }

    func finish(into account: inout Account, with changes: [Account.Change], csv: String?) throws {
        guard let csv else { return try count(into: &account, nil) }
        try Workspace.replace(csv) { write in
            try write(CSV.text([Self.columns]))
            for change in changes {
                try write(
                    CSV.line([
                        "administrative-\(change.state.rawValue)", change.keyspace ?? "", "",
                        change.author ?? "", change.time?.description ?? "",
                        change.description + (change.remedy.map { ": \($0)" } ?? ""),
                    ]))
            }
            for gap in account.gaps {
                try write(
                    CSV.line(["gap", gap.keyspace ?? "", "", "", "\(gap.from)", gap.sentence]))
            }
            try withoutActuallyEscaping(write) { try count(into: &account, $0) }
        }
        account.list = csv
    }

    private func count(into account: inout Account, _ write: ((String) throws -> Void)?) throws {
        let cursor: ExternalSorter.Cursor = try sorted.cursor()
        var entry: ExternalSorter.Entry? = try cursor.next()
        while let (first, initial) = entry {
            var chosen: ArraySlice<UInt8> = initial
            while let (key, value) = entry, key == first {
                if value[value.startIndex] < chosen[chosen.startIndex] { chosen = value }
                entry = try cursor.next()
            }
            let rank = Int(chosen.removeFirst())
            guard rank < Self.kinds.count else {
                account.honest += 1
                continue
            }
            account.count(Self.kinds[rank])
            guard let write else { continue }
            var reader = ByteReader(chosen)
            let (name, source) = (RecordName(decoding: first), try Write(decoding: &reader))
            let time = UTCTime(microseconds: min(source.microseconds, UTCTime.microsecondsMax))
            try write(
                CSV.line([
                    Self.kinds[rank].rawValue, name.keyspace.name,
                    String(validating: name.key, as: UTF8.self) ?? "0x" + Hex.encode(name.key),
                    source.author, source.microseconds == 0 ? "" : "\(time)",
                    String(decoding: chosen.suffix(reader.remaining), as: UTF8.self),
                ]))
        }
    }
}
