import Primitives
import RecordModel
import RecoveryRepository

/// Finds the authors who are not excluded, but have deleted many records that existed at the clean moment.
final class MassDeletions {
    /// By one author in one keyspace.
    static let recordsMin: Int = 20
    private static let alertsMax: Int = 10

    /// By keyspace and author.
    private let sorted: ExternalSorter

    init(scratch: String) { sorted = ExternalSorter(scratch: scratch) }

    func add(_ deletion: RecordVersion, of name: RecordName) throws {
        let write = Differences.Write(deletion)
        let value: Bytes = write.encoded + name.key
        try sorted.add(
            key: RecordName(name.keyspace, Bytes(write.author.utf8)).encoded[...], value: value[...]
        )
    }

    /// - Returns: a sentence for each of the first such authors.
    func report(to differences: Differences) throws -> [String] {
        let cursor: ExternalSorter.Cursor = try sorted.cursor()
        var entry: ExternalSorter.Entry? = try cursor.next()
        var alerts: [String] = []
        while let first = entry?.key {
            let group = RecordName(decoding: first)
            var (unreported, count): ([ArraySlice<UInt8>], Int) = ([], 0)
            while let (key, value) = entry, key == first {
                entry = try cursor.next()
                unreported.append(value)
                count += 1
                guard count >= Self.recordsMin else { continue }
                for value in unreported {
                    var reader = ByteReader(value)
                    let write = try Differences.Write(decoding: &reader)
                    try differences.add(
                        .doubtful,
                        RecordName(group.keyspace, Bytes(value.suffix(reader.remaining))),
                        by: write, note: "it is part of a mass deletion that is not excluded")
                }
                unreported = []
            }
            guard count >= Self.recordsMin, alerts.count < Self.alertsMax else { continue }
            let author: String =
                group.key.isEmpty
                ? "a client without a name" : String(decoding: group.key, as: UTF8.self)
            alerts.append(
                "\(author) is not excluded, and has deleted \(count) records of keyspace \(group.keyspace); if that was an attack, exclude it in another plan"
            )
        }
        return alerts
    }
}
