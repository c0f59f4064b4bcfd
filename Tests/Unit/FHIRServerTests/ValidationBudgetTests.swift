import FHIRDatabase
import FHIRServer
import JSON
import Testing

/// All validation of one request shares one budget, and the next request has its own.
@Suite struct ValidationBudgetTests {
    private static let profile = "urn:example:profile"

    private func withBudget(
        validation: ValidationMode = .strict, _ test: @Sendable (FHIRClient) async throws -> Void
    ) async throws {
        try await withIndexedFHIR(
            { ($0.limits.validationStepsMax, $0.validation) = (20_000, validation) }, test)
    }

    private func bundle(_ type: String, of resource: JSONValue, to url: String, count: Int)
        -> JSONValue
    {
        let entry: JSONValue = [
            "resource": resource, "request": ["method": "POST", "url": .string(url)],
        ]
        return [
            "resourceType": "Bundle", "type": .string(type),
            "entry": .array(Array(repeating: entry, count: count)),
        ]
    }

    private func isTooCostly(_ outcome: JSONValue?) -> Bool {
        let issue = outcome?["issue"]?.array?.first
        return issue?["code"] == "too-costly"
            && issue?["diagnostics"]?.string?.contains("more than 20000 steps") == true
    }

    /// The request succeeds alone, but 40 of them in a batch do not.
    private func expectShared(_ resource: JSONValue, to url: String, _ fhir: FHIRClient)
        async throws
    {
        let batch = try await fhir.post("", bundle("batch", of: resource, to: url, count: 40))
        #expect(isTooCostly(batch.entries.last?["response"]?["outcome"]), "\(url)")
        let alone = try await fhir.post(url, resource)
        #expect(alone.status < 300, "\(alone.issue)")
    }

    @Test func theEntriesOfABundleShareTheBudget() async throws {
        let names = Array(repeating: JSONValue.string("Ada"), count: 1_000)
        let patient: JSONValue = ["resourceType": "Patient", "name": [["given": .array(names)]]]
        try await withBudget { fhir in
            let reply = try await fhir.post(
                "", bundle("transaction", of: patient, to: "Patient", count: 40))
            #expect(reply.status == 422 && isTooCostly(reply.body))
            #expect(try await fhir.get("Patient").entries.isEmpty)
            try await expectShared(patient, to: "Patient", fhir)
        }
    }

    @Test func constraintsOfProfilesCount() async throws {
        let names = Array(repeating: JSONValue.string("Ada"), count: 30)
        let patient: JSONValue = [
            "resourceType": "Patient", "meta": ["profile": [.string(Self.profile)]],
            "name": [["given": .array(names)]],
        ]
        try await withBudget { fhir in
            try await fhir.store(
                "StructureDefinition/p 'url':'\(Self.profile)','name':'P','status':'active',"
                    + "'kind':'resource','abstract':false,'type':'Patient','derivation':'constraint',"
                    + "'baseDefinition':'http://hl7.org/fhir/StructureDefinition/Patient',"
                    + "'differential':{'element':[{'id':'Patient','path':'Patient','constraint':"
                    + "[{'key':'p-1','severity':'error','human':'Quadratic.',"
                    + "'expression':'name.given.all(%resource.name.given.all(exists()))'}]}]}")
            try await expectShared(patient, to: "Patient", fhir)
        }
    }

    @Test func rulesOfValueSetsCount() async throws {
        let rules = (0..<700).map { "{'system':'urn:s\($0)','concept':[{'code':'a'}]}" }
        let request = try json(
            #"{"resourceType":"Parameters","parameter":[{"name":"code","valueCode":"a"},"#
                + #"{"name":"system","valueUri":"urn:s699"}]}"#)
        try await withBudget(validation: .off) { fhir in
            try await fhir.store(
                "ValueSet/v 'status':'active','compose':{'include':[\(rules.joined(separator: ","))]}"
            )
            try await expectShared(request, to: "ValueSet/v/$validate-code", fhir)
        }
    }
}
