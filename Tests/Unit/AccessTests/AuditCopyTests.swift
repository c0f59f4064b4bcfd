import AccessModel
import AuditTrail
import BackupRepository
import Cryptography
import Foundation
import ObjectStorage
import Primitives
import RecordModel
import Testing

/// Reads a repository's copy of the log, whose key was replaced before any object was stored.
@Suite final class AuditCopyTests {
    private let chain = AuditChain(group: 1, incarnation: 9, member: 2)
    private let folder: String = NSTemporaryDirectory() + "audit-copy-\(UUID())"
    private let identity: AgeIdentity
    private let old: SigningKey
    private let new: SigningKey
    private var heads: [AuditChain: AuditCheckpoint] = [:]
    private var store: DirectoryStore { DirectoryStore(path: folder) }

    init() async throws {
        identity = try AgeIdentity(secret: Bytes(repeating: 1, count: 32))
        old = try SigningKey.generate()
        new = try old.successor(at: UTCTime(microseconds: 1))
        try await store.prepare()
    }

    deinit { try? FileManager.default.removeItem(atPath: folder) }

    private func read(by actor: String) -> AuditEntry {
        var entry = AuditEntry(.read, actor: actor, operation: "FHIR/read", keyspace: .fhir)
        entry.patients = ["ada"]
        return entry
    }

    /// Each block gets an object.
    private func append(_ entries: [AuditEntry], to chain: AuditChain, with key: SigningKey)
        async throws
    {
        var writer = ByteWriter()
        for entry in entries { entry.encode(into: &writer) }
        let block = try AuditBlock(
            entries: writer.bytes, count: entries.count, after: heads[chain], cluster: 1,
            member: chain.member, key: key)
        let head: AuditCheckpoint = block.checkpoint
        heads[chain] = head
        let name: String = AuditObject.key(
            of: .blocks, in: chain, head.sequence...head.sequence, like: head,
            succession: key.succession)
        let file: Bytes = try AuditObject.seal(
            [block.encoded], succession: key.succession, to: [identity.recipient])
        _ = try await store.create(name, file, lock: nil)
    }

    private func findings(isIndexed: Bool, signer: Signer) async throws -> (
        problems: [AuditVerifier.Problem.Kind], actors: [String]
    ) {
        var (filter, actors) = (AuditFilter(), [String]())
        filter.patient = AuditSubject(everywhere: ["ada"])
        var reading = AuditReading(
            AuditVerifier(signers: [signer], mayStartAnywhere: true),
            selecting: isIndexed ? try AuditSelection(filter) : nil
        ) { _, entries in
            actors += entries.filter(filter.matches).map(\.actor)
            return true
        }
        let objects = try await AuditObject.list(in: store).values.flatMap(\.self)
        var copy = AuditCopy(objects, in: store, identities: [identity])
        try await reading.read(copy: &copy)
        return (reading.problems.map(\.kind), actors)
    }

    @Test(arguments: ["nothing", "extends", "invents", "extends system"], [true, false])
    func aReplacedKeyAddsNothing(thief: String, isIndexed: Bool) async throws {
        try await append([], to: .system, with: old)
        try await append([], to: .system, with: new)
        // The cluster has copied these late, and then ended the key.
        for actor in ["a", "b"] { try await append([read(by: actor)], to: chain, with: old) }
        try await append([], to: chain, with: new)
        let targets: [String: AuditChain] = [
            "extends": chain, "invents": AuditChain(group: 1, incarnation: 9, member: 3),
            "extends system": .system,
        ]
        if let target = targets[thief] {
            try await append([read(by: "framed")], to: target, with: old)
        }
        for signer in [old.signer, new.signer] {
            let found = try await findings(isIndexed: isIndexed, signer: signer)
            #expect(found.problems == (thief == "nothing" ? [] : [.untrusted]))
            if isIndexed || thief != "invents" { #expect(found.actors == ["a", "b"]) }
        }
    }

    @Test func anAnchorVouchesForAChainThatEndsWithAReplacedKey() async throws {
        try await append([read(by: "a")], to: chain, with: old)
        let anchor = AuditAnchor(
            chain, sequence: 1, hash: try #require(heads[chain]).hash(), floor: 0, copiedFrom: 0,
            repository: 0)
        try await append([AuditAnchor.entry(of: [anchor])], to: .system, with: new)
        #expect(try await findings(isIndexed: false, signer: new.signer).problems == [])
    }

    @Test func malformedAnchorsAreReported() async throws {
        var entries: [AuditEntry] = [
            AuditAnchor.entry(of: []), AuditAnchor.entry(movingTo: 1),
            AuditAnchor.entry(deletingGroup: 1, incarnation: 1),
        ]
        for index in entries.indices {
            (entries[index].keys, entries[index].detail) = ([.key(bytes("1_9_2:3"))], "x")
        }
        try await append(entries, to: .system, with: new)
        let found = try await findings(isIndexed: false, signer: new.signer)
        #expect(found.problems == [.altered, .altered, .altered])
    }
}
