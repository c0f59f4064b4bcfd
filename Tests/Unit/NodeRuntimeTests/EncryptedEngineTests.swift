import Foundation
import Primitives
import RocksDBEngine
import StorageEngine
import Testing

@testable import NodeRuntime

@Suite struct EncryptedEngineTests {
    private let secret = Bytes("patient/9434765919".utf8)

    private func open(_ path: String, _ keys: DataKeys?) throws -> RocksDBEngine {
        var settings = RocksDBSettings()
        settings.compression = .none
        return try RocksDBEngine.open(directory: "\(path)/state", settings: settings, keys: keys)
    }

    private func flush(_ number: UInt8, to engine: RocksDBEngine) throws {
        var batch = WriteBatch()
        batch.put(secret + [number], secret)
        try engine.commit(batch)
        try engine.flush()
    }

    private func files(in path: String) -> [String] {
        (FileManager.default.subpaths(atPath: path) ?? []).map { "\(path)/\($0)" }
    }

    private func revealing(in path: String) -> [String] {
        files(in: path).filter { (try? fileContents($0))?.firstRange(of: secret) != nil }
    }

    private func manifest(in path: String) throws -> String {
        try #require(files(in: path).first { $0.contains("MANIFEST-") })
    }

    private func change(_ file: String, _ edit: (inout Bytes) -> Void) throws {
        var bytes = try fileContents(file)
        edit(&bytes)
        try Data(bytes).write(to: URL(fileURLWithPath: file))
    }

    private func isCorrupt(_ path: String, _ keys: DataKeys) -> Bool {
        do { try open(path, keys).close() } catch {
            if case .corruption? = error as? StorageError { return true }
        }
        return false
    }

    @Test func stagedFilesAreEncryptedAndDelayARetirement() throws {
        try withTemporaryDirectory { path in
            let keys = try makeDataKeys(in: path)
            let engine = try open(path, keys)
            let replacement = try engine.makeReplacement(of: [
                KeySpan(lower: secret, upper: secret + [9]), KeySpan(lower: [0xF0], upper: [0xF9]),
            ])
            try replacement.add(secret + [1], secret)
            try replacement.add([0xF1], secret)
            #expect(files(in: path).contains { $0.contains("incoming/") })
            #expect(revealing(in: path) == [])
            #expect(try engine.staleFiles() == [])

            #expect(try keys.rotate(to: try encryption(key: 2).key))
            #expect(try engine.staleFiles().count { !$0.canBeReencrypted } == 2)
            try replacement.install()
            #expect(try engine.persistedValue(for: [0xF1]) == secret)
            try engine.close()
        }
    }

    @Test func anOpenStoreIsConvertedAndRotated() throws {
        try withTemporaryDirectory { path in
            let clear = try open(path, nil)
            try flush(1, to: clear)
            try clear.close()
            let keys = try makeDataKeys(in: path)
            let engine = try open(path, keys)
            #expect(!files(in: path).contains { $0.hasSuffix("/LOG") })
            let table = try #require(try engine.staleFiles().first)
            try engine.reencrypt(table) { _ in false }
            #expect(revealing(in: path) == [table.path])
            try engine.reencrypt(table) { _ in true }
            #expect(revealing(in: path) == [])

            #expect(try keys.rotate(to: try encryption(key: 2).key))
            let stale = try engine.staleFiles()
            #expect(stale.count == 2)
            for file in stale { try engine.reencrypt(file) { _ in true } }
            #expect(try engine.staleFiles() == [])
            try flush(2, to: engine)
            try engine.verifyChecksums()
            try engine.close()

            #expect(try keys.retireKeys(before: 2))
            let reopened = try open(path, try makeDataKeys(in: path, key: 2))
            #expect(try reopened.persistedValue(for: secret + [1]) == secret)
            #expect(try reopened.persistedValue(for: secret + [2]) == secret)
            try reopened.close()
            let error = #expect(throws: StorageError.self) { try open(path, nil) }
            #expect(error?.description.contains("is encrypted") == true)
        }
    }

    @Test(arguments: [3, 7, 600, 70_000]) func zeroesAfterTheManifestAreIgnored(count: Int) throws {
        try withTemporaryDirectory { path in
            let keys = try makeDataKeys(in: path)
            let engine = try open(path, keys)
            try flush(1, to: engine)
            try engine.close()
            try change(try manifest(in: path)) { $0 += Bytes(repeating: 0, count: count) }
            let reopened = try open(path, keys)
            #expect(try reopened.persistedValue(for: secret + [1]) == secret)
            try reopened.close()
        }
    }

    /// The zeroes begin at or inside the header of a record that is not the last.
    @Test(arguments: [0, 2, 4, 6]) func zeroesInsideTheManifestAreCorruption(shift: Int) throws {
        try withTemporaryDirectory { path in
            let keys = try makeDataKeys(in: path)
            let engine = try open(path, keys)
            try flush(1, to: engine)
            let start = try fileContents(try manifest(in: path)).count + shift
            try flush(2, to: engine)
            try flush(3, to: engine)
            try engine.close()
            try change(try manifest(in: path)) {
                $0.replaceSubrange(start..<start + 32, with: Bytes(repeating: 0, count: 32))
            }
            #expect(isCorrupt(path, keys))
            #expect(files(in: path).count { $0.hasSuffix(".sst") } == 3)
        }
    }

    /// In the magic number, the key ID, the salt and the check value.
    @Test(arguments: [".sst", "MANIFEST-"], [0, 9, 20, 30])
    func aDamagedHeaderIsCorruption(name: String, offset: Int) throws {
        try withTemporaryDirectory { path in
            let keys = try makeDataKeys(in: path)
            let engine = try open(path, keys)
            try flush(1, to: engine)
            try engine.close()
            try change(try #require(files(in: path).first { $0.contains(name) })) {
                $0[offset] ^= 4
            }
            #expect(isCorrupt(path, keys))
        }
    }
}
