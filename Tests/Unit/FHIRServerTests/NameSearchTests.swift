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
}
