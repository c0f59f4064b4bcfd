import AccessModel
import Primitives
import RecordModel
import SwiftProtobuf
import Testing
import WireProtocol

@testable import AccessControl

@Suite struct AuditReportTests {
    private let ada = AuditSubject(everywhere: ["ada"])

    /// A search that returned one Flag of each patient.
    private func search(_ patients: [String]) -> AuditEntry {
        var entry = AuditEntry(.read, actor: "gp", operation: "FHIR/search-type", keyspace: .fhir)
        entry.patients = patients.sorted()
        for (number, patient) in patients.enumerated() {
            var use = RecordUse(.read, version: Revision(.max - Int64(number)))
            use.patients = [patient]
            entry.keys.append(.key(Bytes("Flag/\(patient)".utf8)))
            entry.uses[Bytes("Flag/\(patient)".utf8)] = use
        }
        return entry
    }

    private func stored(_ entry: AuditEntry) throws -> [AuditEntry] {
        var (queue, entries) = (AuditQueue(), [AuditEntry]())
        queue.append(entry)
        while let batch = queue.take() {
            var reader = ByteReader(batch.writer.bytes)
            while reader.remaining > 0 { entries.append(try AuditEntry(decoding: &reader)) }
        }
        return entries
    }

    @Test(arguments: [
        "x overrides=label", "a%20b%", "patients may be missing: x", "\u{301}é\"\n records=D1",
    ])
    func aReasonCannotForgeAField(reason: String) throws {
        var (entry, detail) = (search(["ada"]), AuditDetail())
        detail[.emergency] = reason
        entry.detail = detail.text
        #expect(try stored(entry) == [entry])
        #expect(AuditDetail(of: entry) == detail && !entry.mayLackPatients)
    }

    @Test(arguments: ["records=R1:1", "records=R1:-1", "records=X", "records=R,R", "records=Rx"])
    func malformedUsesStayText(detail: String) throws {
        var entry = search(["ada"])
        (entry.uses, entry.detail) = ([:], detail)
        #expect(try stored(entry) == [entry])
    }

    @Test func aSplitEntryKeepsEachResourceWithItsPatient() throws {
        let entry = search((0..<1_001).map { "p\($0)" })
        let parts = try stored(entry)
        for patient in ["p0", "p499", "p999", "p1000"] {
            let (subject, key) = (
                AuditSubject(everywhere: [patient]), Bytes("Flag/\(patient)".utf8)
            )
            let shown = parts.filter(subject.matches).map(subject.redacting)
            #expect(shown.map(\.keys) == [[.key(key)]] && shown.first?.uses[key] == entry.uses[key])
        }
    }

    @Test func aReportHasNothingOfOtherPatients() {
        var (entry, detail) = (
            search(["ada", "ben"]), AuditDetail(omission: "Flag/ben is damaged")
        )
        detail[.emergency] = "ben has collapsed"
        detail[.fhirUser] = "https://gp.example/Patient/ben"
        (entry.actor, entry.detail) = ("jwt:ben", detail.text)
        entry.keys.append(
            KeyRange(key: Bytes("Flag/ben".utf8), rangeEnd: Bytes("Patient/ben".utf8)))
        let shown = ada.redacting(entry)
        #expect(shown.keys == [.key(Bytes("Flag/ada".utf8)), .prefix(Bytes("Patient/".utf8))])
        #expect(!"\(shown)".contains("ben") && shown.mayLackPatients)
    }

    @Test func anEntryOfAnEarlierReleaseNeedsTheRecordsKeys() {
        var (old, filter, survey) = (search(["ada", "ben"]), AuditFilter(), AuditSurvey())
        filter.patient = ada
        survey.add(old, filter)
        #expect(!survey.needsKeys)
        old.uses = [:]
        survey.add(old, filter)
        #expect(survey.needsKeys && ada.redacting(old).keys == [])
        #expect(survey.addingKeys(to: ada).redacting(old).keys == [old.keys[0]])

        var unknown = search([])
        unknown.detail = "client=app patients may be missing: a=b"
        survey.add(unknown, filter)
        #expect(survey.unresolved == 1)
    }

    @Test func aLookupReportsTheBasesThatItCouldNotFollow() async {
        let bases = ["fhir", "fhir-down"].compactMap(KeyspaceID.init(name:))
        var lookup = PatientLookup(bases: bases) { base, request in
            if base.name == "fhir-down" { throw EtcdError(14, "no majority") }
            return .with {
                $0.nhsNumbers = base == .fhir ? ["1"] : []
                $0.patients = [.with { ($0.base, $0.id) = (base.name, "by-" + request.nhsNumber) }]
            }
        }
        let found = await lookup.run(.with { $0.id = "ada" }, startingIn: nil)
        #expect(found.patients.filter { $0.base == "fhir" }.map(\.id).contains("by-1"))
        #expect(found.failures == ["fhir-down: no majority"] && found.warnings.isEmpty)
    }
}
