import FHIRServer
import JSON
import Logging
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

@testable import FHIRDatabase

/// After an erasure, an export with `_since` has exactly the removals that its caller may know of, or it is refused.
@Suite struct ErasedCopyTests {
    private static let restricted = "'meta':{'security':[{'code':'R'}]}"
    private static let (ada, ben) = (
        "'subject':{'reference':'Patient/ada'}", "'subject':{'reference':'Patient/ben'}"
    )

    private static func letter(_ id: String, _ members: String) -> String {
        "Binary/\(id)-text\nDocumentReference/\(id) \(members),'content':[{'attachment':{'url':'Binary/\(id)-text'}}]"
    }

    private func withRecords(
        _ partitions: Int?, _ lines: [String],
        _ test: @Sendable (FHIRClient) async throws -> Void
    ) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(storing: [
                "Patient/ada\nPatient/ben\nGroup/g 'member':[{'entity':{'reference':'Patient/ada'}}]"
            ]) { admin, gatekeeper in
                gatekeeper.state.withLock { $0.policy = .enforced }
                for (store, _) in admin.replicas { store.expungeInPlace() }
                for line in lines { try await admin.store(line) }
                _ = try await admin.migrateBinaries()
                try await test(admin.with("system/*.cruds spine/expunge", actor: "admin"))
            }
        }
    }

    /// What each follower gets after the change. Each copy must then equal a full export.
    private func increments(
        _ plans: [(FHIRClient, String)], after change: () async throws -> Void
    ) async throws -> [String] {
        var (followers, found) = (plans.map { ExportFollower($0, $1) }, [String]())
        for index in followers.indices { try await followers[index].catchUp() }
        try await change()
        for var follower in followers {
            found.append(try await follower.next())
            let whole = try #require(try await follower.export(since: nil))
            #expect(follower.copy.differences(from: Copy(whole.resources)) == [], "\(follower.url)")
        }
        return found
    }

    private func erase(_ paths: String, _ fhir: FHIRClient) async throws {
        for path in paths.split(separator: " ") {
            try await fhir.expect("200 POST \(path)/$expunge")
        }
    }

    @Test(arguments: [nil, 4]) func scopesWithFilters(partitions: Int?) async throws {
        let lab = "'status':'final','category':[{'coding':[{'code':'lab'}]}]"
        try await withRecords(
            partitions,
            [
                "Observation/lab \(Self.ada),\(lab)", "Observation/other \(Self.ada)",
                "Observation/bens \(Self.ben)",
            ]
        ) { fhir in
            let plans: [(FHIRClient, String)] = [
                fhir.with("system/Observation.rs?category=lab"),
                fhir.with("patient/Observation.rs?category:not=lab", patient: "ada"),
                fhir.with("system/Observation.rs?status=final"),
                fhir.with("patient/Observation.rs?status=final", patient: "ben"),
            ].map { ($0, "$export?_type=Observation") }
            let found = try await increments(plans) {
                try await erase("Observation/lab Observation/other", fhir)
            }
            #expect(found == ["-lab", "-other", "410", ""])
        }
    }

    @Test(arguments: [nil, 4]) func recordsThatThePolicyGuards(partitions: Int?) async throws {
        try await withRecords(
            partitions,
            [
                Self.letter("open", Self.ada), Self.letter("late", Self.ada),
                Self.letter("secret", Self.ada + "," + Self.restricted), "Binary/unowned",
                "Bundle/plain",
                "Bundle/labelled 'entry':[{'resource':{'resourceType':'Flag',\(Self.restricted)}}]",
            ]
        ) { fhir in
            let types = "$export?_type=Binary,Bundle,DocumentReference"
            let plans: [(FHIRClient, String)] = [
                (fhir.with("user/*.rs"), types), (fhir.with("patient/*.rs", patient: "ben"), types),
                (fhir.with("patient/*.rs", patient: "ada"), types),
            ]
            let found = try await increments(plans) {
                try await fhir.store(
                    "DocumentReference/late \(Self.ada),\(Self.restricted),'content':[{'attachment':{'url':'Binary/late-text'}}]"
                )
                for id in ["open", "late", "secret"] {
                    try await erase("DocumentReference/\(id) Binary/\(id)-text", fhir)
                }
                try await erase("Binary/unowned Bundle/plain Bundle/labelled", fhir)
            }
            let both = "-late -late-text -open -open-text"
            #expect(found == [both + " -plain", "", both + " -secret -secret-text"])
        }
    }

    @Test(arguments: [nil, 4]) func aLabelOnALetterRemovesItsBinary(partitions: Int?) async throws {
        try await withRecords(partitions, [Self.letter("l", Self.ada)]) { fhir in
            let nurse: FHIRClient = fhir.with("user/*.rs")
            let plans = ["", "Patient/", "Group/g/"].map { (nurse, $0 + "$export?_type=Binary") }
            let found = try await increments(plans) {
                try await fhir.store(
                    "DocumentReference/l \(Self.ada),\(Self.restricted),'content':[{'attachment':{'url':'Binary/l-text'}}]"
                )
            }
            #expect(found == ["-l-text", "-l-text", "-l-text"])
        }
    }

    @Test(arguments: [nil, 4]) func sharedResourcesLeaveWithTheirLastReferrer(partitions: Int?)
        async throws
    {
        func flag(_ id: String, _ subject: String, by author: String) -> String {
            "Flag/\(id) \(subject),'author':{'reference':'\(author)'}"
        }
        try await withRecords(
            partitions,
            [
                "Practitioner/gp\nPractitioner/both\nPractitioner/bens\nPractitioner/gone\nOrganization/surgery",
                "PractitionerRole/role 'practitioner':{'reference':'Practitioner/gp'}",
                "Patient/ada 'managingOrganization':{'reference':'Organization/surgery'}",
                flag("a", Self.ada, by: "PractitionerRole/role"),
                flag("b", Self.ada, by: "Practitioner/both"),
                flag("c", Self.ada, by: "Practitioner/both"),
                flag("d", Self.ben, by: "Practitioner/bens"),
                flag("e", Self.ada, by: "Practitioner/gone"), Self.letter("l", Self.ada),
                "Provenance/p 'target':[{'reference':'Flag/a'}]",
                "Binary/scan 'securityContext':{'reference':'Flag/a'}",
            ]
        ) { fhir in
            let types = "$export?_type=Binary,Organization,Practitioner,PractitionerRole,Provenance"
            let plans: [(FHIRClient, String)] = [
                (fhir, "Group/g/" + types), (fhir.with("patient/*.rs", patient: "ada"), types),
                (fhir, "Patient/" + types), (fhir.with("user/*.rs"), "$export?_type=Binary"),
            ]
            let found = try await increments(plans) {
                try await erase(
                    "Flag/a Flag/b Flag/d Practitioner/gone DocumentReference/l Patient/ada", fhir)
            }
            let own = "-gone -gp -l-text -p -role -scan -surgery"
            #expect(found == [own, own, "-bens " + own, "-scan"])
        }
    }

    @Test func aNoteDoesNotTellOfATreatment() async throws {
        try await withRecords(
            nil,
            [
                "Medication/secret",
                "MedicationRequest/m \(Self.ada),'medicationReference':{'reference':'Medication/secret'},'category':[{'text':'secret'}]",
            ]
        ) { fhir in
            let plans: [(FHIRClient, String)] = [
                (fhir, "Group/g/$export?_type=Medication"),
                (fhir, "Group/g/$export?_type=MedicationRequest,Practitioner"),
                (fhir, "Patient/$export?_type=Medication&patient=Patient/ben"),
            ]
            let found = try await increments(plans) { try await erase("MedicationRequest/m", fhir) }
            #expect(found == ["410", "-m", ""])
            let key = Bytes("$erased/MedicationRequest/m".utf8)
            let note = try #require(try fhir.service.reader().record(key))
            #expect(!String(decoding: note.value, as: UTF8.self).contains("secret"))
        }
    }

    @Test(arguments: ["damaged", "expired", "unwritten"])
    func aLostNoteRefusesOnlyTheFollowersThatNeedIt(cause: String) async throws {
        let clock = Clock()
        let tick: @Sendable () -> UInt64 = { clock.seconds.add(1, ordering: .relaxed).newValue }
        try await TestRecordService.$commonTick.withValue(tick) {
            try await loseANote(cause, clock)
        }
    }

    private final class Clock: Sendable { let seconds = Atomic<UInt64>(0) }

    private func loseANote(_ cause: String, _ clock: Clock) async throws {
        try await withRecords(nil, ["Flag/f \(Self.ada)"]) { fhir in
            let plans: [(FHIRClient, String)] = [
                (fhir, "Group/g/$export?_type=Flag"), (fhir, "Group/g/$export?_type=Practitioner"),
                (fhir.with("patient/*.rs", patient: "ada"), "$export?_type=Flag"),
                (fhir.with("user/*.rs"), "$export?_type=Flag"),
                (fhir.with("user/*.rs"), "$export?_type=Patient"),
            ]
            let (store, key) = (fhir.service, Bytes("$erased/Flag/f".utf8))
            let found = try await increments(plans) {
                guard cause == "expired" else {
                    if cause == "damaged" {
                        try store.apply(
                            TxnRequest(success: [.put(PutRequest(key: key, value: [1]))]))
                    }
                    _ = try await store.expunge(Bytes("Flag/f".utf8))
                    return
                }
                try await erase("Flag/f", fhir)
                for (days, isErased) in [(13, false), (2, true)] as [(UInt64, Bool)] {
                    clock.seconds.add(days * 86_400, ordering: .relaxed)
                    var passes: [String: RetentionSweeper.Pass] = [:]
                    try await RetentionSweeper(
                        records: store, settings: fhir.settings.database,
                        logger: Logger(label: "test")
                    ).round([.erasureNotes], &passes)
                    let versions: [RecordVersion] = try store.reader().history(of: key, limit: 9)
                    #expect(versions.map(\.isExpunge) == [isErased])
                }
            }
            #expect(found == ["-f", "410", "410", "410", ""])
        }
    }
}
