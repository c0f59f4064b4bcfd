import HTTPTypes
import JSON
import Testing

/// Rules that fail `$validate`, and only warn on a write.
@Suite struct ToleratedRuleTests {
    private static let div =
        "'text':{'status':'generated','div':'<div xmlns=\\'http://www.w3.org/1999/xhtml\\'><a name=\\'top\\' href=\\'@\\'>x</a></div>'}"
    private static let document = """
        'type':'document','identifier':{'system':'urn:s','value':'1'},'timestamp':'2024-01-01T00:00:00Z','entry':[\
        {'fullUrl':'http://a.example/Composition/c','resource':{'resourceType':'Composition','id':'c','status':'final',\
        'type':{'text':'t'},'date':'2024','title':'t','author':[{'display':'a'}]}},\
        {'fullUrl':'http://a.example/Basic/b','resource':{'resourceType':'Basic','id':'b','code':{'text':'t'},'subject':{'reference':'@'}}}]
        """
    private static let pulse = """
        'status':'final','category':[{'coding':[{'system':'http://terminology.hl7.org/CodeSystem/observation-category','code':'vital-signs'}]}],\
        'code':{'coding':[{'system':'http://loinc.org','code':'8867-4'}]},'subject':{'reference':'Patient/p'},'effectiveDateTime':'2024-01-01',\
        'valueQuantity':{'value':60,'unit':'bpm','system':'http://unitsofmeasure.org','code':'@'}
        """
    private static let profile = """
        'url':'urn:p','name':'P','status':'draft','kind':'resource','abstract':false,'type':'Patient','derivation':'constraint',\
        'baseDefinition':'http://hl7.org/fhir/StructureDefinition/Patient','differential':{'element':[{'id':'Patient.@','path':'Patient.@'}]}
        """
    private static let parameter =
        "'url':'urn:p','name':'P','status':'draft','description':'d','code':'p','type':'token'"

    /// The type, its members, a valid and an invalid text for `@`, and a part of the message.
    private static let cases: [[String]] = [
        [
            "Patient", "'maritalStatus':{'coding':[{'system':'@','code':'x'}]}", "urn:s", "local",
            "absolute",
        ],
        [
            "Patient", "'maritalStatus':{'coding':[{'system':'@','code':'x'}]}", "urn:s",
            "http://hl7.org/fhir/ValueSet/x", "value set",
        ],
        [
            "Basic",
            "'code':{'coding':[{'system':'http://hl7.org/fhir/administrative-gender','code':'@'}]}",
            "male", "m", "has no code",
        ],
        ["Patient", "'identifier':[{'system':'@'}]", "urn:s", "MRN", "absolute"],
        [
            "Patient", "'name':[{'period':{'start':'2024-03-01','end':'@'}}]", "2024-04", "2024-03",
            "per-1",
        ],
        ["Patient", div, "#top", "#end", "no anchor"],
        ["Patient", div, "http://a.example/a%20b", "http://a.example/a b", "not a URL"],
        ["Observation", pulse, "/min", "/s", "heartrate"],
        ["Bundle", document, "Composition/c", "Composition/d", "No chain"],
        [
            "Bundle",
            "'type':'collection','entry':[{@'resource':{'resourceType':'Patient','id':'p'}}]",
            "'fullUrl':'urn:p',", "", "needs a fullUrl",
        ],
        [
            "Bundle",
            "'type':'collection','entry':[{'fullUrl':'http://a.example/Patient/p','resource':{'resourceType':'Patient'@}}]",
            ",'id':'p'", "", "disagrees",
        ],
        [
            "Bundle",
            "'type':'searchset','entry':[{'fullUrl':'urn:p','resource':{'resourceType':'Patient'@}}]",
            ",'id':'p'", "", "needs its id",
        ],
        ["Measure", "'status':'draft','library':['@']", "urn:l", "Library/l", "relative"],
        [
            "CodeSystem",
            "'status':'draft','content':'complete','count':@,'concept':[{'code':'a','concept':[{'code':'b'}]}]",
            "2", "1", "count",
        ],
        ["CodeSystem", "'status':'draft','content':'@'", "fragment", "supplement", "supplements"],
        [
            "CodeSystem",
            "'status':'draft','content':'complete','property':[{'code':'p','type':'@'}],'concept':[{'code':'a','property':[{'code':'p','valueCode':'x'}]}]",
            "code", "string", "declared",
        ],
        ["ValueSet", "'status':'draft','url':'@'", "urn:v", "urn:v|1", "version"],
        [
            "ValueSet",
            "'status':'draft','compose':{'include':[{'system':'urn:s','filter':[{'property':'p','op':'exists','value':'@'}]}]}",
            "true", "1", "filter takes",
        ],
        [
            "Questionnaire",
            "'status':'draft','item':[{'linkId':'a','type':'string'},{'linkId':'b','type':'string','enableWhen':[{'question':'@','operator':'exists','answerBoolean':true}]}]",
            "a", "b", "linkId",
        ],
        [
            "SearchParameter", "\(parameter),'base':['Patient'],'expression':'@'", "Patient.active",
            "Patient.(", "not FHIRPath",
        ],
        [
            "SearchParameter",
            "\(parameter),'base':['@'],'derivedFrom':'http://hl7.org/fhir/SearchParameter/Patient-active'",
            "Patient", "Group", "derived",
        ],
        ["StructureDefinition", profile, "gender", "sex", "no element"],
    ]

    @Test func eachRule() async throws {
        try await withIndexedFHIR { fhir in
            for row in Self.cases {
                func issues(_ request: String, _ text: String, _ severity: JSONValue) async throws
                    -> [String]
                {
                    let reply = try await fhir.run(
                        "POST \(request) {'resourceType':'\(row[0])',\(row[1].replacing("@", with: text))}"
                    )
                    #expect(reply.status / 100 == 2, "\(row): \(reply.issue)")
                    return (reply.body["issue"]?.array ?? []).filter { $0["severity"] == severity }
                        .compactMap { $0["diagnostics"]?.string }
                }
                #expect(try await issues("$validate", row[2], "error") == [])
                #expect(
                    try await issues("$validate", row[3], "error").map { $0.contains(row[4]) } == [
                        true
                    ], "\(row)")
                let warnings = try await issues(
                    "\(row[0]) Prefer:return=OperationOutcome", row[3], "warning")
                #expect(warnings.contains { $0.contains(row[4]) }, "\(row)")
            }
        }
    }

    @Test(arguments: [("/min", false), ("/s", true)]) func aPlainWriteGetsAHeader(
        unit: String, warns: Bool
    ) async throws {
        try await withIndexedFHIR { fhir in
            let reply = try await fhir.run(
                "POST Observation {'resourceType':'Observation',\(Self.pulse.replacing("@", with: unit))}"
            )
            #expect(
                reply.status == 201 && (reply.headers[HTTPField.Name("Warning")!] != nil) == warns)
        }
    }
}
