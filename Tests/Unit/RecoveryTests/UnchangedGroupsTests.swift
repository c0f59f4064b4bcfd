import Cryptography
import Foundation
import Primitives
import RecordModel
import Testing

@testable import BackupRepository

struct UnchangedGroupsTests {
    private struct Group {
        var name: String
        var revision: Int64
        var isChanged = false
        var compacted: Int64 = 0
        var metadata = KeyspaceMetadata()
    }

    /// Stores a segment, and checks that it reads back with all that was said of each group.
    private func store(_ groups: [Group]) async throws -> (isCompact: Bool, bytes: Int) {
        let archive = try Archive()
        var builder = ManifestBuilder(
            .segment, origin: .scheduled, store: archive.bucket,
            policy: SealingPolicy(
                recipients: [archive.identity.recipient], keepSeconds: 1, lockMode: nil),
            now: epoch)
        let times = groups.indices.map { epoch.adding(seconds: Int64($0)) }
        for (group, time) in zip(groups, times) {
            builder.begin(
                group.name,
                RestoreCommand.Point(
                    revision: Revision(group.revision), compactRevision: Revision(group.compacted)),
                after: Revision(group.revision - (group.isChanged ? 1 : 0)), newest: time,
                metadata: group.metadata, created: KeyspaceCreation(replicas: 3, incarnation: 177))
            try await builder.end(rowCount: 0, digest: LogicalDigest(), agreeing: 0, voters: 0)
        }
        let written = try await archive.append(
            try builder.finish(cluster: ClusterID(1), covered: epoch, now: epoch))
        let read = try await StoredManifest.read(1, version: nil, from: archive.bucket).manifest
        #expect(read == written)
        #expect(read.keyspaces.map(\.lastWrite).max() == times.last)
        let kept = groups.indices.allSatisfy {
            let stated = read.keyspaces[$0].lastWrite
            return groups[$0].isChanged ? stated == times[$0] : stated >= times[$0]
        }
        #expect(kept)
        let details = try SealedDetails(opening: read, with: [archive.identity])
        #expect(details.keyspaces.map(\.metadata) == groups.map(\.metadata))
        return (
            try written.storedForm().unchanged != nil,
            try #require(archive.bucket.size(of: ChainManifest.key(1)))
        )
    }

    /// A new, a large and a restored base.
    @Test(
        arguments: [2...20, 9_000_000...9_100_000, 1_790_000_000_000_000...1_790_000_005_000_000]
            as [ClosedRange<Int64>])
    func anIdleBaseFitsIn4KB(revisions: ClosedRange<Int64>) async throws {
        var random = SeededGenerator(seed: 1)
        let groups = (1...256).map { "fhir-many.\($0)" }.sorted().map {
            Group(name: $0, revision: .random(in: revisions, using: &random))
        }
        let bytes = try await store(groups).bytes
        // A cluster's manifest also has links and settings.
        #expect(bytes <= 3_400)
    }

    @Test(arguments: 0..<20 as Range<UInt64>)
    func anyGroupsReadBack(seed: UInt64) async throws {
        var random = SeededGenerator(seed: seed)
        let groups = (0...seed * 2).map { number in
            var group = Group(
                name: "k\(number)", revision: .random(in: 3..<1 << 62, using: &random))
            group.isChanged = random.next() % 3 == 0
            group.compacted = .random(in: 0...2, using: &random)
            if random.next() % 3 == 0 {
                group.metadata.holds = [
                    RetentionHold(name: Bytes("h".utf8), revision: .initial, expiry: number / 4)
                ]
            }
            return group
        }
        #expect(try await store(groups).isCompact == (groups.count { !$0.isChanged } >= 8))
    }

    /// Each replacement applies to the columns, and to the manifest around them.
    @Test(
        arguments: [
            ("[1,1]", "[1,2]"), ("[1,1]", "[1,-1]"), ("[1,1]", "[1,1,0]"), ("[1,1]", "[1]"),
            ("[7,-2]", "[7]"), ("[7,-2]", "[7,-7]"), ("[7,-2]", "[7,9223372036854775807]"),
            (#""b""#, #""a""#), (#""rowCount":0"#, #""rowCount":1"#),
            (#""packs":[]"#, #""packs":[],"skippedRevisions":[]"#),
            (#"Version":4"#, #"Version":3"#), (#""segment""#, #""point""#),
            (#"Bytes":"#, #"Bytes":-"#), (#"Bytes":"#, #"Bytes":1"#),
            (#"Bytes":"#, #"Bytes":999999999999"#),
            (#""zstd":""#, #""zstd":"AAAA"#),
        ] as [(String, String)])
    func invalidColumnsAreRejected(old: String, new: String) throws {
        let columns = """
            {"templates":[{"name":"","afterRevision":0,"revision":0,"compactRevision":0,"lastWrite":"\(epoch)",
            "rowCount":0,"stateDigest":"","agreeing":0,"voters":0,"packs":[]}],
            "order":[1,1],"names":["a","b"],"revisions":[7,-2]}
            """
        func decode(with text: String) throws -> ChainManifest {
            let content = try segmentContent(
                columns: Bytes(columns.replacingOccurrences(of: old, with: text).utf8))
            let edited = String(decoding: content, as: UTF8.self).replacingOccurrences(
                of: old, with: text)
            return try ChainManifest(decoding: Bytes(edited.utf8), named: "m")
        }
        #expect(try decode(with: old).keyspaces.map(\.revision) == [7, 5])
        #expect(throws: BackupProblem.self) { try decode(with: new) }
    }
}
