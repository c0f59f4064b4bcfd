import FHIRCore
import FHIRValidation
import JSON
import Testing

private let urn = "urn:uuid:c757873d-ec9a-4326-a141-556f43239520"

@Suite struct ReferenceTests {
    private static func employer(_ members: String, at child: String? = nil, _ phrase: String = "")
        -> Case
    {
        Case(
            "Patient", "'managingOrganization':{\(members)}",
            at: child.map { "managingOrganization." + $0 }, phrase)
    }

    static let targets: [Case] = [
        employer("'reference':'Organization/1/_history/2','type':'Organization'"),
        employer("'reference':'Organization?identifier=https://a.example/b|c'"),
        employer("'reference':'\(urn)'"), employer("'reference':'https://a.example/any/thing'"),
        employer("'reference':'Device/1'", at: "reference", "Use one of: Organization"),
        employer("'reference':'https://a.example/Device/1/_history/2'", at: "reference", "Device"),
        employer("'reference':'Device?identifier=a'", at: "reference", "Device"),
        employer("'reference':'Organisation/1'", at: "reference", "not a reference"),
        employer("'type':'Device','display':'a'", at: "type", "cannot refer"),
        employer("'type':'Firm','display':'a'", at: "type", "not a resource type"),
        employer("'type':'Device','reference':'Organization/1'", at: "type", "agree"),
        employer("'reference':'#a'", at: "reference", "ref-1"),
        employer("'reference':'#'", at: "reference", "ref-1"),
    ]

    private static func contains(
        _ resources: String, at location: String? = nil, _ phrase: String = ""
    ) -> Case {
        Case(
            "Patient", "'managingOrganization':{'reference':'#a'},'contained':[\(resources)]",
            at: location, phrase)
    }

    private static let firm = "'resourceType':'Organization','name':'n'"

    static let contained: [Case] = [
        contains("{\(firm),'id':'a','partOf':{'reference':'#b'}},{\(firm),'id':'b'}"),
        contains("{\(firm),'id':'a'},{'resourceType':'RelatedPerson','patient':{'reference':'#'}}"),
        contains(
            "{'resourceType':'Device','id':'a'}", at: "managingOrganization.reference", "Device"),
        contains("{\(firm),'id':'a','active':1}", at: "contained[0].active", "boolean"),
        contains("{\(firm),'id':'a'},{\(firm),'id':'b'}", at: "contained[1]", "dom-3"),
        contains("{\(firm),'id':'a'},{\(firm),'id':'a'}", at: "contained[1].id", "Two"),
        contains(
            "{\(firm),'id':'a','contained':[{\(firm)}]}", at: "contained[0].contained", "dom-2"),
        contains(
            "{\(firm),'id':'a','meta':{'versionId':'1'}}", at: "contained[0].meta.versionId",
            "dom-4"),
        contains(
            "{\(firm),'id':'a','meta':{'security':[{'code':'R'}]}}",
            at: "contained[0].meta.security", "dom-5"),
        Case(
            "QuestionnaireResponse",
            "'status':'completed','questionnaire':'#q',"
                + "'contained':[{'resourceType':'Questionnaire','id':'q','status':'draft'}]"),
    ]

    private static func bundle(
        _ type: String, _ entries: String, at location: String? = nil, _ phrase: String = ""
    ) -> Case {
        Case("Bundle", "'type':'\(type)','entry':[\(entries)]", at: location, phrase)
    }

    private static func patient(_ reference: String) -> String {
        "'resource':{'resourceType':'Patient','managingOrganization':{'reference':'\(reference)'}}"
    }

    private static func document(author: String, at location: String? = nil) -> Case {
        Case(
            "Bundle",
            "'type':'document','identifier':{'system':'urn:x','value':'1'},"
                + "'timestamp':'2024-03-01T09:30:00Z','entry':[{'fullUrl':'http://a/Composition/1',"
                + "'resource':{'resourceType':'Composition','status':'final','type':{'text':'t'},"
                + "'date':'2024','title':'t','author':[{'reference':'\(author)'}]}},"
                + "{'fullUrl':'http://a/Device/1','resource':{'resourceType':'Device',"
                + "'meta':{'versionId':'2'},'patient':{'reference':'Patient/elsewhere'}}}]",
            at: location, "must include")
    }

    static let nested: [Case] = [
        bundle("collection", "{\(patient(urn))},{'fullUrl':'\(urn)','resource':{\(firm)}}"),
        bundle(
            "collection",
            "{\(patient(urn))},{'fullUrl':'\(urn)','resource':{'resourceType':'Device'}}",
            at: "entry[0].resource.managingOrganization.reference", "Device"),
        bundle(
            "collection",
            "{\(patient("#a"))},{'resource':{\(firm),'partOf':{'reference':'#a'},'contained':[{\(firm),'id':'a'}]}}",
            at: "entry[0].resource.managingOrganization.reference", "ref-1"),
        bundle("collection", "{'resource':{'id':'a'}}", at: "entry[0].resource", "resourceType"),
        bundle(
            "collection", "{'fullUrl':'a','resource':{\(firm)}}", at: "entry[0].fullUrl", "absolute"
        ),
        bundle(
            "transaction",
            "{'fullUrl':'urn:uuid:1','resource':{\(firm)},'request':{'method':'POST','url':'Organization'}}"
        ),
        bundle(
            "searchset", "{'resource':{\(firm)},'search':{'mode':'outcome'}}",
            at: "entry[0].search.mode", "OperationOutcome"),
        Case(
            "Bundle",
            "'type':'searchset','link':[{'relation':'next','url':'a'},{'relation':'next','url':'b'}]",
            at: "link[1]", "only one"),
        document(author: "Device/1"), document(author: "Device/1/_history/2"),
        document(author: "Device/1/_history/3", at: "entry[0].resource.author[0].reference"),
        Case(
            "Parameters",
            "'parameter':[{'name':'a','part':[{'name':'b','resource':{\(firm),'x':1}}]}]",
            at: "parameter[0].part[0].resource.x", "no element"),
    ]

    @Test(arguments: targets + contained + nested)
    func reportsTheElement(example: Case) throws { try example.check() }

    /// A version sends the same text through the general parser.
    @Test func aPlainReferenceParsesAsOneWithAVersion() {
        let ids = [
            "1", "a.B-2", "", "a b", "é", "a_b", String(repeating: "x", count: 64),
            String(repeating: "x", count: 65),
        ]
        for type in [
            "Patient", "MedicinalProductUndesirableEffect", "patient", "Resource", "Patient1", "",
        ] {
            for id in ids {
                var expected = ReferenceTarget("\(type)/\(id)/_history/1")
                if case .relative(let type, let id, _) = expected {
                    expected = .relative(type: type, id: id, version: nil)
                }
                #expect(ReferenceTarget("\(type)/\(id)") == expected)
            }
        }
    }

    @Test func aLinkLeadsToItsResourceWhateverSurroundsIt() {
        let bases: [String: String?] = [
            "": nil, "https://a/r4/": "https://a/r4", "HTTP://a/": "HTTP://a", "/fhir/": "/fhir",
            "./": ".",
        ]
        for (prefix, base) in bases {
            for suffix in ["", "/", "#page=2", "?a=b/c#d", "|1", "/_history/2#p", "/$content?a"] {
                let url: ResourceURL? = ResourceURL("\(prefix)Binary/x\(suffix)")
                #expect(url?.key == Array("Binary/x".utf8) && url?.base == base)
                #expect(url?.version == (suffix.contains("_history") ? "2" : nil))
            }
        }
        for text in ["", "/", "/$a", "#Binary/x", "Binary/", "Binary?a=Binary/x", "MyBinary/x"] {
            #expect(ResourceURL(text) == nil)
        }
    }

    @Test func aLinkIsLocalHoweverItsBaseIsSpelt() {
        let local: [String] = [
            "", "/", "./", "../", "/r4/", "../r4/", "/%724/", "//a/r4/", "HTTPS://A:443/r4/",
            "ssp://a/r4//", "https://a/b/../r4/",
        ]
        for prefix in local + ["/r5/", "/R4/", "https://a/", "https://b/r4/", "https://a:1/r4/"] {
            for path in ["Binary/x", "Binary/%78"] {
                let isLocal: Bool? = ResourceURL(prefix + path)?.isLocal(to: ["https://a/r4"])
                #expect(isLocal == local.contains(prefix), "\(prefix)\(path)")
            }
        }
    }

    @Test func parsesTargets() {
        #expect(ReferenceTarget("Patient/1") == .relative(type: "Patient", id: "1", version: nil))
        #expect(
            ReferenceTarget("https://a/r4/Patient/1/_history/2")
                == .absolute(base: "https://a/r4/", type: "Patient", id: "1", version: "2"))
        #expect(ReferenceTarget("Patient?a=b:c") == .conditional(type: "Patient", query: "a=b:c"))
        for text in ["https://Patient/1", "http://Patient/1", "urn:oid:1.2", "Patient/1#a"] {
            #expect(ReferenceTarget(text) == .opaque)
        }
        for text in [
            "", "/", "1", "Patient/", "/Patient/1", "Patient/a b", "Patient?", "_history/1",
        ] {
            #expect(ReferenceTarget(text) == .malformed)
        }
    }

}
