import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import Primitives
import RecordModel
import RecordStore
import Testing

/// Names and addresses match as people type them (docs/fhir.md, "Names and addresses").
@Suite struct NameSearchTests {
    private static let people = """
        Patient/space 'name':[{'family':'Carreño Quiñones'}],'address':[{'line':['1-3 High St'],'postalCode':'LS1 4AB'}]
        Patient/dash 'name':[{'family':'Carreno–Quinones'}],'address':[{'line':['13 High St'],'postalCode':'LS14AB'}]
        Patient/curly 'name':[{'family':'O’Brien'}],'address':[{'postalCode':'LS14 2XY'}]
        Patient/plain 'name':[{'family':'O\\u0027Brien-Adams'}]
        Patient/joined 'name':[{'family':'OBrien','text':'John Smith'}]
        Patient/van 'name':[{'family':'van der Berg'}]
        Organization/mary 'name':'St. Mary’s Hospital'
        Observation/o 'code':{'text':'Crohn’s disease'},'subject':{'reference':'Patient/dash'},'valueString':'not detected'
        """

    static let rules = """
        Patient?family=Quinones -> space dash
        Patient?name=quin -> space dash
        Patient?family=uinones ->
        Patient?family=Carreno-Qui -> space dash
        Patient?family=Quinones Carreno ->
        Patient?family=O'Brien -> curly plain joined
        Patient?family=O’Bri -> curly plain joined
        Patient?family=OBrien -> curly plain joined
        Patient?family=O Brien -> curly plain joined
        Patient?family=Brien -> curly plain
        Patient?family=Vanderberg -> van
        Patient?name=smith -> joined
        Patient?name=johns ->
        Patient?family:exact=O'Brien ->
        Patient?family:exact=O’Brien -> curly
        Patient?family:exact=Quinones ->
        Patient?family:contains=reno-quin -> space dash
        Patient?address-postalcode=LS1 4AB -> space dash
        Patient?address=ls14ab -> space dash
        Patient?address-postalcode=LS1 4 -> space
        Patient?address-postalcode=LS142XY -> curly
        Patient?address=high st -> space dash
        Patient?address=13 High St -> dash
        Patient?family=berg,adams,quinones&_sort=-family -> van plain dash space
        Organization?name=st mary's -> mary
        Organization?name=hospital -> mary
        Observation?patient.family=quinones -> o
        Observation?value-string=detected ->
        Observation?code:text=crohn's -> o
        Observation?_content=crohn's -> o
        """

    @Test(arguments: [true, false]) func namesMatchAsTyped(isIndexed: Bool) async throws {
        try await withFHIR { fhir in
            if isIndexed { try await fhir.index() }
            try await fhir.store(Self.people)
            try await fhir.expect(rules: Self.rules)
        }
    }

    @Test func aConditionNeedsTheStartOrTheWholeOfAName() async throws {
        try await withFHIR { fhir in
            try await fhir.index()
            try await fhir.store(Self.people)
            _ = try await fhir.delete("Patient?family=Berg")
            #expect(try await fhir.get("Patient/van").status == 200)
            #expect(
                try await fhir.put("Patient?family=Adams", patient(family: "Adams")).status == 201)
            let criteria = "family=O'Brien&address-postalcode=LS142XY"
            let same = try await fhir.post("Patient", patient(), ["If-None-Exist": criteria])
            #expect(same.status == 200 && same.body["id"] == "curly")
            #expect(try await fhir.delete("Patient?family=Carreno-Quinones").status == 412)
        }
    }

    @Test func recordTermsSayThatTheyMatchOnlyTheStart() async throws {
        try await withFHIR { limits in
            limits.search.unindexedMax = 2
        } _: { fhir in
            try await fhir.store(Self.people)
            let reply = try await fhir.get("Patient?family=van")
            let warning = try #require(HTTPField.Name("Warning"))
            #expect(reply.found == ["Patient/van"])
            #expect(reply.headers[warning]?.contains("first word") == true)
        }
    }

    @Test func wordTermsWaitForLevelThreeAndSearchesNeverStop() async throws {
        try await withFHIR { limits in
            // A search that cannot use the index gets 503.
            limits.search.unindexedMax = 2
        } _: { fhir in
            func definition() throws -> String {
                String(decoding: try fhir.service.reader().derivedDefinition() ?? [], as: UTF8.self)
            }
            func hasWordTerms() throws -> Bool {
                let cursor = try fhir.service.reader().postings(
                    in: TermRange(lower: [0], upper: [0xFD]))
                while let term = try cursor.next()?.term {
                    if term.dropFirst(2).first == 14 { return true }
                }
                return false
            }
            let before = "Patient?name=carreno -> space dash\nPatient?name=quinones ->"
            let after = "Patient?name=carreno -> space dash\nPatient?name=quinones -> space dash"
            fhir.service.setClusterLevel(.two)
            try await fhir.index()
            try await fhir.store(Self.people)
            #expect(try await fhir.send(.post, "$reindex").status == 202)
            try await fhir.index()
            #expect(try definition() == #"{"version":2,"parameters":[],"inherited":[]}"#)
            #expect(try !hasWordTerms())
            try await fhir.expect(rules: before)

            fhir.service.setClusterLevel(.three)
            let progress = try await fhir.get("$reindex").body["parameter"]?.array?.first
            #expect(progress?["valueCode"] == "in-progress")
            for step in 0..<8 {
                try await fhir.index(steps: 1, recordsMax: 1)
                // A pass that replaces an unfinished one has no complete word terms to inherit.
                if step == 5 { _ = try await fhir.send(.post, "$reindex") }
                try await fhir.expect(rules: before)
            }
            try await fhir.index()
            #expect(try hasWordTerms())
            try await fhir.expect(rules: after)

            // A leader that still believes in level 2 keeps the version, and so does its pass.
            fhir.service.setClusterLevel(.two)
            #expect(try await fhir.send(.post, "$reindex").status == 202)
            try await fhir.expect(rules: after)
            try await fhir.index()
            try await fhir.expect(rules: after)
        }
    }
}
