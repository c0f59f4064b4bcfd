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
}
