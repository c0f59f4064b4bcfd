import FHIRProfiles
import FHIRTerminology
import FHIRValidation
import JSON
import Testing

@Suite struct ElementRuleTests {
    @Test func cardinalityIsInheritedAndReachesIntoDataTypes() throws {
        let base = try profile("urn:base", "Patient", "Patient.name 'min':1,'max':'2'")
        let derived = try profile(
            "urn:p", "Patient", base: "urn:base",
            """
            Patient.name 'max':'*'
            Patient.name.family 'min':1,'maxLength':3
            Patient.name.family.value 'min':1
            """)
        try expect(
            [derived, base],
            [
                "'name':[{'family':'Zoë'}]": "", "'id':'a'": "Patient.name",
                "'name':[{'family':'A'},{'family':'B'},{'family':'C'}]": "Patient.name",
                "'name':[{'family':'A'},{'text':'B'}]": "Patient.name[1].family",
                "'name':[{'_family':{'id':'a'}}]": "Patient.name[0].family",
                "'name':[{'family':'Long'}]": "Patient.name[0].family",
            ])
    }

    @Test func fixedValuesAreExactAndPatternsAllowMore() throws {
        let coding = "{'system':'urn:s','code':'a'}"
        let definition = try profile(
            "urn:p", "Observation",
            """
            Observation.code 'patternCodeableConcept':{'coding':[\(coding)]}
            Observation.method 'fixedCodeableConcept':{'coding':[\(coding)]}
            Observation.value[x] 'fixedString':'10:00:00'
            """)
        try expect(
            [definition],
            [
                "'code':{'text':'t','coding':[{'code':'b'},\(coding)]}": "",
                "'code':{'coding':[{'system':'urn:s'},{'code':'a'}]}": "Observation.code",
                "'method':{'coding':[{'code':'a','system':'urn:s'}]}": "",
                "'method':{'text':'t','coding':[\(coding)]}": "Observation.method",
                "'method':{'coding':[\(coding),\(coding)]}": "Observation.method",
                "'valueString':'10:00:00'": "",
                "'valueTime':'10:00:00'": "Observation.value.ofType(time)",
            ])
    }

    @Test func rangesCompareNumbersDatesAndUnits() throws {
        func mass(_ value: String, _ unit: String) -> String {
            "{'value':\(value),'system':'http://unitsofmeasure.org','code':'\(unit)'}"
        }
        let definition = try profile(
            "urn:p", "Observation",
            """
            Observation.effectiveDateTime 'minValueDateTime':'2000-01-01'
            Observation.valueQuantity 'maxValueQuantity':\(mass("1", "g"))
            Observation.valueInteger 'minValueInteger':2,'maxValueInteger':10
            """)
        try expect(
            [definition],
            [
                "'valueQuantity':\(mass("1000", "mg")),'effectiveDateTime':'2000-01-01'": "",
                "'valueQuantity':\(mass("1001", "mg"))": "Observation.value.ofType(Quantity)",
                "'valueQuantity':\(mass("1", "m"))": "?Observation.value.ofType(Quantity)",
                "'valueInteger':2": "", "'valueInteger':1": "Observation.value.ofType(integer)",
                "'valueString':'a'": "Observation.value.ofType(string)",
                "'effectiveDateTime':'1999'": "Observation.effective.ofType(dateTime)",
            ])
    }

    @Test func typeProfilesAndReferenceTargets() throws {
        let definition = try profile(
            "urn:p", "Observation",
            """
            Observation.identifier 'type':[{'code':'Identifier','profile':['urn:a','urn:b']}]
            Observation.subject 'type':[{'code':'Reference','targetProfile':['urn:patient']}]
            Observation.focus 'type':[{'code':'Reference','targetProfile':['urn:missing']}]
            """)
        try expect(
            [
                definition, profile("urn:patient", "Patient", ""),
                profile("urn:a", "Identifier", "Identifier.system 'min':1"),
                profile("urn:b", "Identifier", "Identifier.use 'min':1"),
            ],
            [
                "'identifier':[{'use':'old'},{'value':'1'}]": "Observation.identifier[1]",
                "'subject':{'reference':'Patient/1'}": "",
                "'subject':{'reference':'Group/1'}": "Observation.subject",
                "'subject':{'reference':'#g'},'contained':[{'resourceType':'Group','id':'g'}]":
                    "Observation.subject",
                "'focus':[{'reference':'Group/1'}]": "?Observation.focus[0]",
            ])
    }

    @Test func bindingsWarnIfTheTerminologyIsMissing() throws {
        let valueSet = try json(
            """
            {'resourceType':'ValueSet','url':'urn:v','compose':{'include':[
             {'system':'urn:s','concept':[{'code':'a'}]},{'system':'urn:missing'}]}}
            """)
        let definition = try profile(
            "urn:p", "Observation",
            """
            Observation.code 'binding':{'strength':'required','valueSet':'urn:v'}
            Observation.method 'binding':{'strength':'extensible','valueSet':'urn:v'}
            Observation.category 'binding':{'strength':'required'}
            """)
        let (good, bad) = ("{'system':'urn:s','code':'a'}", "{'system':'urn:s','code':'b'}")
        try expect(
            [definition, valueSet],
            [
                "'code':{'coding':[\(bad),\(good)]},'method':{'text':'t'}": "",
                "'code':{'coding':[\(bad)]}": "Observation.code",
                "'code':{'text':'t'}": "Observation.code",
                "'code':{'coding':[{'system':'urn:missing','code':'b'}]}": "?Observation.code",
                "'method':{'coding':[\(bad)]}": "?Observation.method",
                "'category':[{'coding':[\(good)]}]": "Observation.category[0]",
            ])
    }

    @Test func constraintsMustBeTrue() throws {
        func rule(_ expression: String, _ severity: String = "error") -> String {
            "'constraint':[{'key':'k','severity':'\(severity)','expression':'\(expression)'}]"
        }
        let definition = try profile(
            "urn:p", "Patient",
            """
            Patient.name \(rule("family.startsWith(%resource.id)"))
            Patient.gender \(rule("memberOf(`urn:missing`)"))
            Patient.telecom \(rule("rank > 1", "warning"))
            Patient.address \(rule("(("))
            """)
        try expect(
            [definition],
            [
                "'id':'A','name':[{'family':'Ab'},{'family':'B'},{'text':'A'}]":
                    "Patient.name[1] Patient.name[2]",
                "'gender':'male'": "?Patient.gender",
                "'telecom':[{'rank':2},{'rank':1}]": "?Patient.telecom[1]",
                "'address':[{'city':'A'}]": "?Patient.address[0]",
            ])
    }

    @Test func anExtensionThatR4MisplacesIsAllowedAnywhere() throws {
        let url = core + "structuredefinition-normative-version"
        let definition = try profile(
            url, "Extension",
            more: "'context':[{'type':'element','expression':'StructureDefinition'}],",
            "Extension.value[x] 'type':[{'code':'code'}]")
        try expect(
            [profile("urn:p", "Patient", ""), definition],
            [
                "'extension':[{'url':'\(url)','valueCode':'4.0.0'}]": "",
                "'extension':[{'url':'\(url)','valueBoolean':true}]":
                    "Patient.extension[0].value.ofType(boolean)",
            ])
    }

    @Test func extensionsFollowTheirDefinitions() throws {
        let complex = try profile(
            "urn:e", "Extension",
            more: "'context':[{'type':'element','expression':'HumanName.given'}],",
            """
            Extension 'max':'1'
            Extension.extension:part 'min':1
            Extension.extension:part.url 'fixedUri':'part'
            Extension.extension:part.value[x] 'type':[{'code':'boolean'}]
            Extension.url 'fixedUri':'urn:e'
            """)
        let part = "{'url':'part','valueBoolean':true}"
        let good = "{'url':'urn:e','extension':[\(part)]}"
        func given(_ items: String) -> String { "'name':[{'_given':[{'extension':[\(items)]}]}]" }
        let at = "Patient.name[0].given[0].extension"
        try expect(
            [profile("urn:p", "Patient", ""), complex],
            [
                given(good): "", given(good + "," + good): at + "[1]",
                given("{'url':'urn:e'}"): at + "[0].extension",
                given("{'url':'urn:e','extension':[{'url':'part','valueCode':'a'}]}"):
                    at + "[0].extension[0].value.ofType(code)",
                given("{'url':'urn:e','extension':[\(part),{'url':'typo','valueCode':'a'}]}"):
                    at + "[0].extension[1]",
                given("{'url':'urn:unknown','valueCode':'a'}"): "?" + at + "[0]",
                "'extension':[\(good)]": "Patient.extension[0]",
                "'extension':[{'url':'\(core)patient-cadavericDonor','valueBoolean':true}]": "",
                "'modifierExtension':[{'url':'\(core)patient-cadavericDonor','valueBoolean':true}]":
                    "Patient.modifierExtension[0]",
            ])
    }

    @Test func declaredProfilesApplyToNestedResources() throws {
        let validator = ProfileValidator(
            source: InMemoryDefinitions([try profile("urn:p", "Patient", "Patient.active 'min':1")])
        )
        let bundle = try json(
            """
            {'resourceType':'Bundle','entry':[{'resource':{'resourceType':'Flag',
             'meta':{'profile':['urn:unknown','urn:p']},
             'contained':[{'resourceType':'Patient','meta':{'profile':['urn:p']}}]}}]}
            """)
        let flag = "Bundle.entry[0].resource"
        #expect(
            try validator.validate(bundle, profiles: ["urn:unknown"]).summary
                == "Bundle \(flag) \(flag).contained[0].active ?\(flag).meta.profile[0]")
    }
}
