import FHIRSearch
import JSON
import Testing

/// The terms of a resource must not depend on whether its content is in the bucket.
@Suite struct ContentParameterTests {
    @Test(arguments: [
        "descendants()", "children()", "descendants().ofType(string)",
        "content.attachment.children()",
        "descendants().ofType(base64Binary)", "descendants().ofType(Extension).value",
        "descendants().extension.url", "descendants().where($this.length() > 9)",
        "repeat(children())",
    ])
    func aParameterMayNotReachContent(expression: String) {
        #expect(Self.problem(expression)?.contains("document bucket") == true)
    }

    @Test(arguments: [
        "descendants().ofType(code)", "descendants().ofType(Attachment).title",
        "descendants().display",
        "descendants().ofType(Extension).where(url = 'urn:a').value",
        "descendants().extension('urn:a').value",
        "description.where(%resource.descendants().where(code = 'a').exists())",
    ])
    func aParameterMayNarrowItsDescendants(expression: String) {
        #expect(Self.problem(expression) == nil)
    }

    private static func problem(_ expression: String) -> String? {
        Parameter.problem(withDefinition: [
            "resourceType": "SearchParameter", "status": "active", "code": "any",
            "base": ["DocumentReference"], "type": "string", "expression": .string(expression),
        ])?.description
    }
}
