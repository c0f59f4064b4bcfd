import FHIRDatabase
import FHIRServer
import JSON
import Synchronization
import Testing

/// No route shows or names a resource without the caller's policy and an audit entry (decision 0050).
@Suite struct DoorTests {
    private static let resources = """
        Patient/ada
        Practitioner/gp
        Practitioner/psychiatrist
        Observation/open 'subject':{'reference':'Patient/ada'},'performer':[{'reference':'Practitioner/gp'}],'meta':{'tag':[{'code':'routine'}]}
        Observation/closed 'subject':{'reference':'Patient/ada'},'performer':[{'reference':'Practitioner/psychiatrist'}],'meta':{'security':[{'code':'R'}],'tag':[{'code':'detained'}]}
        Composition/letter 'subject':{'reference':'Patient/ada'},'section':[{'entry':[{'reference':'Observation/open'}]}]
        """

    private func withRecords(
        _ partitions: Int?, isIndexed: Bool = true,
        _ test: @Sendable (FHIRClient, TestGatekeeper) async throws -> Void
    ) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(
                isIndexed: isIndexed, storing: [Self.resources], { $0.checksReferences = true }
            ) { admin, gatekeeper in
                gatekeeper.state.withLock { ($0.policy, $0.audits) = (.enforced, true) }
                try await test(admin, gatekeeper)
            }
        }
    }

    private func text(of line: String, for client: FHIRClient) async throws -> String {
        String(decoding: try await client.run(line).text, as: UTF8.self)
    }

    @Test(arguments: [nil, 4]) func aNamedReferrerIsScreenedAndAudited(partitions: Int?)
        async throws
    {
        try await withRecords(partitions) { admin, gatekeeper in
            let user: FHIRClient = admin.with("user/*.cruds")
            for request in ["GET Practitioner/ID/$validate?mode=delete", "DELETE Practitioner/ID"] {
                let named = try await text(of: request.replacing("ID", with: "gp"), for: user)
                #expect(named.contains("Observation/open refers to it"), "\(request)")
                #expect(gatekeeper.takeEvents().contains { $0.hasSuffix("@ada") }, "\(request)")
                let hidden = try await text(
                    of: request.replacing("ID", with: "psychiatrist"), for: user)
                #expect(hidden.contains("nother resource refers to it"), "\(request): \(hidden)")
                #expect(!gatekeeper.takeEvents().contains { $0.contains("@ada") }, "\(request)")
            }
        }
    }

    @Test(arguments: [nil, 4], [true, false])
    func metaListsNoLabelOfAHiddenResource(partitions: Int?, isIndexed: Bool) async throws {
        try await withRecords(partitions, isIndexed: isIndexed) { admin, _ in
            for line in ["GET Observation/$meta", "GET $meta"] {
                let shown = try await text(of: line, for: admin.with("user/*.rs"))
                #expect(shown.contains("routine") && !shown.contains("detained"), "\(shown)")
                let all = try await text(of: line, for: admin)
                #expect(all.contains("detained"), "\(all)")
            }
        }
    }

    @Test(arguments: [nil, 4]) func everyRouteToAResourceAuditsIt(partitions: Int?) async throws {
        try await withRecords(partitions) { admin, gatekeeper in
            let patch = "[{'op':'add','path':'/status','value':'final'}]"
            let ownTag =
                "{'resourceType':'Parameters','parameter':[{'name':'meta','valueMeta':{'tag':[{'code':'routine'}]}}]}"
            for line in [
                "GET Observation/open", "GET Observation?_tag=routine", "GET _history",
                "GET Observation/open/_history", "GET Patient/ada/$everything",
                "GET Practitioner?_revinclude=Observation:performer", "GET Observation/open/$meta",
                "GET Observation/open/$validate", "GET Composition/letter/$document",
                "POST Observation/open/$meta-add \(ownTag)",
                "POST Observation If-None-Exist:_id=open {'resourceType':'Observation'}",
                "POST / " + bundleText("transaction", "GET Observation/open", "GET Patient/ada"),
                "PATCH Observation/open \(patch)", "PATCH Observation?_id=open \(patch)",
            ] {
                try await admin.with("user/*.cruds").expect("200 \(line)")
                let reads: [String] = gatekeeper.takeEvents().filter { $0.hasPrefix("read") }
                #expect(
                    reads.contains { $0.contains(" Observation/open ") && $0.hasSuffix("@ada") },
                    "\(line): \(reads)")
            }
        }
    }
}
