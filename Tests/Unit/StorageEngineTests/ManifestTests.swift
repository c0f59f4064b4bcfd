import Foundation
import Primitives
import RocksDBEngine
import StorageEngine
import Testing

@Suite struct ManifestTests {
    private let folder: TemporaryDirectory
    private var directory: String { folder.path + "/state" }

    init() throws { folder = try TemporaryDirectory() }

    private func open() throws -> RocksDBEngine {
        try RocksDBEngine.open(directory: directory, settings: RocksDBSettings())
    }

    @Test func aReplacedManifestNamesNoDeletedKey() throws {
        let secret = Bytes("the last key of its table".utf8)
        func holders() throws -> [String] {
            try FileManager.default.contentsOfDirectory(atPath: directory).filter {
                FileManager.default.contents(atPath: "\(directory)/\($0)")?.contains(secret) == true
            }
        }
        var engine: RocksDBEngine = try open()
        try engine.put([1], [1])
        try engine.put(secret, [])
        try engine.flush()
        var batch = WriteBatch()
        batch.delete(secret)
        try engine.commit(batch)
        try engine.compactRange(KeySpan(lower: [1], upper: [0xFF]))
        #expect(try holders().contains { $0.hasPrefix("MANIFEST-") })
        try engine.compactRange(try engine.overfillManifest())
        // Closing waits for the deletion of the old files.
        try engine.close()
        #expect(try holders().isEmpty)
        engine = try open()
        #expect(try engine.makeReadView().entries().count == 1)
    }

    /// Writes three tables that begin with a range tombstone, and then gives their first keys the type that RocksDB
    /// 9.10 can write there. Returns the number of keys that it changed.
    private func makeNewerStore(seed: UInt64, fixesChecksums: Bool) throws -> Int {
        var random = SeededGenerator(seed: seed)
        let (maxValid, rangeDeletion): (UInt8, UInt8) = (0x1A, 0x0F)
        let engine: RocksDBEngine = try open()
        for table in UInt8(1)...3 {
            // Many of these span blocks of the MANIFEST.
            let count: Int = Int.random(in: 0..<50_000, using: &random)
            let first: Bytes =
                [table] + Bytes(repeating: maxValid, count: count) + Bytes("end".utf8)
            var batch = WriteBatch()
            batch.deleteRange(from: first, to: [table, 0xFF])
            try engine.commit(batch)
            try engine.put(first + [maxValid], [table])
            try engine.flush()
        }
        try engine.close()

        let names: [String] = try FileManager.default.contentsOfDirectory(atPath: directory)
        let name: String = try #require(names.first { $0.hasPrefix("MANIFEST-") })
        let file = URL(fileURLWithPath: "\(directory)/\(name)")
        var bytes = Bytes(try Data(contentsOf: file))
        var (header, changes, recent): (Int, Int, UInt32) = (0, 0, 0)
        while header < bytes.count {
            let end: Int = header + 7 + Int(bytes[header + 4]) + Int(bytes[header + 5]) << 8
            for index in header + 7..<end {
                recent = recent << 8 | UInt32(bytes[index])
                guard recent == 0x656E_6400 | UInt32(rangeDeletion) else { continue }
                bytes[index] = maxValid
                changes += 1
            }
            let sum: UInt32 = CRC32C.checksum(bytes[header + 6..<end])
            let masked: UInt32 = (sum >> 15 | sum << 17) &+ 0xA282_EAD8
            for place in 0..<4 where fixesChecksums {
                bytes[header + place] = UInt8(truncatingIfNeeded: masked >> (8 * place))
            }
            let left: Int = 32_768 - end % 32_768
            header = left < 7 ? end + left : end
        }
        try Data(bytes).write(to: file)
        return changes
    }

    @Test(arguments: UInt64(0)..<12) func aManifestOfANewerVersionOpens(seed: UInt64) throws {
        #expect(try makeNewerStore(seed: seed, fixesChecksums: true) == 3)
        let engine: RocksDBEngine = try open()
        #expect(try engine.makeReadView().entries().count == 3)
        try engine.close()
    }

    @Test(arguments: UInt64(0)..<4) func aDamagedKeyTypeIsStillFound(seed: UInt64) throws {
        #expect(try makeNewerStore(seed: seed, fixesChecksums: false) == 3)
        let error: StorageError = try #require(throws: StorageError.self) { try open().close() }
        guard case .corruption(let message) = error else { throw error }
        #expect(message.contains("checksum"))
    }
}
