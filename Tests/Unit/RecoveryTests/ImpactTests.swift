import FHIRSearch
import Foundation
import Primitives
import RecordModel
import Testing

@testable import RecoveryAnalysis
@testable import RecoveryUndo

@Suite struct ImpactTests {
    private let report = ImpactReport(workspace: quiet)
    private let number = "9990000018"

    private func version(_ key: String, _ members: String, at second: UInt64 = 0) -> RecordVersion {
        let (parts, time) = (
            key.split(separator: "/"), HybridTimestamp(microseconds: second * 1_000_000)
        )
        let json = "{'resourceType':'\(parts[0])','id':'\(parts[1])',\(members)}".replacing(
            "'", with: "\"")
        let record = Record(
            key: Bytes(key.utf8), value: Bytes(json.utf8), createRevision: .initial,
            modRevision: .initial, version: 1, timestamp: time)
        return RecordVersion(
            key: record.key, modRevision: .initial, subRevision: 0, timestamp: time,
            kind: .put(record))
    }

    private func patient(_ practice: String, _ more: String = "", at second: UInt64 = 0)
        -> RecordVersion
    {
        version(
            "Patient/\(number)",
            "'generalPractitioner':[{'identifier':{'value':'\(practice)'}}]" + more, at: second)
    }

    private var subject: String {
        "{'identifier':{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'\(number)'}}"
    }

    private func add(
        _ after: RecordVersion, over before: RecordVersion? = nil, in name: String = "fhir"
    ) throws {
        try report.add(
            ArchivedTransaction(
                keyspace: try #require(KeyspaceID(name: name)), revision: .initial,
                time: UTCTime(microseconds: after.timestamp.microseconds), actor: "refuge-nurse",
                isTrusted: true, changes: [.init(before: before, after: after)]), note: "=refuge")
    }

    private func lines() throws -> [String] {
        var found: [String] = []
        try report.forEach {
            found.append(($0.organisations + [$0.description]).joined(separator: " "))
        }
        return found
    }

    @Test func anOrganisationLearnsNothingOfWhereAPatientWent() async throws {
        let moved = patient(
            "B22222", ",'meta':{'security':[{'code':'R'}]},'address':[{'city':'refuge'}]", at: 2)
        try add(
            version("AllergyIntolerance/a", "'patient':\(subject),'code':{'text':'Latex'}", at: 1))
        try add(moved, over: patient("A11111"))
        let pointer =
            "'meta':{'tag':[{'system':'urn:spine:nrl','code':'pointer'}]},'custodian':{'identifier':{'value':'RX3'}}"
        try add(version("DocumentReference/RX3-1", "\(pointer),'subject':\(subject)", at: 3))
        try add(version("$request/1", "'a':1"))
        try add(version("notes/1", "'a':1"), in: "default")
        for each in [patient("A11111"), moved] { try report.learn(each, in: .fhir) }
        #expect(
            try lines() == [
                "A11111 allergy recorded: Latex", "B22222 restriction added",
                "B22222 registered practice changed", "B22222 patient changed: address",
                "RX3 pointer created", "record written",
            ])
        try await withDirectory { directory in
            try report.write(into: directory)
            for code in ["A11111", "B22222", "RX3"] {
                let path = "\(directory)/organisations/\(code).csv"
                let text = try String(contentsOfFile: path, encoding: .utf8)
                #expect(text.contains(number))
                #expect(
                    !["A11111", "B22222", "RX3", "refuge"].contains {
                        $0 != code && text.contains($0)
                    })
                #expect(
                    try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions]
                        as? Int == 0o600)
            }
            #expect(
                try String(contentsOfFile: "\(directory)/all.csv", encoding: .utf8).contains(
                    "\"'=refuge\""))
            try ImpactReport(workspace: quiet).write(into: directory)
            #expect(
                try FileManager.default.contentsOfDirectory(atPath: "\(directory)/organisations")
                    == [])
        }
    }

    @Test func aResourceThatReturnsAfterItsDeletionIsNotNew() throws {
        let allergy: RecordVersion = version("AllergyIntolerance/a", "'patient':\(subject)", at: 3)
        try add(patient("A11111", at: 1))
        for returned in [patient("A11111", at: 2), allergy] {
            var deletion: RecordVersion = returned
            deletion.kind = .deletion
            try add(returned, over: deletion)
        }
        #expect(try lines() == ["patient created", "patient recreated", "allergy recreated"])
    }

    @Test func aKeptForgeryMarksEveryPatientThatItTouched() throws {
        let rows: [Bytes] = ["d", "c", "e"].map {
            VersionRow.encode(
                version("AllergyIntolerance/a", "'patient':{'reference':'Patient/\($0)'}"))
        }
        var step = RevertPlan.Step(
            keyspace: .fhir, key: Bytes("AllergyIntolerance/a".utf8), action: .keepChangedLater,
            expected: 1)
        (step.builtOn, step.newest) = ([rows[1] + rows[0]], rows[2])
        let marked: [String] = try step.marks().map(\.resource).sorted()
        #expect(marked == ["Patient/c", "Patient/d", "Patient/e"])
        step.action = .none
        #expect(try step.marks().isEmpty)
    }

    @Test func aPracticeCodeIsNoPath() throws {
        let link =
            ",'deceasedBoolean':true,'link':[{'type':'replaced-by','other':{'reference':'Patient/b'}}]"
        try add(patient("../x", link), over: patient("../x"))
        try report.learn(patient("../x"), in: .fhir)
        #expect(try lines() == ["death recorded", "patient merged: into b"])
        #expect(try report.totals().unassigned == 2)
    }

    @Test func onlyTheSCRTakesAPracticeFromAnotherBase() throws {
        try add(version("Consent/scr-\(number)", "'patient':\(subject)", at: 1), in: "fhir-scr")
        try add(version("Observation/o", "'subject':\(subject)", at: 2), in: "fhir-clinic")
        try report.learn(patient("A11111"), in: .fhir)
        #expect(try lines() == ["A11111 SCR opt-out", "Observation created"])
        try report.learn(patient("C33333"), in: try #require(KeyspaceID(name: "fhir-clinic")))
        #expect(try lines() == ["SCR opt-out", "C33333 Observation created"])
    }
}
