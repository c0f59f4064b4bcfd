import JSON
import Testing

@Suite struct SlicingTests {
    func identifiers(_ rules: String, _ more: String = "") throws -> [JSONValue] {
        let lines = """
            Patient.identifier \(slicing("value", "system", rules))
            Patient.identifier:a 'min':1,'max':'2'
            Patient.identifier:a.system 'fixedUri':'urn:a'
            Patient.identifier:b 'patternIdentifier':{'system':'urn:b'}
            Patient.identifier:b.value 'min':1
            \(more)
            """
        return [try profile("urn:p", "Patient", lines)]
    }

    let a = "{'system':'urn:a'}"
    let b = "{'system':'urn:b','value':'1'}"
    let c = "{'system':'urn:c'}"

    @Test func openClosedAndOrdered() throws {
        try expect(
            identifiers("'rules':'open'"),
            [
                "'identifier':[\(c),\(b),\(a)]": "", "'identifier':[\(b)]": "Patient.identifier",
                "'identifier':[\(a),\(a),\(a)]": "Patient.identifier",
                "'identifier':[\(a),{'system':'urn:b'}]": "Patient.identifier[1].value",
            ])
        try expect(
            identifiers("'rules':'closed','ordered':true"),
            [
                "'identifier':[\(a),\(b)]": "", "'identifier':[\(b),\(a)]": "Patient.identifier[1]",
                "'identifier':[\(a),\(c)]": "Patient.identifier[1]",
            ])
        try expect(
            identifiers("'rules':'openAtEnd'"),
            ["'identifier':[\(a),\(c)]": "", "'identifier':[\(c),\(a)]": "Patient.identifier[1]"])
    }

    @Test func aDerivedProfileReslices() throws {
        let derived = try profile(
            "urn:q", "Patient", base: "urn:p",
            """
            Patient.identifier:a \(slicing("exists", "period"))
            Patient.identifier:a/current 'min':1
            Patient.identifier:a/current.period 'max':'0'
            Patient.identifier:a/past 'min':0
            Patient.identifier:a/past.period 'min':1
            Patient.identifier:a/past.use 'min':1
            """)
        let past = "{'system':'urn:a','period':{'end':'2000'}"
        try expect(
            [derived] + identifiers("'rules':'open'"),
            [
                "'identifier':[\(a),\(past),'use':'old'}]": "",
                "'identifier':[\(c),\(past),'use':'old'}]": "Patient.identifier",
                "'identifier':[\(a),\(past)}]": "Patient.identifier[1].use",
            ])
    }

    @Test func anExplicitTypeSliceLeavesOtherTypesOpen() throws {
        let lines = "Observation.value[x]:valueQuantity.unit 'min':1"
        try expect(
            [profile("urn:p", "Observation", lines)],
            [
                "'valueString':'a'": "",
                "'valueQuantity':{'value':1}": "Observation.value.ofType(Quantity).unit",
            ])
    }

    @Test(arguments: ["type", "profile"])
    func bundleEntriesByTypeOrProfile(kind: String) throws {
        let definition = try profile(
            "urn:p", "Bundle",
            """
            Bundle.entry \(slicing(kind, "resource"))
            Bundle.entry:patient 'min':1
            Bundle.entry:patient.resource 'type':[{'code':'Patient','profile':['urn:active']}]
            """)
        try expect(
            [definition, profile("urn:active", "Patient", "Patient.active 'min':1")],
            [
                "'entry':[{'resource':{'resourceType':'Patient','active':true}}]": "",
                "'entry':[{'resource':{'resourceType':'Flag'}}]": "Bundle.entry",
                "'entry':[{'resource':{'resourceType':'Patient'}}]":
                    kind == "type" ? "Bundle.entry[0].resource.active" : "Bundle.entry",
            ])
    }

    @Test func discriminatorsFollowReferences() throws {
        let definition = try profile(
            "urn:p", "List",
            """
            List.entry \(slicing("pattern", "item.resolve().code", "'rules':'closed'"))
            List.entry:a 'min':1
            List.entry:a.item 'type':[{'code':'Reference','targetProfile':['urn:a']}]
            """)
        func list(_ text: String) -> String {
            "'entry':[{'item':{'reference':'#f'}}],"
                + "'contained':[{'resourceType':'Flag','id':'f','code':{'text':'\(text)'}}]"
        }
        try expect(
            [
                definition,
                profile("urn:a", "Flag", "Flag.code 'patternCodeableConcept':{'text':'a'}"),
            ],
            [
                list("a"): "", list("b"): "List.entry[0] List.entry",
                "'entry':[{'item':{'reference':'Flag/1'}}]": "?List.entry[0]",
            ])
    }

    @Test func discriminatorsUseBindingsAndExtensions() throws {
        let definition = try profile(
            "urn:p", "Patient",
            """
            Patient.name \(slicing("value", "extension(`\(core)language`).value", "'rules':'closed'"))
            Patient.name:welsh.extension:l 'type':[{'code':'Extension','profile':['\(core)language']}]
            Patient.name:welsh.extension:l.value[x] 'fixedCode':'cy'
            Patient.telecom \(slicing("value", "use"))
            Patient.telecom:any 'max':'1'
            Patient.telecom:any.use 'binding':{'valueSet':'http://hl7.org/fhir/ValueSet/address-use'}
            """)
        func name(_ code: String) -> String {
            "'name':[{'extension':[{'url':'\(core)language','valueCode':'\(code)'}]}]"
        }
        let languages = try json(
            "{'resourceType':'CodeSystem','url':'urn:ietf:bcp:47','concept':"
                + "[{'code':'cy'},{'code':'en'}]}")
        try expect(
            [definition, languages],
            [
                name("cy"): "", name("en"): "Patient.name[0]",
                "'telecom':[{'use':'home'},{'use':'mobile'}]": "",
                "'telecom':[{'use':'home'},{'use':'work'}]": "Patient.telecom",
            ])
    }

    @Test func aContentReferenceHasItsOwnRules() throws {
        let lines = "Questionnaire.item.text 'min':1\nQuestionnaire.item.item.prefix 'min':1"
        try expect(
            [profile("urn:p", "Questionnaire", lines)],
            [
                "'item':[{'text':'a','item':[{'prefix':'1','item':[{'linkId':'c'}]}]}]": "",
                "'item':[{'text':'a','item':[{'text':'b'}]}]":
                    "Questionnaire.item[0].item[0].prefix",
            ])
    }
}
