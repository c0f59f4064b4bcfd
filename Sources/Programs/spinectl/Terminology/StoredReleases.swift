import Cryptography
import FHIRTerminology
import OperatorTools
import Primitives
import RecordModel
import SNOMED
import SnapshotArchive
import SpineClient
import WireProtocol

/// A cluster's terminology releases, as an operator stores and switches them (docs/decisions/0064-terminology.md).
struct StoredReleases {
    typealias Report = (name: String, open: [String], problems: [String])

    /// How long a switch waits for the members to open the release.
    private static let loadingMax: Duration = .seconds(600)

    /// Of keyspace `system`.
    private let system: SpineClient
    private let client: SpineClient
    private(set) var catalogue = ReleaseCatalogue()
    /// Of the catalogue's record; 0 if there is none.
    private var revision: Int64 = 0

    /// - Parameter creates: makes the keyspace if it is missing.
    static func open(
        _ connection: ConnectionOptions, creates: Bool = false,
        _ body: (inout StoredReleases) async throws -> Void
    ) async throws {
        try await connection.run(keyspace: KeyspaceID.system.name) { system in
            guard try await system.upgradeStatus().level >= 6 else {
                throw refusal(
                    "terminology releases need cluster level 6; see `spinectl upgrade status`")
            }
            var exists: Bool =
                try await system.keyspaces()?.contains { $0.name == ReleaseCatalogue.keyspace }
                == true
            if creates, !exists {
                _ = try await system.createKeyspace(
                    ReleaseCatalogue.keyspace, replicas: 3, allowsFewer: true)
                exists = true
            }
            try await connection.run(keyspace: ReleaseCatalogue.keyspace) { [exists] client in
                var stored = StoredReleases(system: system, client: client)
                if exists { try await stored.read() }
                // Until the first release is stored, because an import may have ended after creating the keyspace.
                if creates, stored.revision == 0 { try await stored.startAuditing() }
                try await body(&stored)
            }
        }
    }

    /// A write to the keyspace changes what searches find.
    private func startAuditing() async throws {
        var auditing = Spine_V1_SetAuditingRequest()
        auditing.keyspace = ReleaseCatalogue.keyspace
        (auditing.reads, auditing.writes) = (true, true)
        try await system.changeAccess(MethodPath.Access.setAuditing, auditing)
    }

    private mutating func read() async throws {
        guard
            let record = try await client.get(KeySelection.key(ReleaseCatalogue.key)).keyValues
                .first
        else {
            var options = GetOptions()
            options.countOnly = true
            let chunks: Int64 = try await client.get(.prefix(ReleaseCatalogue.chunkPrefix), options)
                .count
            guard try await client.get(.prefix(""), options).count == chunks else {
                throw refusal(
                    "keyspace \(ReleaseCatalogue.keyspace) has other records, but releases need its name; move them to another keyspace"
                )
            }
            return
        }
        do { catalogue = try ReleaseCatalogue(decoding: record.value) } catch {
            throw refusal(
                "\(error.message); revert that keyspace, or delete it and import the release again")
        }
        revision = record.modRevision
    }

    private mutating func write(
        _ new: ReleaseCatalogue, if conditions: [Transaction.Condition] = []
    ) async throws {
        let key = Bytes(ReleaseCatalogue.key.utf8)
        let result: TransactionResult = try await client.transaction(
            Transaction(
                if: [.modRevision(of: key, .equal, revision)] + conditions,
                then: [.put(key: key, value: new.encoded)]))
        guard result.succeeded else {
            throw refusal("another command is changing the releases; try again")
        }
        (catalogue, revision) = (new, result.revision)
    }

    /// Stores a release without switching to it. Storing one again repairs its records.
    mutating func add(_ bytes: Bytes, progress: (_ percent: Int) -> Void) async throws
        -> ReleaseCatalogue.Entry
    {
        guard bytes.count <= ReleaseCatalogue.releaseBytesMax else {
            throw refusal(
                "the release has \(bytes.count) bytes, and the limit is \(ReleaseCatalogue.releaseBytesMax)"
            )
        }
        let entry = try ReleaseCatalogue.Entry(
            Release(bytes: bytes), sha256: Hex.encode(Crypto.sha256(bytes)))
        let chunks: [(key: String, range: Range<Int>)] = entry.chunks
        try await withThrowingTaskGroup(of: Void.self) { [client] group in
            for (number, (key, range)) in chunks.enumerated() {
                if number >= 4 { try await group.next() }
                group.addTask {
                    let frame: Bytes = try Zstandard.compress(Bytes(bytes[range]))
                    // A chunk has only one value, so a put whose outcome is unknown can be repeated.
                    do { _ = try await client.put(Bytes(key.utf8), frame) } catch let error
                        as SpineError where error.code == .outcomeUnknown
                    {
                        _ = try await client.put(Bytes(key.utf8), frame)
                    }
                }
                progress(100 * (number + 1) / chunks.count)
            }
            try await group.waitForAll()
        }
        var new: ReleaseCatalogue = catalogue
        if new[entry.id] == nil { new.releases.append(entry) }
        if new.releases.count > ReleaseCatalogue.releasesMax,
            let oldest = new.releases.firstIndex(where: {
                $0.id != new.current && $0.id != new.previous
            })
        {
            if new.releases.remove(at: oldest).id == new.next { new.next = nil }
        }
        // Another import deletes the chunks that the catalogue does not name, all at once.
        try await write(
            new, if: chunks.prefix(4).map { .version(of: Bytes($0.key.utf8), .greater, 0) })
        try await deleteUnlistedChunks()
        return entry
    }

    private func deleteUnlistedChunks() async throws {
        var options = GetOptions()
        options.keysOnly = true
        let ids: [String] = try await client.get(.prefix(ReleaseCatalogue.chunkPrefix), options)
            .keyValues.map {
                String(
                    decoding: $0.key.dropFirst(ReleaseCatalogue.chunkPrefix.utf8.count).prefix {
                        $0 != UInt8(ascii: "/")
                    }, as: UTF8.self)
            }
        for id in Set(ids) where catalogue[id] == nil {
            _ = try await client.transaction(
                Transaction(
                    if: [.modRevision(of: Bytes(ReleaseCatalogue.key.utf8), .equal, revision)],
                    then: [.delete(.prefix("\(ReleaseCatalogue.chunkPrefix)\(id)/"))]))
        }
    }

    /// Returns once no member answers from another release.
    mutating func use(_ id: String) async throws {
        try await awaitMembers(opening: id)
        var new: ReleaseCatalogue = catalogue
        if new.current != id {
            new.next = id
            try await write(new)
            try await Task.sleep(for: ReleaseCatalogue.lease * 1.1)
            (new.previous, new.current) = (new.current, id)
        }
        new.next = nil
        if new != catalogue { try await write(new) }
    }

    private func awaitMembers(opening id: String) async throws {
        let start: ContinuousClock.Instant = .now
        var hasSaid: Bool = false
        while case let late = try await reports().filter({ !$0.open.contains(id) }), !late.isEmpty {
            let names: String = late.map(\.name).joined(separator: ", ")
            let problems: [String] = late.flatMap { report in
                report.problems.filter { $0.contains(id) }.map {
                    "; \(report.name): \(printable($0))"
                }
            }
            // A member tries again within 10 seconds, and an import may just have repaired the release.
            guard .now - start < (problems.isEmpty ? Self.loadingMax : .seconds(15)) else {
                throw refusal(
                    "the release in use is unchanged, because \(names) did not open \(id)\(problems.joined())"
                )
            }
            if .now - start > .seconds(3), !exchange(&hasSaid, with: true) {
                complain("waiting for \(names) to open the release")
            }
            try await Task.sleep(for: .milliseconds(200))
        }
    }

    /// Of the members that respond. One that returns later loads the release before it answers from it.
    func reports() async throws -> [Report] {
        let records: [KeyValue] = try await system.get(.prefix(ReleaseCatalogue.memberPrefix))
            .keyValues
        return try await system.upgradeStatus().members.filter { $0.supportedLevel != nil }.map {
            member in
            let key = Bytes("\(ReleaseCatalogue.memberPrefix)\(NodeID(member.id))".utf8)
            let lines: [Substring] = String(
                decoding: records.first { $0.key == key }?.value ?? [], as: UTF8.self
            )
            .split(separator: "\n", omittingEmptySubsequences: false)
            return (
                member.name, lines[0].split(separator: " ").map(String.init),
                lines.dropFirst().map(String.init)
            )
        }
    }
}
