import Cryptography
import Foundation
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

@testable import BackupRepository
@testable import RecoveryRepository
@testable import RecoveryRestore

/// A bucket of documents whose content is known.
private final class Documents {
    let memory = MemoryBucket()
    private(set) var contents: [DocumentObject: Bytes] = [:]

    var bucket: DocumentBucket { DocumentBucket(store: memory, folder: "f") }

    func add(bytes: Int) async throws -> DocumentObject {
        let id: Bytes = try Crypto.randomBytes(DocumentObject.idBytes)
        let content: Bytes = id + Bytes(repeating: id[0], count: bytes - id.count)
        let digest: Bytes = try Crypto.sha256(content)
        let object = try #require(DocumentObject(id: id, bytes: bytes, sha256: digest))
        for part in 0..<object.partCount {
            let rest = content.dropFirst(part * DocumentObject.partBytes)
            try await bucket.write(Bytes(rest.prefix(DocumentObject.partBytes)), to: id, part: part)
        }
        contents[object] = content
        return object
    }

    func has(_ object: DocumentObject) -> Bool { memory.keys.contains { $0.contains(object.name) } }
}

/// Runs a closure between the decision to delete a part and its deletion.
private struct InterruptedBucket: ObjectStore {
    let memory: MemoryBucket
    let beforeDeleting: @Sendable () async throws -> Void
    let description = "interrupted"
    let hasVersions = true

    func delete(_ version: ObjectVersion) async throws {
        if !version.key.contains("/marks/") { try await beforeDeleting() }
        try memory.delete(version)
    }
    func create(_ key: String, _ bytes: Bytes, lock: ObjectLock?) -> Bool {
        memory.create(key, bytes, lock: lock)
    }
    func list(prefix: String, after: String?, _ body: ([ObjectVersion]) async throws -> Void)
        async throws
    {
        try await memory.list(prefix: prefix, after: after, body)
    }
    func read(_ key: String, version: String?, limit: Int) -> ObjectContent {
        memory.read(key, version: version, limit: limit)
    }
    func size(of key: String) -> Int? { memory.size(of: key) }
    func supportsLocks() -> Bool { false }
    func lock(of version: ObjectVersion) -> ObjectLock? { nil }
    func hasLegalHold(_ version: ObjectVersion) -> Bool? { false }
}

private func put(_ key: String, needing objects: [DocumentObject]) -> RecordModel.Operation {
    let terms: [IndexTerm] = objects.map(\.term) + [IndexTerm(name: [0x41], value: [1])]
    return .put(PutRequest(key: Bytes(key.utf8), value: [1], terms: terms.sorted()))
}

private let checked = DocumentPacker.Form.shared { _ in true }
private let unchecked = DocumentPacker.Form.shared { _ in false }

extension MemoryBucket {
    fileprivate var copies: [String] { keys.filter { $0.hasPrefix(DocumentCopies.prefix) } }
}

extension Archive {
    /// - Returns: the documents that it lacks.
    @discardableResult
    fileprivate func point(
        with bucket: DocumentBucket, as form: DocumentPacker.Form = .packed,
        lockSeconds: Int64? = nil
    ) async throws -> [DocumentUse] {
        var draft: ChainManifest = try await cutPoint()
        let policy = SealingPolicy(
            recipients: [identity.recipient], keepSeconds: lockSeconds ?? 1,
            lockMode: lockSeconds.map { _ in .compliance })
        var packer = DocumentPacker(
            .point, store: self.bucket, policy: policy, now: shard.now, packBytes: 300)
        var export = try shard.store.makeReader().exportRows()
        while !export.isAtEnd {
            try packer.note(try export.nextRows(maxBytes: 500))
            if export.count % 3 == 0 { try await packer.copy(from: bucket, as: form) }
        }
        try await packer.copy(from: bucket, as: form)
        draft.keyspaces[0].documents = try await packer.finish()
        if case .shared = form { draft.formatVersion = 6 }
        try await append(draft)
        return packer.lost
    }

    /// Of the last manifest, into a new bucket.
    fileprivate func restoreDocuments() async throws -> (DocumentBucket, lacking: [DocumentUse]?) {
        let (chain, target) = (try await chain(), Documents().bucket)
        var restore = DocumentRestore(
            from: chain, identities: [identity], into: target, workspace: quiet)
        return (target, try await restore.copyAll(in: Array(chain.entries.suffix(1)), of: nil))
    }

    fileprivate func problems(opening: Bool) async throws -> [String] {
        var verifier = ChainVerifier(
            try await chain(), identities: opening ? [identity] : [], workspace: quiet)
        _ = try await verifier.verifyAll()
        return verifier.problems.map(\.description)
    }
}

@Suite struct DocumentBackupTests {
    @Test(arguments: 0..<4 as Range<UInt64>, [false, true])
    func everyVersionsDocumentsAreFoundAndComeBack(seed: UInt64, isShared: Bool) async throws {
        var random = SeededGenerator(seed: seed)
        let (archive, documents) = (try Archive(), Documents())
        var expected: Set<DocumentUse> = []
        for turn in 0..<30 {
            let key = "Binary/\(Int.random(in: 0..<12, using: &random))"
            var objects = expected.filter { $0.resource == key && turn % 3 == 0 }.map(\.object)
            for _ in 0..<Int.random(in: 0...2, using: &random) {
                objects.append(
                    try await documents.add(bytes: .random(in: 17...500, using: &random)))
            }
            if turn == 0, seed == 0 {
                objects.append(try await documents.add(bytes: DocumentObject.partBytes + 17))
            }
            try archive.shard.change([put(key, needing: objects)])
            expected.formUnion(objects.map { DocumentUse($0, key: Bytes(key.utf8)) })
            if turn % 7 == 0 {
                try archive.shard.change([
                    .deleteRange(DeleteRangeRequest(range: .key(Bytes(key.utf8))))
                ])
            }
        }
        var (found, next): ([DocumentUse], Bytes?) = ([], [])
        while let first = next {
            let page = try archive.shard.store.makeReader().documents(
                from: first, bytesMax: 400, usesMax: 3)
            #expect(try DocumentPage(decoding: page.encoded) == page)
            (found, next) = (found + page.uses, page.nextKey)
        }
        #expect(Set(found) == expected && found.count == expected.count)

        #expect(
            try await archive.point(with: documents.bucket, as: isShared ? checked : .packed) == [])
        #expect(try await archive.problems(opening: true) == [])
        let (target, lacking) = try await archive.restoreDocuments()
        #expect(lacking == [])
        for (object, content) in documents.contents {
            var restored: Bytes = []
            try await target.verify(object) { restored += $0 }
            let isEqual: Bool = restored == content
            #expect(isEqual)
        }
    }

    @Test func aLostDocumentIsReportedAndTakenFromAnEarlierPoint() async throws {
        let (archive, documents) = (try Archive(), Documents())
        let (early, late) = (try await documents.add(bytes: 50), try await documents.add(bytes: 60))
        try archive.shard.change([put("Binary/early", needing: [early])])
        try await archive.point(with: documents.bucket)
        try archive.shard.change([put("Binary/late", needing: [late])])
        documents.memory.overlay(
            documents.bucket.key(of: early.id, part: 0), Bytes(repeating: 0, count: 50))
        try await documents.bucket.delete(late.id)

        let lost: [DocumentUse] = try await archive.point(with: documents.bucket)
        #expect(lost.map(\.resource) == ["Binary/early", "Binary/late"])
        #expect(try await archive.problems(opening: false).first?.contains("lacks 2") == true)
        #expect(try await archive.problems(opening: true).first?.contains("Binary/late") == true)
        #expect(try await MissingPacks(in: try await archive.chain()).manifests == [2])
        let (target, lacking) = try await archive.restoreDocuments()
        #expect(lacking?.map(\.resource) == ["Binary/late"])
        #expect(try await target.damage(of: early, readsContent: true) == nil)
    }

    @Test func theTotalBeforeLevelSixFitsIntoAManifest() async throws {
        let (archive, documents) = (try Archive(), Documents())
        try archive.shard.change([put("Binary/a", needing: [try await documents.add(bytes: 50)])])
        try await archive.point(with: documents.bucket)
        var pack: Pack = try #require(try await archive.packs(of: 1).last)
        (pack.bytes, pack.uncompressedBytes) = (Pack.bytesTarget, Pack.bytesTarget)
        let total: Int = 4 << 40
        // A pack is closed when the next part does not fit.
        let packs: Int = total / (Pack.bytesTarget - DocumentObject.partBytes)
        let entryBytes: Int = try JSONEncoder().encode(pack).count + 1
        #expect(packs * entryBytes <= ChainManifest.fileBytesMax / 4 * 3)
    }

    @Test(arguments: [true, false])
    func aDamagedPackIsNoticed(isList: Bool) async throws {
        let (archive, documents) = (try Archive(), Documents())
        let object = try await documents.add(bytes: 50)
        try archive.shard.change([put("Binary/a", needing: [object])])
        try await archive.point(with: documents.bucket)
        let packs: [Pack] = try await archive.packs(of: 1).suffix(2)
        archive.bucket.destroy(packs[isList ? 0 : 1].key)
        #expect(try await archive.problems(opening: false).count == 1)
        #expect(try await archive.problems(opening: true).count == 1)
        let lacking: [String]? = try await archive.restoreDocuments().lacking?.map(\.resource)
        #expect(lacking == (isList ? nil : ["Binary/a"]))
    }
}

@Suite struct SharedDocumentTests {
    private let archive: Archive
    private let documents = Documents()

    init() throws { archive = try Archive() }

    private func add(_ name: String, bytes: Int = 50) async throws -> DocumentObject {
        let object = try await documents.add(bytes: bytes)
        try archive.shard.change([put("Binary/\(name)", needing: [object])])
        return object
    }

    private func key(_ object: DocumentObject, copy: Int = 0, part: Int = 0) -> String {
        "documents/\(object.name.prefix(3))/\(object.name).\(copy).\(part)"
    }

    /// Removes every version of the record.
    private func erase(_ name: String) throws {
        let range = KeyRange.key(Bytes("Binary/\(name)".utf8))
        try archive.shard.change([.deleteRange(DeleteRangeRequest(range: range))])
        try archive.shard.change([put("Patient/\(name)", [1])])
        try archive.shard.run(.compact(through: archive.shard.store.revision))
    }

    @discardableResult
    private func prune(_ trust: Trust = Trust(), isDryRun: Bool = false) async throws -> Pruner {
        try await Pruner(
            try await archive.chain(trust), identities: [], now: .now, isDryRun: isDryRun,
            workspace: quiet)
    }

    @Test func aSecondPointReadsNoDocumentAndLengthensItsLock() async throws {
        let objects = [
            try await add("a"), try await add("b", bytes: DocumentObject.partBytes + 17),
        ]
        try await archive.point(with: documents.bucket, as: unchecked, lockSeconds: 100)
        let keys: [String] = [key(objects[0]), key(objects[1]), key(objects[1], part: 1)].sorted()
        #expect(archive.bucket.copies == keys)
        let reads: Int = documents.memory.reads.load(ordering: .relaxed)
        for seconds in [1 << 33, 200] as [Int64] {
            try await archive.point(with: documents.bucket, as: unchecked, lockSeconds: seconds)
            let ends = keys.map { key in archive.bucket.locks.withLock { $0[key]?.until } }
            #expect(ends.allSatisfy { $0 == archive.shard.now.adding(seconds: 1 << 33) })
        }
        #expect(archive.bucket.copies == keys)
        #expect(documents.memory.reads.load(ordering: .relaxed) == reads)

        archive.bucket.locks.withLock { $0[keys[0]]?.until = epoch }
        let audit = try await LockAudit(try await archive.chain(), now: epoch, workspace: quiet)
        #expect(audit.findings.map(\.object).filter(keys.contains) == [keys[0]])
    }

    @Test(arguments: ["destroyed", "short", "altered", "overlaid", "marker", "multipart"])
    func aDamagedCopyIsCopiedAgain(damage: String) async throws {
        let object = try await add("a")
        try await archive.point(with: documents.bucket, as: checked)
        let isDamaged: Bool = ["destroyed", "short", "altered"].contains(damage)
        let junk = Bytes(repeating: 0, count: damage == "short" ? 49 : 50)
        if isDamaged { archive.bucket.destroy(key(object)) }
        switch damage {
        case "destroyed": break
        case "multipart": archive.bucket.underlay(key(object), junk, isMultipart: true)
        default: archive.bucket.overlay(key(object), damage == "marker" ? nil : junk)
        }
        #expect(try await archive.problems(opening: false).count == (isDamaged ? 1 : 0))
        #expect(try await archive.restoreDocuments().lacking?.count == (isDamaged ? 1 : 0))

        // Only an alteration of the same size needs a read to be found.
        for form in [damage == "altered" ? checked : unchecked, unchecked] {
            try await archive.point(with: documents.bucket, as: form)
            #expect(archive.bucket.copies.count == (["short", "altered"].contains(damage) ? 2 : 1))
            #expect(try await archive.problems(opening: false) == [])
            #expect(try await archive.restoreDocuments().lacking == [])
        }
        try await prune()
        #expect(archive.bucket.copies.count == 1)
        #expect(try await archive.problems(opening: false) == [])
    }

    @Test func anAlteredObjectOfTheBucketNeverBecomesAWholeCopy() async throws {
        let object = try await add("a", bytes: DocumentObject.partBytes + 17)
        let first: String = documents.bucket.key(of: object.id, part: 0)
        let right: Bytes = try await documents.bucket.read(object, part: 0)
        documents.memory.overlay(first, Bytes(repeating: 1, count: right.count))
        for _ in 0..<2 {
            let lost = try await archive.point(with: documents.bucket, as: unchecked)
            #expect(lost.map(\.resource) == ["Binary/a"] && archive.bucket.copies == [key(object)])
        }
        #expect(try await archive.problems(opening: true).first?.contains("Binary/a") == true)
        documents.memory.overlay(first, right)
        #expect(try await archive.point(with: documents.bucket, as: unchecked) == [])
        #expect(archive.bucket.copies.count == 3)
        #expect(try await archive.restoreDocuments().lacking == [])
    }

    @Test func pruningDeletesADocumentWithTheLastManifestThatListsIt() async throws {
        let (kept, erased) = (try await add("kept"), try await add("erased"))
        let held = try await add("held")
        archive.keepSeconds = 1
        try await archive.point(with: documents.bucket, as: checked)
        try await archive.point(with: documents.bucket, as: checked)
        #expect(try await prune().manifests == 1 && archive.bucket.copies.count == 3)

        try erase("erased")
        try erase("held")
        try await archive.point(with: documents.bucket, as: checked)
        // A point that is being written has extended the lock of one, and has just stored another.
        let later = ObjectLock(mode: .compliance, until: UTCTime.now.adding(seconds: 1_000))
        archive.bucket.locks.withLock { $0[key(held)] = later }
        let (new, orphan) = (try await documents.add(bytes: 50), try await documents.add(bytes: 50))
        archive.bucket.overlay(key(new), [1])
        archive.bucket.clock.withLock { $0 = epoch.adding(seconds: -8 * 86_400) }
        archive.bucket.overlay(key(orphan), [1])
        #expect(try await prune(isDryRun: true).documents == 2)
        #expect(archive.bucket.copies.contains(key(erased)))
        #expect(try await prune().documents == 2)
        #expect(archive.bucket.copies == [key(kept), key(held), key(new)].sorted())
        #expect(try await archive.problems(opening: true) == [])
    }

    @Test(arguments: [false, true])
    func pruningKeepsWhatAnUnreadOrUntrustedListMayName(isUntrusted: Bool) async throws {
        let (object, own) = (try await add("a"), archive.key)
        archive.keepSeconds = 1
        try await archive.point(with: documents.bucket, as: checked)
        try await archive.point()
        try await archive.segment()
        archive.keepSeconds = 1 << 32
        if isUntrusted { archive.key = try SigningKey(seed: Bytes(repeating: 1, count: 32)) }
        try await archive.point(with: documents.bucket, as: checked)
        archive.key = own
        try await archive.point()
        if !isUntrusted {
            archive.bucket.destroy(try #require(try await archive.packs(of: 4).last).key)
        }
        let pruned: Pruner = try await prune(Trust(signers: [own.signer]))
        #expect(pruned.manifests > 0 && pruned.failures.count == (isUntrusted ? 0 : 1))
        #expect(archive.bucket.copies == [key(object)])
    }

    @Test func aCopyHasEachDocumentOnceAndRepairsItsSource() async throws {
        let objects = [try await add("a"), try await add("b"), try await add("c")]
        let second = MemoryBucket()
        for expected in [3, 0] {
            archive.keepSeconds += 1_000
            try await archive.point(with: documents.bucket, as: checked)
            let copy = try await RepositoryCopy(
                from: archive.bucket, to: ChainWriter(store: second), trust: Trust(),
                lockMode: .compliance, now: epoch, workspace: quiet)
            #expect(copy.documents == expected && copy.problems == [])
            let chain = try await Chain(reading: second, trust: Trust(), workspace: quiet)
            #expect(try await LockAudit(chain, now: epoch, workspace: quiet).findings.isEmpty)
        }
        for object in objects.prefix(2) { archive.bucket.destroy(key(object)) }
        archive.bucket.overlay(key(objects[0]), Bytes(repeating: 0, count: 50))
        let repair = try await RepositoryRepair(
            of: archive.bucket, from: second, trust: Trust(), lockMode: nil, now: epoch,
            workspace: quiet)
        #expect(repair.otherObjects == 2 && repair.problems == [])
        #expect(try await archive.problems(opening: true) == [])
    }

    @Test func aRepositoryWithBothFormsRestores() async throws {
        let early = try await add("early")
        try await archive.point(with: documents.bucket)
        try await documents.bucket.delete(early.id)
        let late = try await add("late")
        #expect(try await archive.point(with: documents.bucket, as: checked).count == 1)
        let (target, lacking) = try await archive.restoreDocuments()
        #expect(lacking == [])
        for object in [early, late] { try await target.verify(object) }
    }

    @Test(arguments: 0..<20 as Range<UInt64>) func aListIsReadBackOrRefused(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        func bytes(_ count: Int) -> Bytes {
            (0..<count).map { _ in .random(in: 0...255, using: &random) }
        }
        let objects: [DocumentObject] = (1...Int(seed) + 1).compactMap {
            DocumentObject(id: bytes(16), bytes: 17 + $0 << 8, sha256: bytes(32))
        }
        let file: Bytes = try Pack.list(of: objects).file
        #expect(try ArchivedDocuments.objects(in: file) == objects)
        let short = Bytes(file.dropLast(.random(in: 1...57, using: &random)))
        #expect((try? ArchivedDocuments.objects(in: short)) == nil)
    }
}

@Suite struct OrphanCollectorTests {
    private final class Cluster {
        let documents = Documents()
        var used: [DocumentObject] = []
        var total: UInt64 = 0
        private var collector = OrphanCollector(grace: .seconds(10))
        private let start = ContinuousClock.now

        /// The survey begins at that time, and the listing 5 seconds later.
        @discardableResult
        func check(
            at seconds: Int, isComplete: Bool = true,
            beforeDeleting: @escaping @Sendable () async throws -> Void = {}
        ) async throws -> OrphanCollector.Outcome {
            let store = InterruptedBucket(memory: documents.memory, beforeDeleting: beforeDeleting)
            var survey = collector.beginSurvey(documents: total, at: start + .seconds(seconds))
            for object in used { survey.insert(object.id) }
            survey.isComplete = isComplete
            try await documents.bucket.place(.cluster("own"))
            return try await collector.collect(
                in: DocumentBucket(store: store, folder: "f"), after: survey, as: .cluster("own")
            ) { [start] in start + .seconds(seconds + 5) }
        }
    }

    @Test func onlyWhatStaysUnusedForTheWholePeriodIsDeleted() async throws {
        let cluster = Cluster()
        let documents: Documents = cluster.documents
        let (used, orphan) = (
            try await documents.add(bytes: 20), try await documents.add(bytes: 20)
        )
        let inFlight = try await documents.add(bytes: 20)
        let foreign: [String] = ["f/notes.txt", "f2/\(orphan.name).000000"]
        for key in foreign { documents.memory.overlay(key, [1]) }
        cluster.used = [used]
        #expect(try await cluster.check(at: 0).waiting == 2)
        // The period counts from the listing to the start of a survey.
        #expect(try await cluster.check(at: 14).deleted == 0)
        cluster.used.append(inFlight)
        #expect(try await cluster.check(at: 15).deleted == 1)
        #expect(documents.has(used) && documents.has(inFlight))
        #expect(try await documents.bucket.damage(of: orphan, readsContent: false) != nil)
        #expect(foreign.allSatisfy(documents.memory.keys.contains))
    }

    @Test func aLargeBucketIsCollectedInShares() async throws {
        let cluster = Cluster()
        cluster.total = 60_000_000
        for _ in 0..<100 {
            cluster.used.append(try await cluster.documents.add(bytes: 20))
            _ = try await cluster.documents.add(bytes: 20)
        }
        var deleted: [Int] = []
        for turn in 0..<8 { deleted.append(try await cluster.check(at: 100 * turn).deleted) }
        #expect(deleted.count { $0 > 0 } == 4 && deleted.reduce(0, +) == 100)
        #expect(cluster.used.allSatisfy(cluster.documents.has))
    }

    @Test(.timeLimit(.minutes(1))) func aRecoveryThatOutlastsThePeriodKeepsItsObjects() async throws
    {
        let cluster = Cluster()
        let (bucket, copied) = (
            cluster.documents.bucket, try await cluster.documents.add(bytes: 20)
        )
        let mark = try await StandingMark(in: bucket, every: .milliseconds(5), quiet)
        defer { withExtendedLifetime(mark) {} }
        for seconds in [0, 100, 200, 300] {
            while try await bucket.marks().isSubset(of: [.cluster("own")]) {
                try await Task.sleep(for: .milliseconds(5))
            }
            try await cluster.check(at: seconds)
        }
        #expect(cluster.documents.has(copied))
    }

    @Test(.timeLimit(.minutes(1))) func anObjectThatARecoveryFindsIntactStays() async throws {
        let cluster = Cluster()
        let (documents, bucket) = (cluster.documents, cluster.documents.bucket)
        let objects = [try await documents.add(bytes: 20), try await documents.add(bytes: 20)]
        try await cluster.check(at: 0)
        let recovery = Mutex<Task<[DocumentObject], any Error>?>(nil)
        try await cluster.check(at: 100) {
            let task = Task { () async throws -> [DocumentObject] in
                try await bucket.placeRecoveryMark()
                var intact: [DocumentObject] = []
                for object in objects {
                    if try await bucket.damage(of: object, readsContent: true) == nil {
                        intact.append(object)
                    }
                }
                return intact
            }
            recovery.withLock { $0 = task }
            // Time for a recovery that does not wait to look at the objects.
            repeat {
                try await Task.sleep(for: .milliseconds(100))
            } while try await bucket.marks().filter({ !$0.isDeletion }).count < 2
        }
        let task = recovery.withLock { $0 }
        let intact: [DocumentObject]? = try await task?.value
        #expect(intact?.count == 1 && intact == objects.filter(documents.has))
    }

    @Test(.timeLimit(.minutes(1))) func anInterruptedDeletionOnlyDelays() async throws {
        let cluster = Cluster()
        let (bucket, orphan) = (
            cluster.documents.bucket, try await cluster.documents.add(bytes: 20)
        )
        try await cluster.check(at: 0)
        await #expect(throws: ObjectStoreError.self) {
            try await cluster.check(at: 100) { throw ObjectStoreError("no response") }
        }
        try await bucket.placeRecoveryMark(waitingAtMost: .milliseconds(1))
        for (seconds, marks) in [(200, 3), (300, 3), (400, 2), (500, 1), (600, 1)] {
            try await cluster.check(at: seconds)
            #expect(try await bucket.marks().count == marks)
            #expect(cluster.documents.has(orphan))
        }
        #expect(try await cluster.check(at: 700).deleted == 1)
        #expect(try await bucket.marks() == [.cluster("own")])
    }

    @Test(arguments: ["incomplete", "recovery", "cluster"])
    func aDoubtStartsThePeriodAgain(doubt: String) async throws {
        let cluster = Cluster()
        let (bucket, orphan) = (
            cluster.documents.bucket, try await cluster.documents.add(bytes: 20)
        )
        try await cluster.check(at: 0)
        if doubt == "recovery" { try await bucket.placeRecoveryMark() }
        if doubt == "cluster" {
            try await bucket.place(.cluster("other"))
            #expect(try await cluster.check(at: 20).otherClusters == 1)
        }
        try await cluster.check(at: 100, isComplete: doubt != "incomplete")
        try await bucket.remove(.cluster("other"))
        try await cluster.check(at: 200)
        #expect(cluster.documents.has(orphan))
        try await cluster.check(at: 300)
        #expect(!cluster.documents.has(orphan))
    }
}
