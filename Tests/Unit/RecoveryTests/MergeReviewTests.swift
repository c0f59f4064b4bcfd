import FHIRSearch
import Primitives
import RecordModel
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryUndo
@testable import RecoveryReconciliation
@testable import RecoveryRepository

/// Each event is `AUTHOR SOURCE>SURVIVOR` for a merge, `AUTHOR SOURCE>` for its undoing, or `AUTHOR PATIENT` for an
/// allergy. The allergies are in another base if the patient is an NHS number. The author `team` is an earlier revert.
@Suite struct MergeReviewTests {
    @Test(arguments: [
        ("ann b,mallory a>b,ann b,ann c,mallory b,ann a", ["2 a b", "5 a b"]),
        ("ann a>b,ann b", []),
        ("ann a>b,ann b,ann a>,ann b", ["1 a b"]),
        ("ann a>b,ann b,mallory a>", []),
        ("mallory a>b,ann c,ann b>c,ann c", ["2 a b", "3 a b c"]),
        ("mallory a>b,oscar a>,ann b,team a>b,ann b", ["4 a b"]),
        ("ann a>b,mallory a>,team a>b,ann b", []),
        ("mallory a>b,ann a>,ann a>b,ann b", []),
        ("mallory 9000000009>9000000017,ann 9000000017", ["1 9000000009 9000000017"]),
    ])
    func writesInAWrongMergeAreFound(events: String, expected: [String]) async throws {
        var newest: [String: RecordVersion] = [:]
        var transactions: [ArchivedTransaction] = []
        for (index, event) in events.split(separator: ",").enumerated() {
            let words: [String] = event.split(separator: " ").map(String.init)
            let (ids, isLink) = (words[1].split(separator: ">"), words[1].contains(">"))
            let key: String = isLink ? "Patient/\(ids[0])" : "AllergyIntolerance/\(index)"
            let links: [String] = ids.dropFirst().map {
                #"{"type":"replaced-by","other":{"reference":"Patient/\#($0)"}}"#
            }
            let json: String =
                isLink
                ? #"{"resourceType":"Patient","id":"\#(ids[0])","link":[\#(links.joined())]}"#
                : #"{"resourceType":"AllergyIntolerance","id":"\#(index)","patient":{"reference":"Patient/\#(ids[0])"}}"#
            let (revision, time) = (Revision(Int64(index + 2)), epoch.adding(seconds: Int64(index)))
            let record = Record(
                key: Bytes(key.utf8), value: Bytes(json.utf8), createRevision: revision,
                modRevision: revision, version: 1,
                timestamp: HybridTimestamp(microseconds: time.microseconds))
            let version = RecordVersion(
                key: record.key, modRevision: revision, subRevision: 0, timestamp: record.timestamp,
                kind: .put(record),
                actor: Authorship(author: words[0], words[0] == "team" ? .revert : .direct).stored)
            let base = try #require(
                KeyspaceID(name: !isLink && ids[0].count == 10 ? "fhir-scr" : "fhir"))
            transactions.append(
                ArchivedTransaction(
                    keyspace: base, revision: revision, time: time, actor: words[0],
                    isTrusted: true, changes: [.init(before: newest[key], after: version)]))
            newest[key] = version
        }
        let review = MergeReview(scratch: quiet.scratch)
        try await review.find(
            among: { body in for each in transactions { try await body(each) } },
            isExcluded: { $0.actor == "mallory" })
        var found: [String] = []
        try review.forEach { write in
            let patients: [String] = write.join.patients
            #expect(write.marks.map(\.resource) == patients.map { "Patient/\($0)" })
            found.append((["\(write.revision - 2)"] + patients).joined(separator: " "))
        }
        #expect(found == expected)
        let report = ImpactReport(workspace: quiet)
        try report.add(review)
        var told: [String] = []
        try report.forEach { line in
            #expect(line.key == "Patient/\(line.patient ?? "")")
            #expect(line.description.contains("check whose it is"))
            told.append(line.patient ?? "")
        }
        let joined: [String] = expected.flatMap {
            $0.split(separator: " ").dropFirst().map(String.init)
        }
        #expect(told == joined.sorted())
        let reason = try review.reasons()
        let doubted: [UInt64] = try (0..<UInt64(transactions.count)).filter {
            try reason($0) != nil
        }
        #expect(doubted.map { "\($0)" } == expected.map { String($0.prefix(1)) })
    }

    @Test(arguments: [RecoveryPlan.Method.revert, .restore], [false, true])
    func aMergeFromBeforeTheAttackPassesTheDoubtOn(method: RecoveryPlan.Method, isPartitioned: Bool)
        async throws
    {
        let cluster: MemoryCluster = try MemoryCluster(isPartitioned: isPartitioned)
        func write(_ key: String, _ content: AttackModel.Content, by actor: String) async throws {
            let name = AttackModel.Name(keyspace: cluster.base.name, key: key)
            try await cluster.write([(name, content)], by: actor)
        }
        for id in ["a", "b", "c"] {
            try await write("Patient/\(id)", .init(notes: ["n"]), by: "ann")
        }
        try await write("Patient/b", .init(notes: ["n"], survivor: "c"), by: "ann")
        let backups: MemoryBackups = try await MemoryBackups(of: cluster)
        cluster.clock.now = cluster.now.adding(seconds: 60)
        let rule = Exclusions.Rule(actor: "mallory", from: cluster.tick())
        try await write("Patient/a", .init(notes: ["n"], survivor: "b"), by: "mallory")
        try await write("AllergyIntolerance/x", .init(notes: ["n"], patient: "c"), by: "ann")
        let recovery: InProcessRecovery = try await InProcessRecovery(
            method, excluding: Exclusions([rule]), forecasts: false, of: cluster, from: backups,
            workspace: quiet)
        try await recovery.run(with: nil)
        #expect(recovery.listed.keys.map(\.key) == ["AllergyIntolerance/x"])
        let marks: [RecoveryHold] = try recovery.cluster.holds().filter { $0.mark == .wrongMerge }
        #expect(Set(marks.map(\.resource)) == ["Patient/a", "Patient/b", "Patient/c"])
    }
}
