import Glibc
import Primitives
import RecordModel
import Testing

@testable import SnapshotArchive

/// Recovery points that were copied, mounted, interrupted or typed in.
@Suite struct ToleranceTests {
    private static let keyspace = TestKeyspace(
        name: "default", versions: [put("a", at: 2), put("b", at: 3)])

    private func point() throws -> TestDirectory {
        let directory = TestDirectory()
        try createPoint(at: directory.point, [Self.keyspace])
        return directory
    }

    private func writer(_ directory: TestDirectory) throws -> ArchiveWriter {
        try ArchiveWriter(creating: directory.point, created: testCreated, productVersion: "0.1.0")
    }

    private func stream(
        _ keyspace: TestKeyspace, skipped: SkippedRevisions = .none, to writer: ArchiveWriter
    ) throws {
        try writer.beginKeyspace(
            keyspace.name, revision: keyspace.revision, compactRevision: .none,
            skippedRevisions: skipped, timestamp: .zero, clusterID: testCluster)
        for row in keyspace.rows { try writer.append(rows: row, count: 1) }
        try writer.endKeyspace(rowCount: UInt64(keyspace.rows.count), digest: keyspace.digest)
    }

    @Test(arguments: [
        ".DS_Store", "._manifest.json", "Thumbs.db", "Desktop.ini", "lost+found", "README.txt",
        "manifest.json~", "manifest.json:Zone.Identifier", ".partial-manifest.json",
    ])
    func aStrayFileIsAWarning(name: String) throws {
        let directory = try point()
        directory.write(name, [1])
        directory.write("packs/\(name)", [1])
        let report = ArchiveVerifier.verify(directory: directory.point)
        #expect(report.isValid, "\(report.problems)")
        #expect(report.warnings.count { $0.contains(name) } == 2)
    }

    @Test func aRestoreIgnoresUnknownFilesButNotMissingPacks() throws {
        let directory = try point()
        let pack = try #require(directory.packs.first)
        directory.write("notes.txt", [1])
        directory.write("packs/copy.pack", directory.read(pack))
        #expect(ArchiveVerifier.verify(directory: directory.point).problems.count == 2)
        let report = ArchiveVerifier.verify(directory: directory.point, for: .restore)
        #expect(report.isValid && report.warnings.count == 2)
        directory.remove(pack)
        #expect(!ArchiveVerifier.verify(directory: directory.point, for: .restore).isValid)
    }

    @Test func aTextModeCopyKeepsItsDigest() throws {
        let directory = try point()
        let digest = ArchiveVerifier.verify(directory: directory.point).manifestDigest
        for file in ["manifest.json", "manifest.sha256"] {
            let converted = directory.read(file).flatMap { $0 == 10 ? [13, 10] : [$0] }
            directory.write(file, [0xEF, 0xBB, 0xBF] + converted)
        }
        let report = ArchiveVerifier.verify(directory: directory.point, expectedManifest: digest)
        #expect(report.isValid && report.warnings.count == 2)
        #expect(try ArchiveReader(opening: directory.point).manifestDigest == digest)
    }

    @Test func theDigestFileIsNotNeededForARestoreWithTheDigest() throws {
        let directory = try point()
        let digest = ArchiveVerifier.verify(directory: directory.point).manifestDigest
        directory.remove("manifest.sha256")
        #expect(!ArchiveVerifier.verify(directory: directory.point, for: .restore).isValid)
        let report = ArchiveVerifier.verify(
            directory: directory.point, expectedManifest: digest, for: .restore)
        #expect(report.isValid && report.warnings.count == 1)
    }

    @Test func aCopyMayDropAnEmptyPacksDirectory() throws {
        let directory = TestDirectory()
        try createPoint(at: directory.point, [TestKeyspace(name: "default", versions: [])])
        #expect(rmdir(directory.point + "/packs") == 0)
        let report = ArchiveVerifier.verify(directory: directory.point)
        #expect(report.isValid && report.keyspaces.count == 1 && report.warnings.count == 1)
        #expect(try ArchiveReader(opening: directory.point).manifest.keyspaces.count == 1)
    }

    @Test func typedDigests() throws {
        let digest = try SHA256Digest(of: [1, 2, 3] as Bytes)
        let hex = "\(digest)"
        for text in [
            hex.uppercased(), " \(hex)\r\n", "sha256:\(hex)", "SHA-256: \(hex)", "0x\(hex)",
            "manifest sha256 \(hex)", "\(hex)  manifest.json", "\(hex) *point/manifest.json",
            "\"\(hex)\"", hex.map { "\($0) " }.joined(),
        ] {
            #expect(SHA256Digest(typed: text) == digest, "\(text)")
        }
        for text in ["", String(hex.dropLast()), hex + "0", "g" + String(hex.dropFirst())] {
            #expect(SHA256Digest(typed: text) == nil, "\(text)")
        }
    }

    @Test func anInterruptedCreationIsReplacedAndStraysStay() throws {
        let directory = TestDirectory()
        try stream(
            TestKeyspace(name: "default", versions: [put("old", at: 2)]), to: writer(directory))
        let old = try #require(directory.packs.first)
        directory.write("packs/.partial-" + old.dropFirst("packs/".count), [1])
        directory.write(".DS_Store", [7])
        try createPoint(at: directory.point, [Self.keyspace])
        let report = ArchiveVerifier.verify(directory: directory.point)
        #expect(report.isValid && report.warnings.count == 1)
        #expect(report.keyspaces.first?.digest == Self.keyspace.digest)
        #expect(directory.read(".DS_Store") == [7])
    }

    @Test(arguments: ["notes.txt", "packs/notes.txt"])
    func nothingIsDeletedNextToAnUnrelatedFile(name: String) throws {
        let directory = TestDirectory()
        try stream(Self.keyspace, to: writer(directory))
        directory.write(name, [1])
        let before = TestDirectory.names(directory.point + "/packs")
        #expect(throws: ArchiveError.directoryNotEmpty(path: directory.point)) {
            try writer(directory)
        }
        #expect(TestDirectory.names(directory.point + "/packs") == before)
        #expect(directory.read(name) == [1])
    }

    @Test func aRunningCreationIsNotTakenOver() throws {
        let directory = TestDirectory()
        let running = try writer(directory)
        try stream(Self.keyspace, to: running)
        #expect(throws: ArchiveError.directoryInUse(path: directory.point)) {
            try writer(directory)
        }
        _ = try running.finish()
        #expect(ArchiveVerifier.verify(directory: directory.point).isValid)
    }

    @Test func aRestartedStreamLeavesOnlyTheSecondAttempt() throws {
        let directory = TestDirectory()
        let running = try writer(directory)
        try stream(TestKeyspace(name: "default", versions: [put("old", at: 2)]), to: running)
        try running.restart()
        let skipped = try #require(
            SkippedRevisions([.init(point: Revision(3), resumed: Revision(900))]))
        try stream(Self.keyspace, skipped: skipped, to: running)
        _ = try running.finish()
        let report = ArchiveVerifier.verify(directory: directory.point)
        #expect(report.isValid)
        #expect(report.manifest?.keyspaces.map(\.skippedRevisions) == [skipped])
    }
}
