import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository

/// The keys that a revert or a replay leaves to a person, with the reasons, in a scratch file.
struct ListedKeys {
    typealias Entry = (keyspace: KeyspaceID, key: Bytes, reason: String)

    private let sorted: ExternalSorter

    init(scratch: String) { sorted = ExternalSorter(scratch: scratch) }

    func add(_ key: Bytes, in keyspace: KeyspaceID, reason: String) throws {
        try sorted.add(
            key: ArraySlice(keyspace.name.utf8) + [0] + key, value: ArraySlice(reason.utf8))
    }

    /// By keyspace and key. A key comes once for each time that it was added.
    func forEach(_ body: (KeyspaceID, _ key: Bytes, _ reason: String) throws -> Void) throws {
        let next: () throws -> Entry? = try reader()
        while let entry = try next() { try body(entry.keyspace, entry.key, entry.reason) }
    }

    func reader() throws -> () throws -> Entry? {
        let cursor = try sorted.cursor()
        return {
            guard let (place, reason) = try cursor.next() else { return nil }
            let name: ArraySlice<UInt8> = place.prefix { $0 != 0 }
            guard let keyspace = KeyspaceID(nameOrShard: String(decoding: name, as: UTF8.self))
            else { throw BackupProblem(.malformed, "a key in the scratch file cannot be decoded") }
            return (
                keyspace, Bytes(place.dropFirst(name.count + 1)),
                String(decoding: reason, as: UTF8.self)
            )
        }
    }
}
