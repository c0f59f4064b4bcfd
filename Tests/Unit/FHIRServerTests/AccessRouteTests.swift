import AccessModel
import HTTPTypes
import JSON
import Synchronization
import Testing

@testable import FHIRDatabase
@testable import FHIRServer

/// Credentials and type scopes, for every route.
@Suite struct AccessRouteTests {
    /// Every route with every method that it allows, operations included.
    private static func requests() throws -> [(line: String, request: FHIRRequest)] {
        var paths = [
            "", "metadata", ".well-known/smart-configuration", "_search", "_history", "Patient",
            "Patient/_search", "Patient/_history", "Patient/x", "Patient/x/_history",
            "Patient/x/_history/2", "Patient/x/Observation", "Patient/x/*",
            "Patient/x/Observation/_search",
        ]
        for operation in FHIROperation.all + FHIROperation.exportURLs {
            let type = operation.types?[0] ?? "Patient"
            let prefixes: [FHIROperation.Level: String] = [
                .system: "", .type: "\(type)/", .instance: "\(type)/x/",
                .version: "\(type)/x/_history/2/",
            ]
            paths += operation.levels.map { "\(prefixes[$0] ?? "")$\(operation.name)" }
        }
        return try paths.flatMap { path in
            let route = try FHIRRoute(path.split(separator: "/").map(String.init))
            return route.allowedMethods.map {
                (
                    "\($0.rawValue) \(path.isEmpty ? "/" : path)",
                    FHIRRequest(method: $0, route: route, base: "")
                )
            }
        }
    }

    @Test func everyRouteDeclaresItsRequirementAndOnlyTwoArePublic() throws {
        let requests = try Self.requests()
        #expect(requests.filter { $0.request.requirement == nil }.map(\.line) == [])
        #expect(Set(requests.compactMap(\.request.interaction)) == Set(FHIRInteraction.allCases))
        #expect(
            requests.filter { $0.request.requirement == .isPublic }.map(\.line) == [
                "GET metadata", "GET .well-known/smart-configuration",
            ])
    }

    @Test func everyOtherRouteNeedsCredentialsAndAScope() async throws {
        try await withAccess(storing: [], { $0.smart = SMARTConfiguration() }) { admin, _ in
            var anonymous = admin
            anonymous.authorization = nil
            let executed = admin.service.executed
            for (line, request) in try Self.requests() {
                let isPublic = request.requirement == .isPublic
                #expect(try await anonymous.run(line).status == (isPublic ? 200 : 401), "\(line)")
                guard !isPublic, request.requirement != .perEntry else { continue }
                #expect(try await admin.with("openid").run(line).status == 403, "\(line)")
            }
            try await anonymous.expect(
                "401 GET Nonsense/1\n401 PUT metadata\n401 GET Patient?a=%zz")
            #expect(admin.service.executed == executed)
        }
    }

    @Test(arguments: [
        ("r", "GET Patient/ada"), ("r", "GET Patient/ada/_history"), ("r", "GET Patient/ada/$meta"),
        ("r", "GET Patient/ada/$validate"), ("s", "GET Patient"), ("s", "GET Patient/_history"),
        ("s", "POST Patient/_search"), ("s", "GET Patient/ada/$everything"),
        ("s", "GET Patient/$meta"),
        ("c", "POST Patient {'resourceType':'Patient'}"),
        (
            "cs",
            "POST Patient If-None-Exist:family=x {'resourceType':'Patient','name':[{'family':'x'}]}"
        ),
        ("cs", "POST Patient?family=x {'resourceType':'Patient','name':[{'family':'x'}]}"),
        ("u", "PUT Patient/new {'resourceType':'Patient','id':'new'}"),
        ("us", "PUT Patient?family=x {'resourceType':'Patient','name':[{'family':'x'}]}"),
        ("ru", "PATCH Patient/ada [{'op':'add','path':'/active','value':true}]"),
        ("rus", "PATCH Patient?family=ash [{'op':'add','path':'/active','value':true}]"),
        ("d", "DELETE Patient/ada"), ("ds", "DELETE Patient?family=ash"),
    ])
    func anInteractionNeedsExactlyItsPermissions(letters: String, line: String) async throws {
        try await withAccess(storing: [AccessFixture.ada]) { admin, _ in
            for missing in letters {
                let scopes =
                    "user/Patient.\("cruds".filter { $0 != missing }) system/Observation.cruds"
                #expect(try await admin.with(scopes).run(line).status == 403, "without \(missing)")
            }
            let reply = try await admin.with("user/Patient.\(letters)").run(line)
            #expect(reply.status / 100 == 2, "\(reply.issue)")
        }
    }

    @Test func typeScopesBoundSearchesOverSeveralTypes() async throws {
        try await withAccess { admin, _ in
            let patients = admin.with("system/Patient.rs")
            for (query, expected) in [
                ("", "ada ben"), ("_history", "ben ada"), ("Patient/ada/$everything", "ada"),
                ("Patient/ben/*", "ben"), ("Patient?_id=ada&_include=*&_revinclude=*", "ada +ben"),
                ("Patient?_revinclude=Observation:subject", "ada ben"),
                ("Patient?general-practitioner.family=grey", "403"),
                ("Patient?_has:Observation:subject:code=HIV", "403"),
                ("?_type=Patient,Observation", "403"),
                ("Patient/ada/$everything?_type=Observation", "403"),
                ("Patient/ada/Observation", "403"),
            ] {
                #expect(try await patients.ids(query) == expected, "\(query)")
            }
            #expect(try await patients.get("?_summary=count").body["total"] == 2)
            #expect(try await patients.get("$meta").body["parameter"] == nil)
            #expect(try await patients.exported("$export") == "ada ben")
            try await patients.expect(
                """
                403 GET $export?_type=Observation
                403 GET Group/b8/$export
                403 GET $reindex
                403 GET ValueSet/$expand?url=urn:x
                """)
            try await admin.with("system/*.read").expect("200 GET $reindex\n403 POST $reindex")
        }
    }

    @Test func filtersOfAScopeAreEnforcedOrGrantNothing() async throws {
        try await withAccess { admin, _ in
            for (scopes, expected) in [
                ("system/Observation.rs?status=final", "a1 b1"),
                ("patient/Observation.rs?status=final", "a1"),
                ("patient/Observation.rs?status=final&code=NA", ""),
                ("patient/Observation.rs?code=NA system/Observation.s?code=HIV", "a2 b1"),
                ("system/*.rs?_tag:not=secret&subject=Patient%2Fben", "b2"),
                ("system/Observation.rs?status=final,", ""),
                ("system/Observation.rs?nonsense=1", "403"),
                ("system/Observation.rs?subject.name=ash", "403"),
                ("system/Observation.rs?code:in=urn:x", "403"),
                ("system/Observation.rs?status=final&date=2024", "403"),
                ("system/Observation.rs?", "403"),
            ] {
                let ids = try await admin.with(scopes, patient: "ada").ids("Observation")
                #expect(ids == expected, "\(scopes)")
            }
            try await admin.with("system/Observation.cruds?status=final").expect(
                """
                200 GET Observation/b1
                404 GET Observation/a2
                404 DELETE Observation/a2
                403 POST Observation \(observationText("x", of: "ada", ",'status':'amended'"))
                201 POST Observation \(observationText("x", of: "ada", ",'status':'final'"))
                403 PATCH Observation/a1 [{'op':'replace','path':'/status','value':'amended'}]
                """)
        }
    }

    @Test func bundleEntriesAreCheckedOneByOne() async throws {
        try await withAccess { admin, _ in
            let client = admin.with("system/Observation.cu system/Patient.r")
            let put = "PUT Observation/x \(observationText("x", of: "ada"))"
            let conditional =
                "{'resourceType':'Observation','subject':{'reference':'Patient?family=ash'}}"
            try await client.expect(
                """
                403 POST / \(bundleText("transaction", put, "DELETE Patient/ben"))
                403 POST / \(bundleText("transaction", put, "POST Observation \(conditional)"))
                """)
            try await admin.expect("404 GET Observation/x\n200 GET Patient/ben")
            let batch = try await client.run(
                "POST / "
                    + bundleText(
                        "batch", put, "DELETE Patient/ben", "GET Patient/ben", "GET Observation/a1")
            )
            #expect(
                batch.entries.map { $0["response"]?["status"] } == [
                    "201 Created", "403 Forbidden", "200 OK", "403 Forbidden",
                ])
        }
    }

    @Test func denialsHaveTheirStatusAndHeaders() async throws {
        try await withAccess(storing: [], { $0.cors = CORSPolicy(list: "*") ?? CORSPolicy() }) {
            admin, gatekeeper in
            var anonymous = admin
            anonymous.authorization = nil
            #expect(
                try await anonymous.get("Patient").headers[.wwwAuthenticate]
                    == #"Bearer realm="fhir""#)
            #expect(
                try await admin.with("").get("Patient").headers[.wwwAuthenticate]
                    == #"Bearer error="insufficient_scope""#)
            try await anonymous.expect(
                "204 OPTIONS Patient Origin:https://a.example Access-Control-Request-Method:GET")
            let kinds: [(FHIRDenial.Kind, Int, String?)] = [
                (.unauthenticated, 401, nil), (.forbidden, 403, nil),
                (.throttled(retryAfterSeconds: 7), 429, "7"), (.unavailable, 503, "1"),
            ]
            for (kind, status, retry) in kinds {
                gatekeeper.state.withLock { $0.admissionDenial = FHIRDenial(kind, "Because") }
                let reply = try await admin.run(
                    "POST Patient?family=x Content-Length:2 {}")
                #expect(reply.status == status && reply.headers[.retryAfter] == retry)
                #expect(reply.issue.diagnostics == "Because")
            }
            let seen = try #require(gatekeeper.state.withLock { $0.requests.last })
            #expect(seen.method == "POST")
            #expect(seen.declaredBodyBytes == 2)
        }
    }

    @Test func discoveryNamesTheIdentityProvider() async throws {
        var smart = SMARTConfiguration()
        smart.tokenEndpoint = "https://id.example/token"
        try await withAccess(storing: [], { $0.smart = smart }) { admin, gatekeeper in
            let reply = try await admin.get(
                ".well-known/smart-configuration", ["Accept": "text/html"])
            #expect(reply.headers[.contentType] == "application/json")
            #expect(reply.body["token_endpoint"] == "https://id.example/token")
            #expect(reply.body["capabilities"]?.array?.contains("permission-v2") == true)
            let security = try await admin.get("metadata").body["rest"]?.array?[0]["security"]
            #expect(security?["service"]?.array?[0]["coding"]?.array?[0]["code"] == "SMART-on-FHIR")
            #expect(gatekeeper.state.withLock { $0.requests.isEmpty })
        }
        try await withFHIR { try await $0.expect("404 GET .well-known/smart-configuration") }
    }
}
