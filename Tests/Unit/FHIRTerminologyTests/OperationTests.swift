import FHIRTerminology
import JSON
import Testing

private let nameUse = "url=http://hl7.org/fhir/ValueSet/name-use"

@Suite struct OperationTests {
    let terminology: Terminology

    init() throws {
        let rules = "'compose':{'include':[{'system':'urn:d'},{'system':'urn:missing'}]}"
        terminology = try drugs([valueSet("urn:v", rules)])
    }

    @Test func expandFiltersAndPages() throws {
        func codes(_ text: String) throws -> [String] { try terminology.codes(nameUse + text) }
        #expect(
            try codes("") == [
                "usual", "official", "temp", "nickname", "anonymous", "old", "maiden",
            ])
        #expect(try codes("&offset=5&count=1") == ["old"])
        #expect(try codes("&filter=MARRIAGE name") == ["maiden"])
        #expect(try terminology.expansion(nameUse + "&count=0")["contains"] == nil)
        #expect(try terminology.expansion(nameUse + "&count=0")["total"] == 7)
    }

    @Test(arguments: [
        ("count=1", TerminologyError.Kind.invalid), ("\(nameUse)&count=-1", .invalid),
        ("\(nameUse)&count=1&count=2", .invalid), ("\(nameUse)&activeOnly=yes", .invalid),
        ("\(nameUse)&date=2020", .notSupported), ("url=urn:none", .notFound),
        ("\(nameUse)&valueSetVersion=9", .notFound), ("valueSet=text", .invalid),
    ])
    func expandRejectsBadParameters(text: String, kind: TerminologyError.Kind) {
        #expect(
            failure { try terminology.expansion(text) } == kind)
    }

    @Test func lookupReturnsTheRequestedProperties() throws {
        let result = try terminology.perform(
            .lookup,
            query("system=urn:d&code=penicillin&property=parent"))
        let expected = try json(
            """
            [{'name':'name','valueString':'Drugs'},{'name':'version','valueString':'2'},
             {'name':'display','valueString':'Pénicilline G'},
             {'name':'code','valueCode':'penicillin'},{'name':'system','valueUri':'urn:d'},
             {'name':'property','part':[
               {'name':'code','valueCode':'parent'},{'name':'value','valueCode':'antibiotic'}]}]
            """)
        #expect(result["parameter"] == expected)
        #expect(failure { try terminology.perform(.lookup, query("coding=urn:d|x")) } == .notFound)
        #expect(failure { try terminology.perform(.lookup, query("code=x")) } == .invalid)
    }

    @Test(arguments: [
        ("code=aspirin", true), ("coding=urn:d|aspirin", true), ("coding=urn:d|x", false),
        ("coding=urn:other|aspirin", false), ("code=drug&abstract=false", false),
        ("code=drug", true), ("code=penicillin&display=pénicilline g", true),
        ("code=penicillin&display=Penisilin", true), ("code=penicillin&display=Aspirin", false),
    ])
    func validateCodeChecksCodeAndDisplay(text: String, isValid: Bool) throws {
        for result in [
            try terminology.perform(.validateInValueSet, query("url=urn:v&" + text)),
            try terminology.perform(.validateInCodeSystem, query("url=urn:d&" + text)),
        ] {
            #expect(result["parameter"]?.array?.first?["valueBoolean"] == .bool(isValid))
        }
    }

    @Test func oneValidCodingIsEnoughAndAnOpenResultNamesItsCause() throws {
        func validate(_ code: String) throws -> JSONValue {
            let body = try json(
                """
                {'resourceType':'Parameters','parameter':[{'name':'url','valueUri':'urn:v'},
                 {'name':'codeableConcept','valueCodeableConcept':{'coding':[
                   {'system':'urn:missing','code':'a'},{'system':'urn:d','code':'\(code)'}]}}]}
                """)
            return try terminology.perform(
                .validateInValueSet, OperationParameters(parameters: body["parameter"]?.array ?? [])
            )
        }
        #expect(try validate("aspirin")["parameter"]?.array?.first?["valueBoolean"] == true)
        #expect(try validate("x").output("result") == "false")
        #expect(try validate("x").output("x-caused-by-unknown-system") == "urn:missing")
    }
}
