import AccessModel
import Primitives
import RecordModel
import StoreAPI
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryRestore
@testable import RecoveryUndo

/// `revert --actor mallory` of the first three versions of a Subscription, each given as `AUTHOR STATUS ENDPOINT`.
@Suite struct RevertedSubscriptionTests {
    private final class Source: RestoreSource, RowStream {
        let id = ""
        let cluster: ClusterID? = nil
        let policy: Policy? = nil
        let settings: ClusterSettings? = nil
        let keyspaces = [
            RestoredKeyspace(
                id: .fhir, point: .init(revision: .initial, compactRevision: .none),
                metadata: KeyspaceMetadata(), rowCount: 0, digest: LogicalDigest())
        ]
        var pieces: ArraySlice<Bytes> = []

        func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) -> any RowStream { self }
        func next() -> Bytes? { pieces.popFirst() }
    }

    @Test func anotherFilterOfATopicSendsOtherRecords() throws {
        let versions: [SubscriptionVersion] = ["ada", "ben"].compactMap {
            SubscriptionVersion(Bytes(#"{"status":"active","_criteria":"\#($0)"}"#.utf8))
        }
        try #require(versions.count == 2)
        #expect(versions[1].exceeds(versions[0]) && !versions[0].exceeds(versions[0]))
    }

    @Test(arguments: [
        ("mallory requested m,server active m", "delete"),
        ("ann active a,mallory active m,server error m", "restore active a"),
        ("mallory requested m,server active m,mallory active n", "delete"),
        ("ann active a,server error a,mallory off a", "restore requested a"),
        ("mallory active m,ann active m,mallory active n", "restore off m"),
        ("mallory requested m,ann active m", "switch off"),
        ("ann active a,ann active a,ann active a,mallory active m", "switch off"),
        ("ann active a,mallory active m,ann active a", "keepChangedLater active a"),
    ])
    func theIntrudersEndpointGetsNothing(versions: String, expected: String) async throws {
        let (source, key) = (Source(), Bytes("Subscription/s".utf8))
        var live: Record?
        for (index, line) in versions.split(separator: ",").enumerated() {
            let words = line.split(separator: " ").map(String.init)
            let record = Record(
                key: key, value: Bytes(#"{"status":"\#(words[1])","channel":"\#(words[2])"}"#.utf8),
                createRevision: Revision(2), modRevision: Revision(Int64(index + 2)),
                version: Int64(index + 1),
                timestamp: HybridTimestamp(microseconds: epoch.microseconds + UInt64(index)))
            source.pieces.append(
                VersionRow.encode(
                    RecordVersion(
                        key: key, modRevision: record.modRevision, subRevision: 0,
                        timestamp: record.timestamp,
                        kind: .put(record), actor: words[0] == "server" ? nil : words[0])))
            live = record
        }
        var scope = RecordScope(keyspace: nil, prefix: [])
        scope.actors = ActorFilter(["mallory"])
        let scan = try RevertScan(
            source, .fhir, undoing: epoch...epoch.adding(microseconds: 2), scope)
        var step = try #require(try await scan.next())
        let earlier = String(decoding: step.earlier?.value ?? [], as: UTF8.self).split(
            separator: "\"")
        let planned = "\(step.action)" + (earlier.isEmpty ? "" : " \(earlier[3]) \(earlier[7])")
        let isSwitchedOff = try !step.isWrite && step.amendment(of: live) != nil
        #expect((isSwitchedOff ? "switch off" : planned) == expected)
    }
}
