import AccessModel
import Cryptography
import Primitives
import RecordModel
import Testing

@testable import AccessControl
@testable import AuditTrail

@Suite struct AuditTests {
    private let key: SigningKey

    init() throws { key = try SigningKey.generate() }

    private static func entry(_ number: Int) -> AuditEntry {
        var entry = AuditEntry(
            .read, actor: "user-\(number)", operation: "KV/Range", keyspace: .default)
        entry.keys = [.key(bytes("k\(number)")), .prefix(bytes("p/")), .everything]
        return entry
    }

    private func chain(_ count: Int, from first: Int = 0, key: SigningKey? = nil) throws
        -> [AuditBlock]
    {
        var blocks: [AuditBlock] = []
        for number in first..<first + count {
            var writer = ByteWriter()
            for _ in 0..<3 { Self.entry(number).encode(into: &writer) }
            blocks.append(
                try AuditBlock(
                    entries: writer.bytes, count: 3, after: blocks.last?.checkpoint, cluster: 1,
                    member: 2, key: key ?? self.key))
        }
        return blocks
    }

    private func problems(_ blocks: [Bytes], expecting head: AuditBlock? = nil) throws
        -> [AuditVerifier.Problem.Kind]
    {
        var verifier = AuditVerifier(signers: [key.signer], mayStartAnywhere: false)
        if let head { _ = verifier.expect(reference: try head.checkpoint.reference()) }
        for block in blocks { _ = try verifier.add(block) }
        verifier.finish()
        return verifier.problems.map(\.kind)
    }

    @Test func deferredUsesGiveTheSameEntry() throws {
        var entry = AuditEntry(.read, actor: "nurse", operation: "FHIR/read", keyspace: .fhir)
        var use = RecordUse(.read, version: Revision(7))
        use.patients = ["p"]
        (entry.keys, entry.patients) = ([.key(bytes("Flag/f"))], ["p"])
        (entry.uses, entry.outcome) = ([bytes("Flag/f"): use], "200")
        var writer = ByteWriter()
        entry.encode(into: &writer)
        let block = try AuditBlock(
            entries: writer.bytes, count: 1, after: nil, cluster: 1, member: 2, key: key)
        var verifier = AuditVerifier(signers: [key.signer], mayStartAnywhere: false)
        verifier.defersUses = true
        let added: [AuditEntry]? = try verifier.add(block.encoded)?.1
        var deferred: AuditEntry = try #require(added?.first)
        #expect(deferred.uses.isEmpty && !deferred.mayLackPatients)
        deferred.takeUsesFromDetail()
        #expect(deferred == entry)
    }

    @Test func anIntactLogVerifiesEvenWithARepeatedBlock() throws {
        let blocks = try chain(4)
        #expect(
            try problems((blocks[..<3] + blocks[1...]).map(\.encoded), expecting: blocks[3]) == [])
        #expect(try blocks[2].entries() == Array(repeating: Self.entry(2), count: 3))
        #expect(blocks[3].checkpoint.lastEntry == 12)
    }

    /// Keys 1 and 2 are both successors of key 0, and the cluster's is 1.
    @Test(arguments: [
        ([0, 1], 0, true), ([0, 1], 1, true), ([1], 0, true), ([0, 1, 0], 0, false),
        ([0, 0], 1, false), ([0, 2], 0, false),
    ])
    func verificationFollowsTheSuccession(signers: [Int], known: Int, isSound: Bool) throws {
        let keys = try [key] + (0..<2).map { _ in try key.successor(at: UTCTime(microseconds: 1)) }
        var (verifier, last) = (
            AuditVerifier(signers: [keys[known].signer], mayStartAnywhere: false),
            AuditCheckpoint?.none
        )
        verifier.learn(succession: keys[1].succession.encoded)
        for number in signers {
            let block = try AuditBlock(
                entries: [], count: 0, after: last, cluster: 1, member: 2, key: keys[number])
            last = block.checkpoint
            _ = try verifier.add(block.encoded)
        }
        verifier.finish()
        #expect(verifier.problems.map(\.kind) == (isSound ? [] : [.untrusted]))
    }

    @Test func everyChangedByteIsFound() throws {
        let blocks = try chain(3).map(\.encoded)
        for offset in blocks[1].indices {
            var damaged = blocks
            damaged[1][offset] ^= 1
            #expect(try problems(damaged).first == .altered, "byte \(offset)")
        }
    }

    @Test func removalsTruncationsAndRewritesAreNamed() throws {
        let blocks = try chain(4)
        let encoded = blocks.map(\.encoded)
        #expect(try problems([encoded[0], encoded[2], encoded[3]]) == [.removed])
        #expect(try problems(Array(encoded[1...])) == [.removed])
        #expect(try problems(Array(encoded[..<3]), expecting: blocks[3]) == [.truncated])
        #expect(
            try problems([
                encoded[0], Bytes(encoded[1].dropLast(blocks[1].encodedEntries.count / 3)),
            ]) == [.altered])
        // With the cluster's own key.
        let rewritten = try chain(4, from: 10).map(\.encoded)
        #expect(try problems(rewritten, expecting: blocks[3]) == [.altered])
        #expect(try problems([encoded[0], encoded[1], rewritten[2], rewritten[3]]) == [.altered])
        #expect(try problems(try chain(1, key: try .generate()).map(\.encoded)) == [.untrusted])
    }

    @Test func aRepeatedBlockMustEqualItsFirstCopy() throws {
        let (blocks, rewritten) = (try chain(3), try chain(3, from: 10))
        #expect(try problems((blocks + [rewritten[1]]).map(\.encoded)) == [.altered])
    }

    @Test func aFloorNeedsARecordedTrim() throws {
        var blocks = try chain(3)
        func problems() throws -> [AuditVerifier.Problem.Kind] {
            var verifier = AuditVerifier(signers: [key.signer], mayStartAnywhere: false)
            try verifier.skip(through: blocks[1].checkpoint)
            for block in blocks[2...] { _ = try verifier.add(block.encoded) }
            verifier.finish()
            return verifier.problems.map(\.kind)
        }
        #expect(try problems() == [.removed])
        var writer = ByteWriter()
        AuditEntry(trimmingThrough: 2).encode(into: &writer)
        blocks.append(
            try AuditBlock(
                entries: writer.bytes, count: 1, after: blocks[2].checkpoint, cluster: 1, member: 2,
                key: key))
        #expect(try problems() == [])
    }

    @Test func anEntryWithManyKeysIsSplitIntoSmallBlocks() {
        var (queue, entry) = (AuditQueue(), Self.entry(1))
        entry.keys = Array(repeating: .key(Bytes(repeating: 1, count: 1_000)), count: 40_000)
        queue.append(entry)
        let sizes = Array(AnyIterator { queue.take() }).map(\.writer.count)
        #expect(sizes.reduce(0, +) > 40_000_000 && sizes.allSatisfy { $0 < 2 << 20 })
    }

    @Test func everyPartOfASplitEntryNamesItsPatient() throws {
        var (queue, entry) = (AuditQueue(), Self.entry(1))
        (entry.keys, entry.patients) = (Array(repeating: .key([1]), count: 501), ["ada"])
        queue.append(entry)
        var reader = ByteReader(queue.take()?.writer.bytes ?? [])
        #expect(
            try (0..<2).map { _ in try AuditEntry(decoding: &reader).patients } == [
                ["ada"], ["ada"],
            ])
    }

    @Test func aSearchFindsAKeyThatWasTooLongToLog() throws {
        var (entry, writer, filter) = (Self.entry(1), ByteWriter(), AuditFilter())
        filter.key = Bytes(repeating: 65, count: 5_000)
        entry.keys = [.key(filter.key!)]
        entry.encode(into: &writer)
        var reader = ByteReader(writer.bytes)
        #expect(filter.matches(try AuditEntry(decoding: &reader)) && writer.count < 2_200)
    }

    @Test func aSearchPeriodIncludesItsStartButNotItsEnd() {
        var (entry, filter) = (Self.entry(1), AuditFilter())
        (filter.since, filter.until) = (UTCTime(microseconds: 10), UTCTime(microseconds: 20))
        let found = [9, 10, 19, 20, 21].map { UTCTime(microseconds: $0) }.map { time in
            entry.time = time
            return filter.matches(entry)
        }
        #expect(found == [false, true, true, false, false])
    }

    @Test func aFloodOfDenialsIsCountedInBoundedSpace() throws {
        var queue = AuditQueue()
        for number in 0..<50_000 {
            queue.append(
                denial: AuditEntry(
                    .denied, actor: "a\(number % 5)", operation: "KV/Put", keyspace: .default))
        }
        let taken = queue.take()
        let batch = try #require(taken)
        let entries = try AuditBlock(
            entries: batch.writer.bytes, count: batch.count, after: nil, cluster: 1, member: 1,
            key: key
        ).entries()
        #expect(entries.count <= 601 && entries.map(\.count).reduce(0, +) == 50_000)
        #expect(queue.isEmpty)
    }

    @Test func aQueueIsFullUntilItsBatchesAreWritten() {
        var (queue, entry) = (AuditQueue(), Self.entry(1))
        entry.detail = String(repeating: "x", count: 8_000)
        for _ in 0..<2_200 { queue.append(entry) }
        let batches = Array(AnyIterator { queue.take() })
        #expect(queue.isFull && batches.map(\.count).reduce(0, +) == 2_200)
        for batch in batches { queue.written(batch) }
        #expect(!queue.isFull && queue.writtenThrough == 2_200 && queue.bytes == 0)
    }
}
