import FHIRValidation
import JSON
import Testing

private let extended = "{'extension':[{'url':'urn:x','valueString':'a'}]}"

@Suite struct StructureTests {
    static let shapes: [Case] = [
        Case("Patient", "'name':[{'given':['Ada','May']}],'active':true"),
        Case("Patient", "'dateOfBirth':'1984'", at: "dateOfBirth", "no element 'dateOfBirth'"),
        Case("Patient", "'birthdate':'1984'", at: "birthdate", "use 'birthDate'"),
        Case("Patient", "'a b':1", at: "`a b`", "no element"),
        Case("Patient", "'name':[{'resourceType':'x'}]", at: "name[0].resourceType", "no element"),
        Case("Patient", "'name':{'text':'a'}", at: "name", "must be an array"),
        Case("Patient", "'gender':['male']", at: "gender", "does not repeat"),
        Case("Patient", "'name':[]", at: "name", "empty array"),
        Case("Patient", "'name':[{}]", at: "name[0]", "ele-1"),
        Case("Patient", "'name':[{'id':'a'}]", at: "name[0]", "ele-1"),
        Case("Patient", "'name':['Ada']", at: "name[0]", "needs a JSON object"),
        Case("Patient", "'name':[null]", at: "name[0]", "null"),
        Case("Patient", "'name':[{'given':['a',['b']]}]", at: "name[0].given[1]", "an array"),
        Case("Patient", "'name':[{'given':['a','']}]", at: "name[0].given[1]", "empty"),
        Case("Patient", "'birthDate':null", at: "birthDate", "null"),
        Case("Patient", "'active':'true'", at: "active", "Remove the quotes"),
        Case("Patient", "'birthDate':1984", at: "birthDate", "JSON string"),
        Case("Patient", "'id':'a_b'", at: "id", "not a valid id"),
        Case("Patient", "'link':[{'type':'seealso'}]", at: "link[0].other", "required"),
        Case("Observation", "'status':'final'", at: "code", "Observation.code is required"),
        Case("Patient", "'deceasedString':'yes'", at: "deceasedString", "deceasedBoolean"),
        Case(
            "Patient", "'deceasedBoolean':true,'deceasedDateTime':'2020'", at: "deceased",
            "deceased[x]"),
        Case(
            "Patient", "'multipleBirthInteger':1.5", at: "multipleBirth.ofType(integer)",
            "whole number"),
    ]

    static let primitiveExtensions: [Case] = [
        Case("Patient", "'_birthDate':\(extended)"),
        Case("Patient", "'_birthDate':{'id':'a'},'birthDate':'1984'"),
        Case("Patient", "'deceasedBoolean':true,'_deceasedBoolean':\(extended)"),
        Case("Patient", "'name':[{'given':['a',null],'_given':[null,\(extended)]}]"),
        Case("Patient", "'name':[{'_given':[\(extended)]}]"),
        Case("Patient", "'_birthDate':{'id':'a'}", at: "birthDate", "ele-1"),
        Case("Patient", "'birthDate':'1984','_birthDate':{}", at: "birthDate", "needs an object"),
        Case("Patient", "'birthDate':'1984','_birthDate':null", at: "birthDate", "null"),
        Case("Patient", "'_birthDate':{'value':'1984'}", at: "birthDate.value", "no element"),
        Case("Patient", "'_name':[\(extended)]", at: "_name", "Only primitive"),
        Case("Patient", "'name':[{'text':'a','_id':\(extended)}]", at: "name[0]._id", "Only"),
        Case(
            "Patient", "'deceasedBoolean':true,'_deceasedDateTime':\(extended)", at: "deceased",
            "only one"),
        Case(
            "Patient", "'name':[{'given':['a','b'],'_given':[\(extended)]}]", at: "name[0].given",
            "differ in length"),
        Case(
            "Patient", "'name':[{'given':['a',null],'_given':[\(extended),null]}]",
            at: "name[0].given[1]", "null"),
        Case(
            "Patient", "'_active':{'extension':[{'url':'x','valueCode':'a'}]}",
            at: "active.extension[0].url", "absolute"),
        Case(
            "Patient", "'extension':[{'url':'urn:x','extension':[{'url':'x','valueCode':'a'}]}]"),
    ]

    static let bindings: [Case] = [
        Case("Patient", "'gender':'M'", at: "gender", "male, female, other, unknown"),
        Case("Patient", "'_gender':\(extended)", at: "gender", "cannot replace"),
        Case("Patient", "'maritalStatus':{'coding':[{'system':'urn:x','code':'any'}]}"),
        Case("Binary", "'contentType':'text/plain; charset=utf-8'"),
        Case("Binary", "'contentType':'json'", at: "contentType", "MIME"),
        Case("Invoice", "'status':'draft','totalNet':{'currency':'GBP'}"),
        Case(
            "Invoice", "'status':'draft','totalNet':{'currency':'£'}", at: "totalNet.currency",
            "ISO"),
        allergy(
            "'coding':[{'system':'urn:x','code':'a'},{'system':'\(clinical)','code':'active'}]"),
        allergy("'coding':[{'system':'\(clinical)','code':'gone'}]", at: "clinicalStatus"),
        allergy("'coding':[{'system':'urn:x','code':'active'}]", at: "clinicalStatus"),
        allergy("'text':'active'", at: "clinicalStatus"),
    ]

    private static let clinical =
        "http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical"

    private static func allergy(_ status: String, at location: String? = nil) -> Case {
        Case(
            "AllergyIntolerance", "'patient':{'display':'Ada'},'clinicalStatus':{\(status)}",
            at: location, "No coding")
    }

    @Test(arguments: shapes + primitiveExtensions + bindings)
    func reportsTheElement(example: Case) throws { try example.check() }

    @Test(arguments: [
        "[]", "null", "{}", "{'resourceType':1}", "{'resourceType':'patient'}",
        "{'resourceType':'DomainResource'}", "{'resourceType':'HumanName'}",
    ])
    func rejectsValuesThatAreNotResources(text: String) throws {
        #expect(validator.validate(try json(text)).errors.map(\.location) == ["Resource"])
    }

    @Test func warningsDoNotRejectAndCanBeSkipped() throws {
        let patient = try json(
            "{'resourceType':'Patient','name':[{'text':' ','family':'a\\u0000'}]}")
        let result = validator.validate(patient)
        #expect(result.isValid)
        #expect(
            result.issues.map(\.location)
                == ["Patient.name[0].text", "Patient.name[0].family", "Patient"])
        #expect(validator.validate(patient, warnings: false).issues == [])
    }

    @Test func rulesThatOfficialExamplesBreakOnlyWarn() throws {
        let bundle = try json(
            """
            {'resourceType':'Bundle','type':'collection','implicitRules':'urn:oid:x',
             'identifier':{'system':'urn:ietf:rfc:3986','value':'1.2'},
             'entry':[{'fullUrl':'http://a/Binary/1',
                       'resource':{'resourceType':'Binary','id':'2','contentType':'a/b'}}]}
            """)
        let result = validator.validate(bundle)
        #expect(result.isValid)
        #expect(
            result.issues.map(\.location)
                == ["Bundle.implicitRules", "Bundle.identifier.value", "Bundle.entry[0].fullUrl"])
    }

    @Test func outcomesAreValidResources() throws {
        let result = validator.validate(try json("{'resourceType':'Patient','gender':'M'}"))
        let issue = result.operationOutcome["issue"]?.array?.first
        #expect(issue?["severity"] == "error" && issue?["code"] == "code-invalid")
        #expect(issue?["expression"] == ["Patient.gender"])
        #expect(validator.validate(result.operationOutcome).errors == [])
        let clean = validator.validate(["resourceType": "Parameters"])
        #expect(clean.issues == [] && validator.validate(clean.operationOutcome).errors == [])
    }
}
