import BackupRepository
import Glibc
import Primitives
import RecordModel
import RecoveryRepository
import Synchronization

/// The records that a revert or replay leaves to people (docs/reference/recovery.md, "Reconciliation").
///
/// Its file has a sorted line for each reason of a record: the keyspace, the key in hexadecimal and the reason, with tabs
/// between them.
package final class ReviewList: Sendable {
    /// Starts the reason of a record that an undo by element has left. A person's later edit can end its review.
    package static let conflictPrefix: String = "conflict: "
    /// Starts the reason of a resource that refers to one that a revert has deleted.
    package static let orphanPrefix: String = "orphan: "
    /// Precedes the timestamp up to which a person has accepted a record's writes.
    package static let acceptedPrefix: String = "accepted: "

    private let sorted: Mutex<ExternalSorter>

    package init(scratch: String) { sorted = Mutex(ExternalSorter(scratch: scratch)) }

    package var isEmpty: Bool { sorted.withLock { $0.count == 0 } }

    /// - Parameter keyspace: a shard or partition stands for its whole keyspace.
    package func add(_ key: Bytes, in keyspace: KeyspaceID, reason: String) throws {
        let line: String = "\(keyspace.whole.name)\t\(Hex.encode(key))\t\(CSV.escaped(reason))\n"
        try sorted.withLock { try $0.add(key: ArraySlice(line.utf8)) }
    }

    /// Replaces the file, which gets mode 0600.
    package func write(to path: String) throws {
        let cursor: ExternalSorter.Cursor = try sorted.withLock { try $0.cursor() }
        try Workspace.replace(path) { write in
            var previous: ArraySlice<UInt8> = []
            while let (line, _) = try cursor.next() {
                if line != previous { try write(String(decoding: line, as: UTF8.self)) }
                previous = line
            }
        }
    }

    package static func read(
        _ path: String,
        _ body: (_ keyspace: KeyspaceID, _ key: Bytes, _ reason: String) throws -> Void
    ) throws {
        try forEachLine(of: path) { line, number in
            let fields: [String] = line.dropLast()
                .split(separator: 0x09, omittingEmptySubsequences: false)
                .map { String(decoding: $0, as: UTF8.self) }
            guard line.last == 0x0A, fields.count == 3, let keyspace = KeyspaceID(name: fields[0]),
                let key = Hex.decode(fields[1])
            else {
                throw BackupProblem(
                    .malformed, object: path,
                    "line \(number) is not a keyspace, a key in hexadecimal and a reason")
            }
            try body(keyspace, key, fields[2])
        }
    }

    /// - Parameter body: borrows each line with its line feed. The first has number 1.
    package static func forEachLine(
        of path: String, _ body: (_ line: UnsafeRawBufferPointer, _ number: Int) throws -> Void
    ) throws {
        guard let file = fopen(path, "re") else { throw Workspace.failure("open", path) }
        var buffer: UnsafeMutablePointer<CChar>?
        var capacity: Int = 0
        defer {
            free(buffer)
            fclose(file)
        }
        var number: Int = 0
        while case let count = getline(&buffer, &capacity, file), count > 0 {
            number += 1
            try body(UnsafeRawBufferPointer(start: buffer, count: count), number)
        }
        guard ferror(file) == 0 else { throw Workspace.failure("read", path) }
    }
}
