import AccessModel
import Cryptography
import Primitives
import RecordModel
import Testing
import Transfers

@testable import AccessControl
@testable import AuditTrail

/// The index, and members' chains.
@Suite struct AuditChainTests {
    private let key: SigningKey
    private let chain = AuditChain(group: 1, incarnation: 9, member: 2)

    init() throws { key = try SigningKey.generate() }

    private func blocks(_ batches: [[AuditEntry]]) throws -> [AuditBlock] {
        try batches.reduce(into: []) { blocks, entries in
            var writer = ByteWriter()
            for entry in entries { entry.encode(into: &writer) }
            blocks.append(
                try AuditBlock(
                    entries: writer.bytes, count: entries.count, after: blocks.last?.checkpoint,
                    cluster: 1, member: 2, key: key))
        }
    }

    private static func time(_ random: inout SeededGenerator) -> UTCTime {
        UTCTime(microseconds: UInt64.random(in: 0...40, using: &random) * 15_000_000)
    }

    private static func entry(_ random: inout SeededGenerator) -> AuditEntry {
        func name() -> String { "n\(Int.random(in: 0..<20, using: &random))" }
        var entry = AuditEntry(.read, actor: name(), operation: "", keyspace: .fhir)
        switch Int.random(in: 0..<40, using: &random) {
        case 0: entry.keys = [.prefix(bytes("Patient/n1"))]
        case 1..<10: entry.keys = [.key(bytes("Patient/\(name())"))]
        default: entry.patients = [name(), name()]
        }
        if Int.random(in: 0..<4, using: &random) == 0 { entry.keyspace = .default }
        entry.time = time(&random)
        return entry
    }

    @Test(arguments: 1...5) func bothIndexesNameEveryBlockThatAScanFinds(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let batches = (0..<60).map { _ in (0..<2).map { _ in Self.entry(&random) } }
        var written = AuditIndexObject()
        for block in try blocks(batches) { try written.add(block) }
        let sealed = try AuditIndexObject.decode(
            try written.encoded(as: "x", signedBy: key), named: "x"
        ).index
        let terms = try batches.map { try AuditIndex(of: $0).terms }
        var (matching, named, compared) = (0, 0, 0)
        for round in 0..<150 {
            var filter = AuditFilter()
            if round % 3 == 0 { filter.patient = AuditSubject(everywhere: ["n\(round % 20)"]) }
            if round % 3 == 1 { filter.actor = "n\(round % 20)" }
            if round % 12 == 0 { filter.patient?.ids[.fhir] = ["n7"] }
            if Bool.random(using: &random) { filter.since = Self.time(&random) }
            if Bool.random(using: &random) { filter.until = Self.time(&random) }
            guard let selection = try AuditSelection(filter) else { continue }
            let (matches, verdicts) = (
                AuditIndex.clause(for: selection).alternatives, sealed.verdicts(for: selection)
            )
            for (number, entries) in batches.enumerated() {
                let isNamed = matches.contains { terms[number].contains(where: $0.matches) }
                (named, compared) = (named + (verdicts[number].isSelected ? 1 : 0), compared + 1)
                guard entries.contains(where: filter.matches) else { continue }
                matching += 1
                #expect(isNamed && verdicts[number].isSelected, "\(filter), block \(number)")
            }
        }
        #expect(matching > 500 && named < compared / 2)
    }

    @Test func aSealedIndexIsBoundToItsBytesAndItsName() throws {
        var (random, index) = (SeededGenerator(seed: 1), AuditIndexObject())
        for block in try blocks([[Self.entry(&random)], [Self.entry(&random)]]) {
            try index.add(block)
        }
        let encoded = try index.encoded(as: "x", signedBy: key)
        #expect(try AuditIndexObject.decode(encoded, named: "x").signer == key.signer)
        #expect((try? AuditIndexObject.decode(encoded, named: "y")) == nil)
        for offset in encoded.indices {
            var damaged = encoded
            damaged[offset] ^= UInt8.random(in: 1...255, using: &random)
            #expect((try? AuditIndexObject.decode(damaged, named: "x")) == nil, "byte \(offset)")
            #expect((try? AuditIndexObject.decode(Bytes(encoded[..<offset]), named: "x")) == nil)
        }
    }

    @Test func anchorsShowWhatAChainHasLost() throws {
        var random = SeededGenerator(seed: 1)
        let all = try blocks((0..<4).map { _ in [Self.entry(&random)] })
        let other = try blocks((0..<4).map { _ in [Self.entry(&random)] })
        func problems(
            _ found: ArraySlice<AuditBlock>, trimmed: Int = 0, floor: UInt64 = 0,
            copiedFrom: UInt64 = 0
        ) throws -> [AuditVerifier.Problem.Kind] {
            let anchor = AuditAnchor(
                chain, sequence: 3, hash: try all[2].checkpoint.hash(), floor: floor,
                copiedFrom: copiedFrom, repository: 0)
            var verifier = try AuditVerifier(
                signers: [key.signer], mayStartAnywhere: copiedFrom > 0
            )
            .forMemberChain(
                AuditAnchor.all(in: AuditAnchor.entry(of: [anchor])), floor: UInt64(trimmed))
            if trimmed > 0 { try verifier.skip(through: all[trimmed - 1].checkpoint) }
            for block in found { _ = try verifier.add(block.encoded) }
            verifier.finish()
            return verifier.problems.map(\.kind)
        }
        #expect(try problems(all[...]) == [])
        #expect(try problems([]) == [.removed])
        #expect(try problems(all[..<2]) == [.truncated])
        #expect(try problems(other[...]) == [.altered])
        #expect(try problems(all[2...], trimmed: 2, floor: 2) == [])
        #expect(try problems([], trimmed: 4, floor: 4) == [])
        #expect(try problems(all[2...], trimmed: 2, floor: 1) == [.removed])
        #expect(try problems(all[1...], copiedFrom: 2) == [])
        #expect(try problems(all[2...], copiedFrom: 2) == [.removed])
    }

    @Test func chainsShareTheirGroupsSizeAndAreAnchoredInTime() {
        #expect(AuditRetention.shares(of: 100, among: [10, 80, 70]) == [45, 45, 45])
        #expect(AuditRetention.shares(of: 100, among: [10, 20]) == [90, 90])
        #expect(AuditRetention.shares(of: 100, among: []) == [])
        func state(_ heads: [Int], second: Int64 = 0, bytes: UInt64 = 0)
            -> AuditRetention.Anchored<Int>
        {
            .init(
                heads, copies: heads.map { _ in [1] },
                time: UTCTime(microseconds: 0).adding(seconds: second),
                systemBytes: bytes)
        }
        let due = [
            state([1], second: 999), state([2], second: 59), state([2], second: 60), state([1, 1]),
            state([1], bytes: 51),
        ].map { $0.isDue(after: state([1]), kept: 100) }
        #expect(due == [false, false, true, true, true])
    }

    @Test func aSmallChainIsIndexedEarlyAndALargeOneRarely() {
        var (indexed, points) = (UInt64(0), [UInt64]())
        for blocks: UInt64 in 1...20_000
        where AuditIndexObject.isDue(
            indexed: (indexed, indexed * 100), copied: (blocks, blocks * 100))
        {
            indexed = blocks
            points.append(blocks)
        }
        #expect(points.prefix(2) == [32, 64] && points.count < 50)
        #expect(points[points.count - 1] - points[points.count - 2] == 1_024)
        #expect(AuditIndexObject.isDue(indexed: (0, 0), copied: (1, 256 << 10)))
    }

    @Test func aWaiterGetsItsResultOnlyAfterTheWriteOrItsLimit() async throws {
        var random = SeededGenerator(seed: 1)
        let lane = AuditLane()
        func wait(_ limit: Duration) async -> Bool {
            await withCheckedContinuation { continuation in
                lane.whenWritten(accessesOnly: true, within: limit) {
                    continuation.resume(returning: $0)
                }
            }
        }
        lane.append(
            AuditEntry(.request, actor: "", operation: "", keyspace: .system), isDenial: false)
        #expect(await wait(.zero))
        lane.append(Self.entry(&random), isDenial: false)
        #expect(await !wait(.milliseconds(1)))
        let writer = Task { await lane.run { _ in true } }
        defer { writer.cancel() }
        #expect(await wait(.seconds(120)))
        #expect(lane.queuedBytes == 0)
    }

    @Test func groupsAndDurabilityAreStored() throws {
        var policy = Policy()
        try policy.apply(.setAuditGroups(3))
        try policy.apply(.setAuditDurable(true))
        #expect(try Policy(decoding: policy.withoutCredentials.encoded) == policy)
        #expect(try Policy(decoding: policy.withoutSecrets.encoded) == policy)
        #expect(throws: PolicyRefusal.self) { try policy.apply(.setAuditGroups(33)) }
    }
}
