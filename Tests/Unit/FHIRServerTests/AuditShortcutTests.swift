import FHIRValidation
import JSON
import Primitives
import RecordModel
import RecordStore
import Testing

@testable import FHIRSearch

/// The audit log's fast paths agree with the general ones.
@Suite struct AuditShortcutTests {
    private static let names: [String] = [
        "identifier", "system", "value", "reference", "resourceType", "id", "contained", "type",
    ]
    private static let texts: [String] = [
        NHSNumber.system, "9990000018", "Patient", "Patient/ben", "http://a.example/Patient/cy",
        "Practitioner/gp", "ben", "a\":{\\", "}",
    ]

    private func value(depth: Int, _ chance: inout SeededGenerator) -> JSONValue {
        switch Int.random(in: 0..<(depth == 0 ? 2 : 6), using: &chance) {
        case 0: return .string(Self.texts.randomElement(using: &chance) ?? "")
        case 1: return ["system": .string(NHSNumber.system), "value": "9990000026"]
        case 2, 3: return .array([value(depth: depth - 1, &chance), value(depth: 0, &chance)])
        default:
            var object = JSONObject()
            for name in Self.names.shuffled(using: &chance).prefix(2) {
                object[name] = value(depth: depth - 1, &chance)
            }
            return .object(object)
        }
    }

    @Test func aPatientsTextShowsThatItNamesNobodyElse() {
        var (chance, accepted) = (SeededGenerator(seed: 1), 0)
        for _ in 0..<2_000 {
            let tree = JSONObject([
                "resourceType": "Patient", "id": "ada", "link": value(depth: 3, &chance),
            ])
            let json = JSONValue.object(tree)
            guard let text = CompactJSON(json.serialized()),
                PatientMentions.areOnlyItself(inPatient: text)
            else { continue }
            accepted += 1
            let mentions = PatientMentions(in: tree)
            #expect(mentions.ids == ["ada"] && mentions.numbers.isEmpty, "\(json)")
        }
        #expect(accepted > 100)
    }

    @Test func aResourcesTextShowsThatItNamesOnlyItsSubject() {
        var (chance, accepted) = (SeededGenerator(seed: 1), 0)
        for _ in 0..<4_000 {
            let subject: JSONValue = ["reference": value(depth: 0, &chance)]
            let focus: JSONValue = value(depth: 3, &chance)
            let tree = JSONObject([
                "resourceType": "Observation", "subject": subject, "focus": focus,
            ])
            let json = JSONValue.object(tree)
            guard let text = CompactJSON(json.serialized()),
                let id = PatientMentions.onlySubject(in: text)
            else { continue }
            accepted += 1
            let mentions = PatientMentions(in: tree)
            #expect(mentions.ids == [id] && mentions.numbers.isEmpty, "\(json)")
        }
        #expect(accepted > 50)
    }

    @Test(arguments: [#"Patient\/ben"#, #"\u0050atient/ben"#])
    func anEscapeDoesNotHideAReference(reference: String) {
        let text: String = #"{"resourceType":"Patient","link":{"reference":"\#(reference)"}}"#
        #expect(CompactJSON(Bytes(text.utf8)).map(PatientMentions.areOnlyItself) != true)
    }

    @Test func otherPatientsWithANumberAreFound() async throws {
        @Sendable func patient(_ id: String, _ number: String) -> String {
            "Patient/\(id) 'identifier':[{'system':'\(NHSNumber.system)','value':'\(number)'}]"
        }
        let others: [String: [String]] = [
            "9990000018": [], "9990000026": ["ben"], "9990000034": ["cy"], "9990000042": [],
        ]
        try await withFHIR { fhir in
            guard fhir.partitions == nil else { return }
            try await fhir.store(
                [
                    patient("9990000018", "9990000018"), patient("9990000026", "9990000026"),
                    patient("ben", "9990000026"), patient("cy", "9990000034"),
                ].joined(separator: "\n"))
            let view = try SearchView(fhir.service.reader())
            defer { withExtendedLifetime(view) {} }
            for (number, expected) in others {
                #expect(try view.patientRecords.otherPatients(withNumber: number) == expected)
                #expect(try view.patientRecords.isUnshared(number) == expected.isEmpty)
            }
        }
    }

    /// A page of a query would end before the second Patient.
    @Test func aVeryLargePatientWithTheSameNumberIsNoticed() async throws {
        try await withFHIR { fhir in
            guard fhir.partitions == nil else { return }
            let number: String = "9990000018"
            try await fhir.store(
                "Patient/\(number) 'identifier':[{'system':'\(NHSNumber.system)','value':'\(number)'}]"
            )
            func isUnshared() throws -> Bool {
                let view = try SearchView(fhir.service.reader())
                defer { withExtendedLifetime(view) {} }
                return try view.patientRecords.isUnshared(number)
            }
            let before: Bool = try isUnshared()
            // Nothing parses the value.
            let value = Bytes(repeating: 0x20, count: QueryLimits().bytesMax)
            let put = PutRequest(
                key: Bytes("Patient/ben".utf8), value: value, terms: [RecordTerms.nhsNumber(number)]
            )
            _ = try fhir.service.apply(TxnRequest(success: [.put(put)]))
            let after: Bool = try isUnshared()
            #expect(before && !after)
        }
    }

    /// The message names the patient 9990000018, or nobody.
    @Test(arguments: [
        (true, "9990000018", false), (true, "9990000026", true), (false, "9990000018", true),
    ])
    func onlyAMessageOfTheRequestsOnePatientNeedsNoSearchForReferrers(
        namesPatient: Bool, ownerOfTask: String, needsSearch: Bool
    ) {
        let number: String = "9990000018"
        let identifier: JSONValue = ["system": .string(NHSNumber.system), "value": .string(number)]
        let patient: JSONValue = ["resourceType": "Patient", "identifier": .array([identifier])]
        let entry: JSONValue = ["resource": patient]
        var bundle = JSONObject(["resourceType": "Bundle", "id": "m", "type": "message"])
        if namesPatient { bundle["entry"] = .array([entry]) }
        var (read, written) = (PatientClues(), PatientClues())
        read.add(bundle, key: Bytes("Bundle/m".utf8))
        read.add(nhsNumber: number)
        written.add(patient: ownerOfTask, owning: Bytes("Task/t".utf8))
        read.markMessagesAsFiled(beside: written)
        read.markAsUnshared(number)
        #expect(read.needsLookup == needsSearch)
        #expect(read.ids == [number])
    }
}
