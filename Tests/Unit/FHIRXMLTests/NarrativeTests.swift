import FHIRValidation
import JSON
import Testing

private let xhtml = "http://www.w3.org/1999/xhtml"

@Suite struct NarrativeTests {
    static let exact = [
        "<div xmlns='\(xhtml)'/>",
        "<div\n xmlns=\"\(xhtml)\" xml:lang='en'> a &quot;&#160;&amp;é\n<td></td><br /> </div>",
        "<div xmlns='\(xhtml)'><div title='/>'><!-- </div> --><![CDATA[</div>]]><?a <b>?></div></div>",
        "<div xmlns='\(xhtml)'>a\r\nb</div>",
    ]

    private func resource(div: String) -> JSONValue {
        ["resourceType": "Patient", "text": ["div": .string(div)]]
    }

    @Test(arguments: exact, [false, true]) func roundTripsExactly(div: String, pretty: Bool) throws
    {
        let entry: JSONValue = ["resource": resource(div: div)]
        let bundle: JSONValue = ["resourceType": "Bundle", "entry": [entry, entry]]
        #expect(try FHIRXML.read(FHIRXML.write(bundle, pretty: pretty)) == bundle)
    }

    @Test(arguments: [
        (
            "<text xmlns:h='\(xhtml)'><h:div xml:lang='en'><h:p a='&#10;'>&lt;<![CDATA[&]]></h:p>"
                + "<!--c--><h:br/></h:div></text>",
            "<div xmlns=\"\(xhtml)\" xml:lang=\"en\"><p a=\"&#10;\">&lt;&amp;</p><!--c--><br/></div>"
        ),
        (
            "<text xmlns:h='\(xhtml)'><div xmlns='\(xhtml)'><h:b/></div></text>",
            "<div xmlns=\"\(xhtml)\"><b/></div>"
        ),
        (
            "<f:text xmlns:f='http://hl7.org/fhir' xmlns='\(xhtml)'><div id='a'/></f:text>",
            "<div xmlns=\"\(xhtml)\" id=\"a\"/>"
        ),
        (
            "\r\n<!-- <a> --><text><div xmlns='\(xhtml)'>a\r\nb\rc</div></text>",
            "<div xmlns='\(xhtml)'>a\nb\nc</div>"
        ),
    ])
    func readingGivesTextThatStandsAlone(xml: String, div: String) throws {
        #expect(try FHIRXML.read(patient(xml: xml)) == resource(div: div))
    }

    @Test(arguments: ["<svg xmlns='urn:x'/>", "<p xmlns:x='urn:x' x:a='b'/>", "<p xmlns=''/>"])
    func readingRejectsOtherNamespaces(content: String) {
        let bytes = patient(xml: "<text><div xmlns='\(xhtml)'>\(content)</div></text>")
        let error = #expect(throws: FHIRXMLError.self) { try FHIRXML.read(bytes) }
        #expect(error?.path == "Patient.text.div")
    }

    @Test(arguments: [
        "<div><b>a</b></div>",
        "<?xml version='1.0'?>\n<div xmlns='\(xhtml)'><b>a</b></div>\n",
        "<h:div xmlns:h='\(xhtml)'><b>a</b></h:div>",
    ])
    func writingGivesOneXHTMLElement(div: String) throws {
        let expected = "<text><div xmlns='\(xhtml)'><b>a</b></div></text>"
        #expect(try writtenContent(resource(div: div)) == expected)
    }

    @Test(arguments: [
        "", "plain text", "<p xmlns='\(xhtml)'/>", "<div xmlns='urn:x'/>", "<div>&nbsp;</div>",
        "<div xmlns='\(xhtml)'/></text><active value='true'/><text>", "<!DOCTYPE div><div/>",
    ])
    func writingRejects(div: String) {
        let error = #expect(throws: FHIRXMLError.self) {
            try FHIRXML.write(resource(div: div), pretty: false)
        }
        #expect(error?.kind == .unwritable && error?.path == "Patient.text.div")
    }
}
