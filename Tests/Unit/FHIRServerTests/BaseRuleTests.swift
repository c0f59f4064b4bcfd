import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import Primitives
import RecordModel
import Synchronization
import Testing

/// The required profiles and owned types of a base, which is plain or has three partitions.
@Suite struct BaseRuleTests {
    private static let url = "urn:test:coded"
    private static let profile = """
        StructureDefinition/coded 'url':'\(url)','name':'Coded','status':'active','kind':'resource','abstract':false,\
        'type':'AllergyIntolerance','derivation':'constraint',\
        'baseDefinition':'http://hl7.org/fhir/StructureDefinition/AllergyIntolerance',\
        'differential':{'element':[{'id':'AllergyIntolerance.code','path':'AllergyIntolerance.code','min':1}]}
        """
    private static let required = "'global':[{'type':'AllergyIntolerance','profile':'\(url)'}]"
    private static let owned =
        "'extension':[{'url':'urn:spine:owned-type','valueCode':'AllergyIntolerance'}]"
    private let code = ",'code':{'text':'latex'}"

    private func guide(_ rules: String, status: String = "active") -> String {
        "PUT ImplementationGuide/g {'resourceType':'ImplementationGuide','id':'g','status':'\(status)',\(rules)}"
    }

    private func allergy(_ id: String, _ more: String = "") -> String {
        "{'resourceType':'AllergyIntolerance','id':'\(id)','patient':{'reference':'Patient/ada'},"
            + "'clinicalStatus':{'coding':[{'system':'http://terminology.hl7.org/CodeSystem/allergyintolerance-clinical','code':'active'}]}\(more)}"
    }

    private func put(_ id: String, _ more: String = "") -> String {
        "PUT AllergyIntolerance/\(id) \(allergy(id, more))"
    }

    private func tag(_ code: String) -> String {
        ",'meta':{'tag':[{'system':'urn:spine:owner','code':'\(code)'}]}"
    }

    private func addMeta(_ id: String, _ labels: String) -> String {
        "POST AllergyIntolerance/\(id)/$meta-add {'resourceType':'Parameters','parameter':[{'name':'meta','valueMeta':{\(labels)}}]}"
    }

    private func owners(of id: String, _ fhir: FHIRClient) async throws -> [String] {
        try await fhir.run("GET AllergyIntolerance/\(id)").body["meta"]?["tag"]?.array?.compactMap {
            $0["code"]?.string
        } ?? []
    }

    /// The client may override. `old` is an allergy without a code, from before any rule.
    private func withBase(
        _ partitions: Int?, _ test: @Sendable (FHIRClient, TestGatekeeper) async throws -> Void
    ) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(storing: [Self.profile]) { fhir, gatekeeper in
                gatekeeper.state.withLock { $0.policy = .enforced }
                try await fhir.expect("201 \(put("old"))")
                try await test(fhir.with("system/*.cruds spine/override spine/expunge"), gatekeeper)
            }
        }
    }

    @Test(arguments: [nil, 3]) func aRequiredProfileHoldsOnEveryRoute(partitions: Int?) async throws
    {
        try await withBase(partitions) { admin, _ in
            let uncoded = "POST AllergyIntolerance \(allergy("x"))"
            try await admin.expect(
                """
                201 \(guide(Self.required, status: "draft"))
                201 \(uncoded)
                200 \(guide(Self.required))
                422 \(uncoded)
                422 \(put("a"))
                422 \(put("a", ",'code':5"))
                422 PUT AllergyIntolerance?identifier=a \(allergy("a", ",'identifier':[{'value':'a'}]"))
                422 POST / \(bundleText("transaction", put("b", code), uncoded))
                404 GET AllergyIntolerance/b
                201 \(put("a", code))
                422 PATCH AllergyIntolerance/a [{'op':'remove','path':'/code'}]
                422 PATCH AllergyIntolerance/old [{'op':'add','path':'/criticality','value':'low'}]
                200 \(addMeta("old", "'security':[{'code':'R'}]"))
                409 POST ImplementationGuide/g/$expunge
                """)
            let batch = try await admin.run("POST / \(bundleText("batch", uncoded))")
            #expect(
                batch.body["entry"]?.array?.first?["response"]?["status"]?.string?.prefix(3)
                    == "422")
            let outcome = try await admin.run("POST AllergyIntolerance/$validate \(allergy("x"))")
            #expect(outcome.body["issue"]?.array?.first?["severity"] == "error")
            let listed = try await admin.run("GET metadata").body["rest"]?.array?.first?[
                "resource"]?.array
            #expect(listed?.compactMap { $0["profile"]?.string } == [Self.url])
            try await admin.expect(
                """
                201 PUT SearchParameter/s {'resourceType':'SearchParameter','id':'s','status':'draft'}
                422 \(uncoded)
                204 DELETE ImplementationGuide/g
                201 \(uncoded)
                """)
        }
    }

    @Test(arguments: [nil, 3]) func aRequiredProfileHoldsWithinOtherResources(partitions: Int?)
        async throws
    {
        try await withBase(partitions) { admin, _ in
            try await admin.expect("201 \(guide(Self.required))")
            for (status, more) in [(422, ""), (201, code)] {
                let list: String =
                    "{'resourceType':'List','status':'current','mode':'working','entry':[{'item':{'reference':'#a'}}],'contained':[\(allergy("a", more))]}"
                let bundles: [String] = [allergy("a", more), list].map {
                    "{'resourceType':'Bundle','type':'collection','entry':[{'fullUrl':'urn:oid:1.2','resource':\($0)}]}"
                }
                for (type, body) in [("List", list)] + bundles.map({ ("Bundle", $0) }) {
                    try await admin.expect("\(status) POST \(type) \(body)")
                    let outcome = try await admin.run("POST \(type)/$validate \(body)")
                    #expect(
                        (outcome.body["issue"]?.array?.first?["severity"] == "error")
                            == (status == 422))
                }
            }
        }
    }

    @Test(arguments: [nil, 3]) func aRequiredProfileCannotBeRemoved(partitions: Int?) async throws {
        func derived(_ id: String) -> String {
            Self.profile.replacing("/coded", with: "/\(id)").replacing(
                Self.url, with: "urn:test:derived"
            )
            .replacing("http://hl7.org/fhir/StructureDefinition/AllergyIntolerance", with: Self.url)
        }
        func patch(_ name: String, _ value: String) -> String {
            "PATCH StructureDefinition/child [{'op':'replace','path':'/\(name)','value':'\(value)'}]"
        }
        let (first, second) = (derived("child"), derived("twin"))
        let (moved, orphaned) = (
            patch("url", "urn:test:other"), patch("baseDefinition", "urn:test:derived")
        )
        let retired = patch("status", "retired")
        try await withBase(partitions) { admin, _ in
            try await admin.store(first)
            try await admin.expect(
                """
                201 \(guide(Self.required.replacing(Self.url, with: "urn:test:derived")))
                409 DELETE StructureDefinition/child
                409 POST StructureDefinition/child/$expunge
                409 \(moved)
                409 \(orphaned)
                409 DELETE StructureDefinition/coded
                200 \(retired)
                201 \(put("a", code))
                422 \(put("b"))
                """)
            try await admin.store(second)
            try await admin.expect(
                """
                204 DELETE StructureDefinition/child
                409 DELETE StructureDefinition/twin
                200 POST / \(bundleText("transaction", "DELETE ImplementationGuide/g", "DELETE StructureDefinition/twin"))
                201 \(put("b"))
                """)
        }
    }

    @Test func aRuleThatCannotBeEnforcedIsRefused() async throws {
        try await withBase(nil) { admin, _ in
            try await admin.expect(
                """
                422 \(guide(Self.required.replacing(Self.url, with: "urn:test:missing")))
                422 \(guide(Self.required.replacing("AllergyIntolerance", with: "Condition")))
                422 \(guide(Self.owned.replacing("AllergyIntolerance", with: "Allergy")))
                422 \(guide(Self.owned.replacing("AllergyIntolerance", with: "Subscription")))
                """)
            try await admin.with("user/ImplementationGuide.cruds").expect(
                "403 \(guide(Self.required))")
            admin.service.setClusterLevel(.five)
            try await admin.expect("422 \(guide(Self.required))")
            admin.service.setClusterLevel(.six)
            try await admin.expect("201 \(guide(Self.required))")
            try await admin.with("user/ImplementationGuide.cruds").expect(
                "403 DELETE ImplementationGuide/g")
        }
    }

    /// Release 0.5.0 stored such a guide as any other resource.
    @Test func aGuideFromBeforeTheUpgradeBindsOnlyOnceItIsWrittenAgain() async throws {
        try await withBase(nil) { admin, _ in
            let text = String(guide(Self.required).drop { $0 != "{" }).replacing("'", with: "\"")
            let stored = PutRequest(
                key: Bytes("ImplementationGuide/g".utf8), value: Bytes(text.utf8))
            _ = try await admin.service.execute(TxnRequest(success: [.put(stored)]))
            try await admin.expect("201 \(put("a"))\n200 \(guide(Self.required))\n422 \(put("b"))")
        }
    }

    @Test(arguments: [nil, 3]) func onlyTheCreatorsOrganisationChangesARecord(partitions: Int?)
        async throws
    {
        try await withBase(partitions) { admin, gatekeeper in
            let (own, other) = (
                admin.with("user/*.cruds", actor: "gp@A1"),
                admin.with("system/*.cruds", actor: "app@B2")
            )
            let named: String = code + ",'identifier':[{'value':'a'}]"
            try await other.expect("403 \(guide(Self.owned))")
            try await admin.expect("201 \(guide(Self.owned))")
            try await own.expect("201 \(put("a", named))\n403 \(put("b", tag("B2")))")
            for stranger in [other, admin.with("system/*.cruds")] {
                try await stranger.expect(
                    """
                    403 \(put("a", tag("B2")))
                    403 PUT AllergyIntolerance?identifier=a \(allergy("a", named))
                    403 PATCH AllergyIntolerance/a [{'op':'remove','path':'/meta/tag'}]
                    403 \(addMeta("a", "'tag':[{'code':'t'}]"))
                    403 DELETE AllergyIntolerance/a
                    403 DELETE AllergyIntolerance?identifier=a
                    403 POST / \(bundleText("transaction", "DELETE AllergyIntolerance/a"))
                    403 \(put("old"))
                    403 DELETE ImplementationGuide/g
                    200 GET AllergyIntolerance/a
                    """)
            }
            try await admin.with("system/*.cruds").expect("403 \(put("c"))")
            try await admin.with("system/*.cruds", actor: "hub@A1,B2").expect(
                "403 \(put("c"))\n201 \(put("c", tag("B2")))\n200 \(put("a"))")
            try await own.expect(
                """
                200 PATCH AllergyIntolerance/a [{'op':'remove','path':'/meta/tag'}]
                403 \(put("a", tag("B2")))
                403 \(put("c"))
                204 DELETE AllergyIntolerance/a
                """)
            try await other.expect("403 \(put("a"))")
            try await own.expect("201 \(put("a"))")
            #expect(try await owners(of: "a", own) == ["A1"])

            _ = gatekeeper.takeEvents()
            try await admin.expect(
                "200 \(put("a", code))\n200 \(addMeta("old", "'tag':[{'system':'urn:spine:owner','code':'B2'}]"))"
            )
            #expect(
                gatekeeper.state.withLock { $0.events.filter(\.isWrite).map(\.overrides) } == [
                    ["owner"], ["owner"],
                ])
            try await own.expect("200 \(put("a"))\n403 \(put("old"))")
            try await other.expect("200 \(put("old"))")
        }
    }

    @Test(arguments: [nil, 3]) func ofConcurrentCreatorsOneBecomesTheOwner(partitions: Int?)
        async throws
    {
        try await withBase(partitions) { admin, _ in
            try await admin.expect("201 \(guide(Self.owned))")
            for id in (0..<10).map({ "r\($0)" }) {
                // A migration's write has no compare of its own, so only the owner's rule orders the two.
                let line: String = put(
                    id, ",'meta':{'versionId':'0','extension':[{'url':'urn:spine:migration'}]}")
                async let first = admin.with("user/*.cruds", actor: "gp@A1").run(line).status
                async let second = admin.with("user/*.cruds", actor: "app@B2").run(line).status
                let one: Int = try await first
                let other: Int = try await second
                #expect([one, other].sorted() == [201, 403])
                #expect(try await owners(of: id, admin) == [one == 201 ? "A1" : "B2"])
            }
        }
    }

    @Test func aTagFromBeforeTheRuleGivesNoOwnership() async throws {
        try await withBase(nil) { admin, _ in
            let other: FHIRClient = admin.with("user/*.cruds", actor: "app@B2")
            try await other.expect("200 \(put("old", tag("B2")))")
            try await admin.expect("201 \(guide(Self.owned))")
            try await other.expect("403 \(put("old", tag("B2")))")
            try await admin.expect("200 \(put("old", code))")
            try await other.expect("403 \(put("old", tag("B2")))")
            #expect(try await owners(of: "old", other) == [])
        }
    }

    @Test(arguments: [false, true]) func rulesAndOwnersFollowARecovery(restoring: Bool) async throws
    {
        try await withServices(.shared) { fhir, _, bases in
            let admin: FHIRClient = fhir.with("system/*.cruds spine/override")
            let (own, other) = (
                fhir.with("system/*.cruds", actor: "gp@A1"),
                fhir.with("system/*.cruds", actor: "app@B2")
            )
            try await admin.store(Self.profile)
            try await admin.expect("201 \(guide(Self.required + "," + Self.owned))")
            try await own.expect("201 \(put("a", code))")
            var point = try TestRestorePoint(fhir, bases)
            try await own.expect("201 \(put("b", code))")
            try await admin.expect("200 \(put("a", code + tag("B2")))\n200 \(guide(Self.owned))")
            try await point.undo(restoring: restoring)
            try await own.expect("422 \(put("c"))")
            try await other.expect("403 DELETE AllergyIntolerance/a")
            #expect(try await point.replay() == [.replayed, .replayed, .replayed])
            try await own.expect("200 \(put("b"))\n403 \(put("a"))")
            try await other.expect("200 \(put("a"))\n403 \(put("b"))")
        }
    }
}
