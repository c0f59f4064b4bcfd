import Testing

/// Chains that begin at `Bundle.composition` or `Bundle.message` follow references to other entries.
@Suite struct BundleChainTests {
    private static func entry(_ url: String, _ type: String, _ members: String) -> String {
        "{'fullUrl':'\(url)','resource':{'resourceType':'\(type)',\(members)}}"
    }

    private static func person(_ url: String, _ number: Int) -> String {
        entry(url, "Patient", "'id':'p','identifier':[{'system':'urn:n','value':'\(number)'}]")
    }

    private static func document(_ id: String, _ url: String, about: String, _ others: String...)
        -> String
    {
        let first = entry(url, "Composition", "'id':'c\(id)','subject':{'reference':'\(about)'}")
        return
            "Bundle/\(id) 'type':'document','entry':[\(([first] + others).joined(separator: ","))]"
    }

    private static let resources: [String] = [
        "Patient/p 'identifier':[{'system':'urn:n','value':'9'}]",
        "Composition/curn 'title':'Unrelated'",
        document("urn", "urn:uuid:1", about: "urn:uuid:2", person("urn:uuid:2", 7)),
        document(
            "rest", "http://o/Composition/crest", about: "Patient/p",
            person("http://third/Patient/p", 6), person("http://o/Patient/p", 7)),
        document("loose", "urn:uuid:1", about: "Patient/p", person("urn:uuid:2", 8)),
        document("outside", "urn:uuid:1", about: "Patient/p"),
        document(
            "own", "\(FHIRClient.base)/Composition/cown", about: "Patient/p",
            person("\(FHIRClient.base)/Patient/p", 5)),
        document("dangling", "urn:uuid:1", about: "urn:uuid:2", person("urn:uuid:3", 7)),
        "Bundle/message 'type':'message','entry':["
            + entry("urn:uuid:1", "MessageHeader", "'focus':[{'reference':'urn:uuid:2'}]") + ","
            + entry("urn:uuid:2", "Encounter", "'subject':{'reference':'http://o/Patient/p'}") + ","
            + person("http://o/Patient/p", 7) + "]",
    ]

    static let rules = """
        Bundle?composition.subject:Patient.identifier=urn:n|7 -> urn rest
        Bundle?composition.patient.identifier=8 -> loose
        Bundle?composition.subject.identifier=6 ->
        Bundle?composition.patient.identifier=5 -> own
        Bundle?composition.patient.identifier=9 -> outside own
        Bundle?composition.title=unrelated ->
        Bundle?composition._id=curn -> urn
        Bundle?message.focus:Encounter.patient.identifier=7 -> message
        Bundle?message.focus:Patient.identifier=7 ->
        """

    @Test(arguments: [true, false]) func referencesResolveInTheBundle(isIndexed: Bool) async throws
    {
        try await withFHIR { fhir in
            if isIndexed { try await fhir.index() }
            try await fhir.store(Self.resources.joined(separator: "\n"))
            try await fhir.expect(rules: Self.rules)
        }
    }
}
