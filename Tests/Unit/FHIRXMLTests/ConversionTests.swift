import FHIRValidation
import Foundation
import JSON
import Testing

func patient(xml content: String) -> [UInt8] {
    Array("<Patient xmlns=\"http://hl7.org/fhir\">\(content)</Patient>".utf8)
}

func patient(json members: String) throws -> JSONValue {
    try json("{'resourceType':'Patient',\(members)}")
}

/// The compact XML inside the root element, with `'` for `"`.
func writtenContent(_ resource: JSONValue) throws -> String {
    let text = String(decoding: try FHIRXML.write(resource, pretty: false), as: UTF8.self)
    let head = #"<?xml version="1.0" encoding="UTF-8"?><Patient xmlns="http://hl7.org/fhir">"#
    #expect(text.hasPrefix(head) && text.hasSuffix("</Patient>"))
    return text.dropFirst(head.count).dropLast(10).replacingOccurrences(of: "\"", with: "'")
}

@Suite struct ConversionTests {
    /// The members of a Patient and the same content in XML.
    static let pairs: [(String, String)] = [
        (
            "'gender':'male','active':false,'id':'a'",
            "<id value='a'/><active value='false'/><gender value='male'/>"
        ),
        (
            "'multipleBirthInteger':-2,'deceasedBoolean':true",
            "<deceasedBoolean value='true'/><multipleBirthInteger value='-2'/>"
        ),
        (
            "'extension':[{'valueDecimal':1.50,'url':'u','id':'e'},{'url':'v','valueDecimal':1E-22}]",
            "<extension id='e' url='u'><valueDecimal value='1.50'/></extension>"
                + "<extension url='v'><valueDecimal value='1E-22'/></extension>"
        ),
        ("'_birthDate':{'id':'b'},'birthDate':'1970'", "<birthDate id='b' value='1970'/>"),
        (
            "'_gender':{'extension':[{'url':'u','valueCode':'c'}]}",
            "<gender><extension url='u'><valueCode value='c'/></extension></gender>"
        ),
        (
            "'name':[{'given':['a',null,'c'],'_given':[null,{'id':'b'},null],'_prefix':[{'id':'p'}]}]",
            "<name><given value='a'/><given id='b'/><given value='c'/><prefix id='p'/></name>"
        ),
        (
            #"'name':[{'text':' a\tb\r\n<&>\"é😀 '}]"#,
            "<name><text value=' a&#9;b&#13;&#10;&lt;&amp;&gt;&quot;é😀 '/></name>"
        ),
        (
            "'contained':[{'resourceType':'Basic'},{'resourceType':'Bundle','entry':[{'resource':"
                + "{'resourceType':'Binary','id':'b'}}]}]",
            "<contained><Basic/></contained><contained><Bundle><entry><resource><Binary>"
                + "<id value='b'/></Binary></resource></entry></Bundle></contained>"
        ),
    ]

    @Test(arguments: pairs) func bothDirections(members: String, xml: String) throws {
        let resource = try patient(json: members)
        #expect(try writtenContent(resource) == xml)
        #expect(try FHIRXML.read(patient(xml: xml)).canonical == resource.canonical)
    }

    @Test func prettyLayout() throws {
        let bytes = try FHIRXML.write(patient(json: "'name':[{'family':'F'}]"), pretty: true)
        let expected = """
            <?xml version="1.0" encoding="UTF-8"?>
            <Patient xmlns="http://hl7.org/fhir">
              <name>
                <family value="F"/>
              </name>
            </Patient>

            """
        #expect(String(decoding: bytes, as: UTF8.self) == expected)
    }

    @Test func syntaxWithoutMeaningIsIgnored() throws {
        let text =
            "\u{FEFF}<?xml version='1.0'?>\r\n<?style a?><f:Patient xmlns:f='http://hl7.org/fhir' "
            + "xmlns:s='http://www.w3.org/2001/XMLSchema-instance' s:schemaLocation='a b'>\r\n"
            + "<!-- c --><f:multipleBirthInteger value='+2'> </f:multipleBirthInteger></f:Patient>"
        #expect(try FHIRXML.read(Array(text.utf8)) == patient(json: "'multipleBirthInteger':2"))
    }

    @Test(arguments: [
        ("<dateOfBirth value='1'/>", "Patient: unknown element 'dateOfBirth'"),
        ("<active xmlns='' value='true'/>", "must be in the namespace http://hl7.org/fhir"),
        ("<text><div>a</div></text>", "must be in the namespace http://www.w3.org/1999/xhtml"),
        ("<name value='a'/>", "Patient.name[0]: unknown attribute 'value'"),
        ("<name family='a'/>", "unknown attribute 'family'"),
        ("<gender xml:id='a' value='male'/>", "from another namespace"),
        ("<contained><Basic id='a'/></contained>", "unknown attribute 'id'"),
        ("<extension><url value='u'/></extension>", "'url' must be an attribute"),
        ("<gender>male</gender>", "Patient.gender: text is not allowed"),
        ("<![CDATA[a]]>", "text is not allowed"),
        ("<gender/>", "needs a 'value' attribute"),
        ("<gender value='a'/><gender value='b'/>", "'gender' cannot repeat"),
        ("<deceasedBoolean value='true'/><deceasedDateTime value='1970'/>", "'deceased[x]' cannot"),
        ("<name/><gender value='a'/><name/>", "it must precede 'gender'"),
        ("<active value='1'/>", "not a valid boolean"),
        ("<multipleBirthInteger value='1.0'/>", "not a valid integer"),
        ("<multipleBirthInteger value='01'/>", "not a valid integer"),
        ("<multipleBirthInteger value='+-1'/>", "not a valid integer"),
        ("<extension><valueDecimal value='.5'/></extension>", "not a valid decimal"),
        ("<extension><valueDecimal value='true'/></extension>", "not a valid decimal"),
        ("<contained/>", "a resource is missing"),
        ("<contained><Basic/><Basic/></contained>", "only one resource"),
        ("<contained><Resource/></contained>", "unknown resource type 'Resource'"),
        ("<contained><Basic xmlns='urn:x'/></contained>", "must be in the namespace"),
        ("<name>", "mismatched tag"),
        ("<gender value='&nbsp;'/>", "undefined entity"),
    ])
    func readingRejects(xml: String, phrase: String) {
        let error = #expect(throws: FHIRXMLError.self) { try FHIRXML.read(patient(xml: xml)) }
        #expect(error?.kind == .malformed && error?.line == 1)
        #expect(error?.description.contains(phrase) == true)
    }

    @Test func errorsHaveOnePosition() {
        func message(_ bytes: [UInt8]) -> String? {
            #expect(throws: FHIRXMLError.self) { try FHIRXML.read(bytes) }?.description
        }
        #expect(
            message(patient(xml: "\n<name/><name>\r\n  <nick/></name>"))
                == "Patient.name[1]: unknown element 'nick' at line 3, column 3")
        #expect(message([]) == "no element found at line 1, column 1")
        #expect(message(Array("<!DOCTYPE a><a/>".utf8))?.hasPrefix("a DOCTYPE") == true)
    }

    @Test(arguments: [
        ("'name':{'given':'a'}", "<name><given value='a'/></name>"),
        ("'gender':['a','b']", "<gender value='a'/><gender value='b'/>"),
        ("'active':'yes','gender':1", "<active value='yes'/><gender value='1'/>"),
        ("'id':'a','gender':null,'name':[],'photo':[null]", "<id value='a'/>"),
        (
            "'deceasedDateTime':'x','deceasedBoolean':true",
            "<deceasedBoolean value='true'/><deceasedDateTime value='x'/>"
        ),
        (
            "'name':[{'given':['a'],'_given':[null,{'id':'b'}]}]",
            "<name><given value='a'/><given id='b'/></name>"
        ),
    ])
    func invalidResourcesWithAnXMLForm(members: String, xml: String) throws {
        #expect(try writtenContent(patient(json: members)) == xml)
    }

    @Test(arguments: [
        ("'dateOfBirth':'1'", "Patient: unknown element 'dateOfBirth'"),
        (#"'a\u0000':1"#, "Patient: unknown element 'a?'"),
        ("'_name':[{'id':'a'}]", "Patient: unknown element '_name'"),
        ("'extension':[{'_url':{'id':'a'}}]", "Patient.extension[0]: unknown element '_url'"),
        ("'name':[{'resourceType':'a'}]", "Patient.name[0]: unknown element"),
        ("'name':[{},'a']", "Patient.name[1]: a HumanName must be an object"),
        ("'name':[{'given':[['a']]}]", "Patient.name[0].given[0]: a primitive"),
        ("'name':[{'given':['a','b'],'_given':{'id':'c'}}]", "Patient.name[0].given: the values"),
        ("'_gender':'a'", "Patient.gender: '_gender' must hold an object"),
        (#"'gender':'a\u0008'"#, "Patient.gender: the value has a character"),
        (#"'name':[{'id':'\uffff'}]"#, "Patient.name[0].id: the value has a character"),
        ("'contained':[{'id':'a'}]", "Patient.contained[0]: a resource must"),
    ])
    func writingRejects(members: String, start: String) throws {
        let resource = try patient(json: members)
        let error = #expect(throws: FHIRXMLError.self) { try FHIRXML.write(resource, pretty: true) }
        #expect(error?.kind == .unwritable && error?.description.hasPrefix(start) == true)
    }

    @Test func nestingIsLimitedToWhatJSONCanStore() async {
        let outcomes = await onSmallStack {
            [99, 100].map { levels -> Bool? in
                let names = (0..<levels - 1).map { $0 % 2 == 0 ? "identifier" : "assigner" }
                let all = ["managingOrganization"] + names
                let bytes = patient(
                    xml: all.map { "<\($0)>" }.joined() + all.reversed().map { "</\($0)>" }.joined()
                )
                do throws(FHIRXMLError) { _ = try FHIRXML.read(bytes) } catch {
                    return error.kind == .tooCostly ? nil : false
                }
                return fuzzFHIRXML(bytes)
            }
        }
        #expect(outcomes == [true, nil])
    }

    @Test func damagedInput() throws {
        var generator = SplitMix(state: 1)
        let documents = (Self.pairs.map(\.1) + NarrativeTests.exact.map { "<text>\($0)</text>" })
            .map(patient(xml:))
        let resources = try documents.map { try FHIRXML.read($0) }
        let alphabet = Array("<>/'\"&; \r1a-!?".utf8)
        for round in 0..<2_000 {
            var bytes = generator.pick(documents)
            bytes[generator.pick(Array(bytes.indices))] = generator.pick(alphabet)
            #expect(fuzzFHIRXML(bytes), "round \(round)")
            let resource = generator.pick(resources)
            #expect(fuzzFHIRXML(generator.damage(resource).serialized()), "round \(round)")
        }
    }
}
