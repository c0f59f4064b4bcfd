import FHIRProfiles
import FHIRTerminology
import FHIRValidation
import JSON
import Testing

private let uk = "https://fhir.hl7.org.uk/StructureDefinition/"

private let patient = """
    {'resourceType':'Patient','meta':{'profile':['\(uk)UKCore-Patient']},
     'extension':[
      {'url':'\(uk)Extension-UKCore-EthnicCategory','valueCodeableConcept':{'coding':[
        {'system':'https://fhir.hl7.org.uk/CodeSystem/UKCore-EthnicCategoryEngland','code':'A'}]}},
      {'url':'\(uk)Extension-UKCore-DeathNotificationStatus','extension':[
        {'url':'deathNotificationStatus','valueCodeableConcept':{'text':'Informal'}},
        {'url':'systemEffectiveDate','valueDateTime':'2020-01-01'}]},
      {'url':'\(core)patient-birthPlace','valueAddress':{'city':'Leeds'}}],
     'identifier':[{'system':'urn:local','value':'7'},
       {'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000018'}],
     'birthDate':'1984-01-31','_birthDate':{'extension':[
       {'url':'\(core)patient-birthTime','valueDateTime':'1984-01-31T10:00:00Z'}]}}
    """

private func code(_ loinc: String, _ snomed: String, _ text: String) -> String {
    "'code':{'coding':[{'system':'http://loinc.org','code':'\(loinc)','display':'\(text)'},"
        + "{'system':'http://snomed.info/sct','code':'\(snomed)'}],'text':'\(text)'}"
}

private func pressure(_ value: Int) -> String {
    "'valueQuantity':{'value':\(value),'unit':'millimeter of mercury',"
        + "'system':'http://unitsofmeasure.org','code':'mm[Hg]'}"
}

private let bloodPressure = """
    {'resourceType':'Observation','status':'final',
     'meta':{'profile':['\(uk)UKCore-Observation-VitalSigns-BloodPressure','\(core)bp']},
     'category':[{'coding':[{'code':'vital-signs',
       'system':'http://terminology.hl7.org/CodeSystem/observation-category'}]}],
     \(code("85354-9", "75367002", "Blood pressure")),
     'subject':{'reference':'Patient/ada'},'effectiveDateTime':'2024-01-01','component':[
      {\(code("8480-6", "271649006", "Systolic blood pressure")),\(pressure(120))},
      {\(code("8462-4", "271650006", "Diastolic blood pressure")),\(pressure(80))}]}
    """

private let immunization = """
    {'resourceType':'Immunization','meta':{'profile':['\(uk)UKCore-Immunization']},
     'status':'completed','vaccineCode':{'text':'MMR'},'patient':{'reference':'Patient/ada'},
     'occurrenceDateTime':'2024-01-01'}
    """

/// A valid resource, a text in it, its replacement, and the locations of the errors.
private let mutations: [(String, String, String, String)] = [
    (patient, ",'value':'9990000018'", "", "Patient.identifier[1].value"),
    (patient, "urn:local", "https://fhir.nhs.uk/Id/nhs-number", "Patient.identifier"),
    (
        patient, "'valueAddress':{'city':'Leeds'}", "'valueString':'Leeds'",
        "Patient.extension[2].value.ofType(string)"
    ),
    (
        patient, "'valueDateTime':'2020-01-01'", "'valueDate':'2020-01-01'",
        "Patient.extension[1].extension[1].value.ofType(date)"
    ),
    (
        patient, "{'url':'deathNotificationStatus','valueCodeableConcept':{'text':'Informal'}},",
        "",
        "Patient.extension[1].extension"
    ),
    (
        patient, "birthPlace','valueAddress':{'city':'Leeds'}", "birthTime','valueDateTime':'1984'",
        "Patient.extension[2]"
    ),
    (patient, "UKCore-Patient", "UKCore-Encounter", "Patient"),
    (bloodPressure, "'final'", "'amended'", "Observation.status"),
    (bloodPressure, "'subject':{'reference':'Patient/ada'},", "", "Observation.subject"),
    (bloodPressure, "Patient/ada", "Group/ward", "Observation.subject"),
    (
        bloodPressure, "80,'unit':'millimeter of mercury'", "80,'unit':'kPa'",
        "Observation.component[1].value.ofType(Quantity).unit"
    ),
    (
        bloodPressure, "'text':'Diastolic blood pressure'", "'text':'Other'",
        "Observation.component[1]"
    ),
    (
        bloodPressure, ",{'system':'http://snomed.info/sct','code':'271649006'}", "",
        "Observation.component[0].code.coding"
    ),
    (immunization, "completed", "not-done", "Immunization"),
]

@Suite(.enabled(if: SharedData.isPresent, "needs ../shared beside the checkout"))
struct UKCoreTests {
    static let definitions = Result { try SharedData.resources(in: "ukcore") }
    static let cache = ProfileCache()
    let source: InMemoryDefinitions

    init() throws { source = InMemoryDefinitions(try Self.definitions.get()) }

    func errors(_ resource: JSONValue) throws -> [ValidationIssue] {
        try ProfileValidator(source: source, cache: Self.cache).validate(resource).errors
    }

    @Test func everyDefinitionGetsASnapshot() throws {
        let all = try Self.definitions.get().filter { $0["resourceType"] == "StructureDefinition" }
        #expect(all.count == 153)
        for (index, definition) in all.enumerated() {
            #expect(throws: Never.self) {
                let result = try Profiles(source: source).addingSnapshot(to: definition)
                // Validating a snapshot is slow in a debug build.
                guard index % 8 == 0 else { return }
                let issues = ResourceValidator().validate(result, warnings: false).errors
                #expect(issues == ResourceValidator().validate(definition, warnings: false).errors)
            }
        }
    }

    @Test(arguments: [patient, bloodPressure, immunization])
    func validResourcesPass(text: String) throws {
        #expect(ResourceValidator().validate(try json(text)).errors == [])
        #expect(try errors(json(text)) == [])
    }

    @Test(arguments: mutations.indices)
    func mutatedResourcesFailAtTheRightLocation(index: Int) throws {
        let (text, old, new, expected) = mutations[index]
        let found = try errors(json(text.replacing(old, with: new)))
        #expect(ValidationResult(found).summary == expected, "\(found)")
    }

    @Test func theExamplesOfR4MeetTheirProfilesAndExtensions() throws {
        let examples = try SharedData.resources(in: "r4-examples")
        #expect(examples.count > 300)
        // This example names a part of an extension `uri`; the definition names it `url`.
        for example in examples where example["id"] != "hla-1" {
            #expect(try errors(example) == [], "\(example["id"]?.string ?? "")")
        }
    }
}
