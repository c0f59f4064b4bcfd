import BackupRepository
import Cryptography
import Foundation
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Testing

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

extension Archive {
    /// - Returns: the documents that it lacks.
    @discardableResult
    fileprivate func point(with bucket: DocumentBucket) async throws -> [DocumentUse] {
        var draft: ChainManifest = try await cutPoint()
        let policy = SealingPolicy(recipients: [identity.recipient], keepSeconds: 1, lockMode: nil)
        var packer = DocumentPacker(
            .point, store: self.bucket, policy: policy, now: shard.now, packBytes: 300)
        var export = try shard.store.makeReader().exportRows()
        while !export.isAtEnd {
            try packer.note(try export.nextRows(maxBytes: 500))
            if export.count % 3 == 0 { try await packer.copy(from: bucket, as: .packed) }
        }
        try await packer.copy(from: bucket, as: .packed)
        draft.keyspaces[0].documents = try await packer.finish()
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
    @Test(arguments: 0..<4 as Range<UInt64>)
    func everyVersionsDocumentsAreFoundAndComeBack(seed: UInt64) async throws {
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

        #expect(try await archive.point(with: documents.bucket) == [])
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

    @Test func theDefaultTotalOfDocumentsFitsIntoAManifest() async throws {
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

@Suite struct OrphanCollectorTests {
    private final class Cluster {
        let documents = Documents()
        var used: [DocumentObject] = []
        private var collector = OrphanCollector(grace: .seconds(10))
        private let start = ContinuousClock.now

        /// The survey begins at that time, and the listing 5 seconds later.
        @discardableResult
        func check(
            at seconds: Int, isComplete: Bool = true,
            beforeDeleting: @escaping @Sendable () async throws -> Void = {}
        ) async throws -> OrphanCollector.Outcome {
            let store = InterruptedBucket(memory: documents.memory, beforeDeleting: beforeDeleting)
            var survey = OrphanCollector.Survey(began: start + .seconds(seconds))
            for object in used { survey.ids.insert(object.id) }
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
