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

    struct Finding {
        var kind: Account.Kind
        var write: Write
        /// The timestamp of the write that it is about. An acceptance ends the findings up to its own.
        var causeMicroseconds: UInt64
        var note: String

        var rank: Int { Differences.kinds.firstIndex(of: kind) ?? 0 }

        var encoded: Bytes {
            var writer = ByteWriter()
            writer.write(UInt8(rank))
            writer.writeRaw(write.encoded)
            writer.write(causeMicroseconds)
            return writer.bytes + note.utf8
        }
    }

    private static let columns: [String] = ["kind", "keyspace", "key", "author", "time", "note"]
    private static let kinds: [Account.Kind] = Account.Kind.allCases

    private let sorted: ExternalSorter
    private let open: OpenRecords?

    /// - Parameter open: gets the findings that await a person.
    init(scratch: String, open: OpenRecords? = nil) {
        (sorted, self.open) = (ExternalSorter(scratch: scratch), open)
    }

    func add(_ kind: Account.Kind, _ name: RecordName, _ version: RecordVersion?, note: String)
        throws
    {
        try add(kind, name, by: Write(version), note: note)
    }

    /// - Parameter cause: a timestamp, if the finding is not about `write` itself.
    func add(
        _ kind: Account.Kind, _ name: RecordName, by write: Write, cause: UInt64? = nil,
        note: String
    ) throws {
        let finding = Finding(
            kind: kind, write: write, causeMicroseconds: cause ?? write.microseconds, note: note)
        try sorted.add(key: name.encoded[...], value: finding.encoded[...])
    }

    /// A record that has its honest writes. It is counted, but not listed.
    func addHonest(_ name: RecordName) throws {
        try sorted.add(key: name.encoded[...])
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
        while let first = entry?.key {
            var (all, isHonest): ([Finding], Bool) = ([], false)
            while let (key, value) = entry, key == first {
                if value.isEmpty {
                    isHonest = true
                } else {
                    all.append(try Finding(decoding: value))
                }
                entry = try cursor.next()
            }
            let findings: [Finding] = Self.applyingAcceptances(all).sorted { $0.rank < $1.rank }
            guard let chosen = findings.first else {
                if isHonest { account.honest += 1 }
                continue
            }
            account.count(chosen.kind)
            for finding in findings where finding.kind.isOpen { try open?.add(finding, for: first) }
            guard let write else { continue }
            let (name, source) = (RecordName(decoding: first), chosen.write)
            let time = UTCTime(microseconds: min(source.microseconds, UTCTime.microsecondsMax))
            try write(
                CSV.line([
                    chosen.kind.rawValue, name.keyspace.name,
                    String(validating: name.key, as: UTF8.self) ?? "0x" + Hex.encode(name.key),
                    source.author, source.microseconds == 0 ? "" : "\(time)", chosen.note,
                ]))
        }
    }

    /// An acceptance is no difference by itself, and a hold counts for as long as the cluster has it.
    private static func applyingAcceptances(_ all: [Finding]) -> [Finding] {
        let through: UInt64? = all.filter { $0.kind == .accepted }.map(\.causeMicroseconds).max()
        return all.filter { $0.kind != .accepted }.map { finding in
            guard let through, finding.kind.isOpen, finding.kind != .held,
                finding.causeMicroseconds <= through
            else { return finding }
            var accepted: Finding = finding
            accepted.kind = .accepted
            return accepted
        }
    }
}

extension Differences.Finding {
    init(decoding bytes: ArraySlice<UInt8>) throws {
        var reader = ByteReader(bytes)
        kind = Account.Kind.allCases[Int(try reader.read(UInt8.self, "kind"))]
        write = try Differences.Write(decoding: &reader)
        causeMicroseconds = try reader.read(UInt64.self, "cause")
        note = String(decoding: bytes.suffix(reader.remaining), as: UTF8.self)
    }
}
