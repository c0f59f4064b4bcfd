import AccessModel
import Foundation
import Primitives
import RecordModel
import Testing

@testable import AccessControl

/// The journal under a queue. Opening it again stands for a start after a crash.
@Suite final class AuditJournalTests {
    private let directory: URL = FileManager.default.temporaryDirectory.appendingPathComponent(
        UUID().uuidString)

    init() throws {
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: false)
    }

    deinit { try? FileManager.default.removeItem(at: directory) }

    private func open() -> AuditJournal {
        AuditJournal(
            directory: directory.path, member: NodeID(1), cipher: nil, crashedRun: nil,
            now: UTCTime(microseconds: 1 << 50))
    }

    private static func entry(_ number: Int, bytes: Int) -> AuditEntry {
        var entry = AuditEntry(.read, actor: "\(number)", operation: "KV/Range", keyspace: .fhir)
        entry.detail = String(repeating: "x", count: bytes)
        return entry
    }

    @Test(arguments: 1...4) func aCrashLeavesExactlyTheUnwrittenEntries(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var (queue, written, count) = (AuditQueue(journal: open().shared), 0, 0)
        // The ring wraps several times, and is never empty.
        while count < 4_000 {
            queue.append(Self.entry(count, bytes: Int.random(in: 0...8_000, using: &random)))
            count += 1
            guard queue.bytes > 3 << 20, let batch = queue.take() else { continue }
            queue.written(batch)
            written += batch.count
        }
        #expect(!queue.hasUnjournalled && written > 2_000)
        // The second start has stored nothing.
        for journal in [open(), open()] {
            let actors: [String] = try journal.remains.entries.map {
                var reader = ByteReader($0)
                return try AuditEntry(decoding: &reader).actor
            }
            #expect(actors == (written..<count).map { "\($0)" } && journal.remains.gap == nil)
        }
        open().carried.release()
        #expect(open().remains.entries.isEmpty)
    }

    @Test func responsesWaitWhileAnEntryIsOutsideAFullRing() {
        var queue = AuditQueue(journal: open().own)
        for number in 0...AuditJournal.ringBytes / 8_000 {
            queue.append(Self.entry(number, bytes: 8_000))
        }
        while let batch = queue.take() {
            #expect(queue.hasUnjournalled)
            queue.written(batch)
        }
        queue.append(Self.entry(0, bytes: 8_000))
        #expect(!queue.hasUnjournalled && open().remains.entries.count == 1)
    }
}
