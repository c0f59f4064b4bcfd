import FHIRDatabase
import JSON
import Synchronization
import Testing

/// Canonical URLs with versions, and `_revinclude=*` for references that are not literal.
@Suite struct CanonicalSearchTests {
    private static let nhs = "'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000018'"
    private static let local = FHIRClient.base + "/Questionnaire/phq"
    private static let resources = """
        Questionnaire/one 'url':'urn:q','version':'1.0'
        Questionnaire/two 'url':'urn:q','version':'2.0'
        Questionnaire/bare 'url':'urn:q'
        Questionnaire/here 'url':'\(local)','version':'3'
        CodeSystem/c 'url':'urn:c','version':'1.2','meta':{'profile':['urn:p|1.2']}
        QuestionnaireResponse/first 'questionnaire':'urn:q|1.0'
        QuestionnaireResponse/second 'questionnaire':'urn:q|2.0'
        QuestionnaireResponse/any 'questionnaire':'urn:q'
        QuestionnaireResponse/near 'questionnaire':'\(local)|3'
        CarePlan/plan 'instantiatesCanonical':['urn:q|2.0']
        Library/lib 'relatedArtifact':[{'type':'depends-on','resource':'urn:q|1.0'}]
        Patient/p 'identifier':[{\(nhs)}]
        Flag/logical 'subject':{'identifier':{\(nhs)}}
        Flag/labelled 'subject':{'reference':'Patient/p'},'meta':{'security':[{'code':'R'}]}
        """

    @Test(arguments: [(false, nil), (true, nil), (true, 4)] as [(Bool, Int?)])
    func versionsAndIncludes(isIndexed: Bool, partitions: Int?) async throws {
        let rules = """
            Questionnaire?url=urn:q -> bare one two
            Questionnaire?url=urn:q|2.0 -> two
            Questionnaire?url=urn:q|2 ->
            Questionnaire?url=urn:q|1.0,urn:q|2.0 -> one two
            Questionnaire?url:below=urn:q|2 -> two
            Questionnaire?url:above=urn:q|1.0.5 -> one
            Questionnaire?_filter=url eq urn:q|2.0 -> two
            CodeSystem?system=urn:c|1.2 -> c
            CodeSystem?_profile:below=urn:p|1 -> c
            ?_type=CodeSystem,Questionnaire&url=urn:c|1.2 -> c
            QuestionnaireResponse?questionnaire.url=urn:q|2.0 -> any second
            QuestionnaireResponse?questionnaire=\(Self.local)|3 -> near
            QuestionnaireResponse?questionnaire=\(Self.local)|4 ->
            QuestionnaireResponse?questionnaire._id=here -> near
            QuestionnaireResponse?_id=near&_include=* -> +here near
            Questionnaire?_id=one&_revinclude=* -> +any +first +lib one
            Questionnaire?_id=two&_revinclude=* -> +any +plan +second two
            Questionnaire?_id=here&_revinclude=* -> +near here
            CarePlan?_include=*&_revinclude:iterate=* -> +any +second +two plan
            Patient?_revinclude=* -> +labelled +logical p
            """
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(isIndexed: isIndexed, storing: [Self.resources]) { fhir, _ in
                for rule in rules.split(separator: "\n") {
                    let arrow = try #require(rule.firstRange(of: " ->"))
                    let found = try await fhir.ids(String(rule[..<arrow.lowerBound]))
                    #expect(
                        found.split(separator: " ").sorted()
                            == rule[arrow.upperBound...].split(separator: " "), "\(rule)")
                }
                try await fhir.expect(
                    "200 PUT Questionnaire?url=urn:q|2.0 {'resourceType':'Questionnaire','url':'urn:q','version':'2.0'}"
                )
            }
        }
    }

    @Test(arguments: [nil, 4]) func theWildcardKeepsToTheScopesAndThePolicy(partitions: Int?)
        async throws
    {
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(storing: [Self.resources]) { admin, gatekeeper in
                gatekeeper.state.withLock { $0.policy = .enforced }
                let planner = admin.with("system/Questionnaire.rs system/CarePlan.rs")
                try await planner.expect(rules: "Questionnaire?_id=two&_revinclude=* -> two +plan")
                try await admin.with("user/*.rs").expect(
                    rules: "Patient?_revinclude=* -> p +logical")
            }
        }
    }
}
