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

    func expand(_ text: String) throws -> JSONValue {
        try #require(terminology.expandOperation(query(text), timestamp: "2024")["expansion"])
    }

    @Test func expandFiltersAndPages() throws {
        func codes(_ text: String) throws -> [String]? {
            try expand(nameUse + text)["contains"]?.array?.compactMap { $0["code"]?.string }
        }
        #expect(
            try codes("") == [
                "usual", "official", "temp", "nickname", "anonymous", "old", "maiden",
            ])
        #expect(try codes("&offset=5&count=1") == ["old"])
        #expect(try codes("&filter=MARRIAGE name") == ["maiden"])
        #expect(try codes("&count=0") == nil)
        #expect(try expand(nameUse + "&count=0")["total"] == 7)
    }

    @Test(arguments: [
        ("count=1", TerminologyError.Kind.invalid), ("\(nameUse)&count=-1", .invalid),
        ("\(nameUse)&count=1&count=2", .invalid), ("\(nameUse)&activeOnly=yes", .invalid),
        ("\(nameUse)&date=2020", .notSupported), ("url=urn:none", .notFound),
        ("\(nameUse)&valueSetVersion=9", .notFound), ("valueSet=text", .invalid),
    ])
    func expandRejectsBadParameters(text: String, kind: TerminologyError.Kind) {
        #expect(
            failure { try terminology.expandOperation(query(text), timestamp: "2024") } == kind)
    }

    @Test func lookupReturnsTheRequestedProperties() throws {
        let result = try terminology.lookupOperation(
            query("system=urn:d&code=penicillin&property=parent"))
        let expected = try json(
            """
            [{'name':'name','valueString':'Drugs'},{'name':'version','valueString':'2'},
             {'name':'display','valueString':'Pénicilline G'},{'name':'property','part':[
               {'name':'code','valueCode':'parent'},{'name':'value','valueCode':'antibiotic'}]}]
            """)
        #expect(result["parameter"] == expected)
        #expect(failure { try terminology.lookupOperation(query("coding=urn:d|x")) } == .notFound)
        #expect(failure { try terminology.lookupOperation(query("code=x")) } == .invalid)
    }

    @Test(arguments: [
        ("code=aspirin", true), ("coding=urn:d|aspirin", true), ("coding=urn:d|x", false),
        ("coding=urn:other|aspirin", false), ("code=drug", false),
        ("code=drug&abstract=true", true), ("code=penicillin&display=pénicilline  g", true),
        ("code=penicillin&display=Penisilin", true), ("code=penicillin&display=Aspirin", false),
    ])
    func validateCodeChecksCodeAndDisplay(text: String, isValid: Bool) throws {
        for result in [
            try terminology.validateCodeInValueSet(query("url=urn:v&" + text)),
            try terminology.validateCodeInCodeSystem(query("url=urn:d&" + text)),
        ] {
            #expect(result["parameter"]?.array?.first?["valueBoolean"] == .bool(isValid))
        }
    }

    @Test func oneValidCodingIsEnoughAndAnOpenResultIsAnError() throws {
        func validate(_ code: String) throws -> JSONValue {
            let body = try json(
                """
                {'resourceType':'Parameters','parameter':[{'name':'url','valueUri':'urn:v'},
                 {'name':'codeableConcept','valueCodeableConcept':{'coding':[
                   {'system':'urn:missing','code':'a'},{'system':'urn:d','code':'\(code)'}]}}]}
                """)
            return try terminology.validateCodeInValueSet(OperationParameters(resource: body))
        }
        #expect(try validate("aspirin")["parameter"]?.array?.first?["valueBoolean"] == true)
        #expect(failure { try validate("x") } == .notFound)
    }
}
