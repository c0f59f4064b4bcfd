import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import Primitives
import RecordModel
import Testing

/// A `patient/` scope neither shows nor changes anything outside its compartment.
@Suite struct ConfinementTests {
    /// None of them changes a resource.
    private static let probes = """
        GET Patient/ben
        GET Observation/b1 If-None-Match:*
        GET Observation/b2
        GET Observation/b2/_history
        GET Observation/b1/_history/8
        GET Observation/b1/_history/8/$meta
        GET Observation/b2/$meta
        GET Observation/b1/$validate
        GET Observation/a1/$validate?mode=delete
        GET Observation/b3 X-Forwarded-Host:other.example X-Forwarded-Proto:https
        GET Observation X-Forwarded-Host:other.example X-Forwarded-Proto:https
        GET Binary/b5
        GET Binary/b6
        GET Binary
        GET /
        GET ?_summary=count
        GET Patient
        GET Patient?identifier=9990000026
        GET Patient?_id=ben
        GET Patient?_filter=not(_id+eq+ada)+or+family+eq+birch
        GET Observation?_filter=not(focus:Patient.family+eq+birch)
        GET Observation?_sort=focus:Patient.family
        GET Observation/$lastn?patient=ben,ada
        GET Patient?link=ada
        GET Observation?_summary=count
        GET Observation?status=final&_summary=count
        GET Observation?_count=1&_total=accurate&_sort=-code
        GET Observation?code:not=K
        GET Observation?_content=HIV
        GET Observation?_include:iterate=*
        GET Observation?_revinclude=Observation:derived-from
        GET Patient?_revinclude:iterate=*
        GET Observation?has-member.code=HIV
        GET Observation?focus:Patient.family=birch
        GET Observation?has-member.code:missing=false
        GET Patient?_has:Observation:focus:code=HIV
        GET Observation?_has:Observation:derived-from:subject=ben
        GET Observation?_list=b7
        GET Patient/ben/*
        GET Patient/ada/*
        GET Patient/ben/$everything
        GET Patient/ada/$everything
        GET Patient/$everything
        GET Encounter/b4/$everything
        GET Group/b8/$everything
        GET Group/b8/$export
        GET Patient/$export?patient=Patient/ben
        GET _history
        GET Observation/_history?_summary=count
        GET $meta
        DELETE Observation/b1
        DELETE Observation/b2
        DELETE Observation/b1 If-Match:*
        DELETE Observation?code=HIV
        PATCH Observation/b1 [{'op':'test','path':'/status','value':'final'}]
        PATCH Observation?code=HIV [{'op':'test','path':'/status','value':'final'}]
        POST Observation/b1/$meta-add {'resourceType':'Parameters','parameter':[{'name':'meta','valueMeta':{'tag':[{'code':'x'}]}}]}
        PUT Observation/b1 \(observationText("b1", of: "ada"))
        PUT Observation/b2 \(observationText("b2", of: "ada"))
        PUT Observation/b1 If-None-Match:* \(observationText("b1", of: "ada"))
        PUT Observation/b1 If-Match:* \(observationText("b1", of: "ada"))
        PUT Observation?code=HIV \(observationText("b1", of: "ada"))
        POST Observation If-None-Exist:code=HIV \(observationText("x", of: "ben"))
        POST / \(bundleText("batch", "GET Observation/b1", "GET Observation/b2", "DELETE Patient/ben"))
        POST / \(bundleText("transaction", "GET Patient?family=birch"))
        POST / \(bundleText("transaction", "DELETE Observation/b1"))
        POST / \(bundleText("transaction", "PUT Observation?code=X \(observationText("b1", of: "ada"))"))
        POST / \(bundleText("transaction", "POST Observation \(observationText("x", of: "ada", ",'hasMember':[{'reference':'Observation?code=HIV'}]"))"))
        POST / {'resourceType':'Bundle','type':'transaction','entry':[{'request':{'method':'DELETE','url':'Observation/b1','ifMatch':'*'}}]}
        """

    @Test(arguments: [true, false])
    func responsesDoNotDependOnOtherPatients(isIndexed: Bool) async throws {
        try await withAccess(isIndexed: isIndexed, storing: [AccessFixture.ada]) { admin, _ in
            func responses() async throws -> [String] {
                var texts: [String] = []
                for probe in Self.probes.split(separator: "\n") {
                    let reply = try await admin.ada.run(probe)
                    // A page token holds the store's revision.
                    var body = reply.body.object ?? JSONObject()
                    body["link"] = .bool(reply.link("next") != nil)
                    // Without the index, `_revinclude=*` has no defined order.
                    body["entry"] = .array(
                        reply.entries.sorted {
                            $0["fullUrl"]?.string ?? "" < $1["fullUrl"]?.string ?? ""
                        })
                    let text = String(decoding: JSONValue.object(body).serialized(), as: UTF8.self)
                    texts.append("\(probe): \(reply.status) \(reply.etag ?? "") \(text)")
                }
                return texts
            }
            let alone = try await responses()
            try await admin.store(AccessFixture.ben)
            try await admin.expect("204 DELETE Observation/b2\n200 GET Observation/b1/_history/8")
            let before = try await admin.ids("_history")
            for (expected, found) in zip(alone, try await responses()) {
                #expect(found == expected)
            }
            #expect(try await admin.ids("_history") == before)
        }
    }

    @Test(arguments: [true, false]) func theCompartmentItselfIsUsable(isIndexed: Bool) async throws
    {
        try await withAccess(isIndexed: isIndexed) { admin, _ in
            for (query, expected) in [
                ("?_count=1", "gp ada a1 a2 a3"), ("_history?_count=1", "a3 a2 a1 ada gp"),
                ("Observation?_id=a2&_include=*", "a2 +a1 +ada"),
                ("Observation?subject.family=ash", "a1 a2"),
                ("Patient?_has:Observation:subject:code=K", "ada"),
                ("Patient?_revinclude=*", "ada +a1 +a2 +a3"),
                ("Patient/ada/$everything", "ada +gp a1 a2 a3"), ("Practitioner", "gp"),
                ("Endpoint", "403"),
            ] {
                let found = try await admin.ada.ids(query)
                // Includes have no defined order.
                #expect(
                    found.split(separator: " ").sorted() == expected.split(separator: " ").sorted(),
                    "\(query)")
            }
            let both = admin.with("patient/*.rs user/Practitioner.rs", patient: "ada")
            #expect(try await both.ids("Patient?_include=*") == "ada +gp")
            try await admin.ada.expect(
                """
                200 GET Binary/a3
                200 GET Observation/a1/_history/4
                200 GET Practitioner/gp
                201 POST Observation \(observationText("x", of: "ada"))
                200 POST Observation If-None-Exist:code=K \(observationText("x", of: "ada"))
                201 POST Observation If-None-Exist:code=HIV \(observationText("x", of: "ada", ",'code':{'coding':[{'code':'HIV'}]}"))
                201 PUT Observation?code=X {'resourceType':'Observation','code':{'coding':[{'code':'X'}]},'subject':{'reference':'Patient/ada'}}
                200 POST / \(bundleText("transaction", "POST Observation \(observationText("x", of: "ada"))"))
                200 PATCH Patient/ada [{'op':'add','path':'/active','value':true}]
                412 PUT Observation/a1 If-Match:W/"1" \(observationText("a1", of: "ada"))
                204 DELETE Observation/a1
                410 GET Observation/a1
                204 DELETE Observation/a1
                201 PUT Observation/a1 \(observationText("a1", of: "ada"))
                """)
            try await admin.with("patient/*.cruds").expect("403 GET Patient/ada")
        }
    }

    @Test func writesCannotCrossTheCompartmentsBorder() async throws {
        try await withAccess { admin, _ in
            let performer = ",'performer':[{'reference':'Patient/ada'}]"
            try await admin.expect(
                "201 PUT Observation/both \(observationText("both", of: "ben", performer))")
            let before = try await admin.ids("_history")
            try await admin.ada.expect(
                """
                403 POST Observation \(observationText("x", of: "ben"))
                403 POST Observation \(observationText("x", of: "ben", performer))
                403 POST Observation {'resourceType':'Observation','subject':'Patient/ben'\(performer)}
                403 POST Observation {'resourceType':'Observation','subject':{'reference':'https://spine.example/fhir/Patient/ben'}\(performer)}
                403 POST Observation {'resourceType':'Observation'}
                403 POST Patient {'resourceType':'Patient','id':'ada'}
                403 POST Binary {'resourceType':'Binary'}
                403 POST SearchParameter {'resourceType':'SearchParameter'}
                403 PUT Observation/a1 \(observationText("a1", of: "ben"))
                403 PATCH Observation/a1 [{'op':'remove','path':'/subject'}]
                404 PUT Observation/b1 \(observationText("b1", of: "ada"))
                404 GET Observation/both
                404 PUT Observation/both \(observationText("both", of: "ada"))
                404 DELETE Observation/both
                403 POST / \(bundleText("transaction", "DELETE Observation/a1", "POST Observation \(observationText("x", of: "ben"))"))
                """)
            #expect(try await admin.ids("_history") == before)
        }
    }

    @Test func aResourceThatIsRefiledDuringAWriteIsNotOverwritten() async throws {
        try await withAccess { admin, _ in
            let refiled = try json(observationText("a1", of: "ben").replacing("'", with: "\""))
            admin.service.interfere { service in
                let put = PutRequest(key: Bytes("Observation/a1".utf8), value: refiled.serialized())
                _ = try? service.apply(TxnRequest(success: [.put(put)]))
            }
            try await admin.ada.expect("404 PUT Observation/a1 \(observationText("a1", of: "ada"))")
            #expect(try await admin.get("Observation/a1").body["subject"] == refiled["subject"])
        }
    }

    @Test func misfiledVersionsAreHiddenFromBothPatients() async throws {
        try await withAccess { admin, _ in
            let version = try #require(
                try await admin.get("Observation/a2").body["meta"]?["versionId"]?.string)
            let next = try #require(try await admin.ada.get("Observation?_count=1").link("next"))
            let export = try await admin.ada.kickOff("$export?_type=Observation")
            try await admin.expect("200 PUT Observation/a2 \(observationText("a2", of: "ben"))")
            try await admin.store(
                "Observation/a1 'subject':{'reference':'Patient/ada'},'hasMember':[{'reference':'Observation/a2/_history/\(version)'}]"
            )
            let ben = admin.with("patient/*.rs", patient: "ben")
            for client in [admin.ada, ben] {
                try await client.expect(
                    "404 GET Observation/a2/_history/\(version)\n404 GET Observation/a2/_history/\(version)/$meta"
                )
            }
            #expect(try await ben.ids("Observation/a2/_history") == "a2")
            #expect(try await admin.ada.ids("Observation/a2/_history") == "404")
            #expect(try await admin.ada.ids("Observation/_history") == "a1 a1")
            #expect(try await admin.ada.ids("Observation?_include=Observation:has-member") == "a1")
            #expect(try await admin.ada.ids(next) == "")
            #expect(try await admin.ada.lines(export).map { $0["id"] } == ["a1"])
            try await admin.expect("204 DELETE Observation/a2")
            try await admin.ada.expect("404 GET Observation/a2")
            try await ben.expect("410 GET Observation/a2")
        }
    }

    @Test func anotherCallersPageTokenShowsOnlyOwnResources() async throws {
        try await withAccess { admin, _ in
            let search = try #require(try await admin.get("Observation?_count=1").link("next"))
            #expect(try await admin.ada.ids(search) == "a2")
            let history = try #require(try await admin.get("_history?_count=1").link("next"))
            #expect(try await admin.ada.ids(history) == "a3 a2 a1 ada gp")
        }
    }

    @Test func absoluteReferencesCountUnderTheConfiguredBaseOnly() async throws {
        try await withAccess({ $0.baseURL = "https://other.example/fhir" }) { admin, _ in
            let found = try await admin.ada.get("Observation").found
            #expect(found.last == "Observation/b3")
        }
    }

    @Test func referentialIntegrityNamesNoHiddenResource() async throws {
        try await withAccess(storing: [], { $0.checksReferences = true }) { admin, _ in
            try await admin.store(
                """
                Patient/ada
                Patient/ben
                Observation/a1 'subject':{'reference':'Patient/ada'}
                """)
            let post =
                "POST Observation "
                + observationText("x", of: "ada", ",'hasMember':[{'reference':'Observation/b1'}]")
            let missing = try await admin.ada.run(post)
            try await admin.store(
                "Observation/b1 'subject':{'reference':'Patient/ben'},'hasMember':[{'reference':'Observation/a1'}]"
            )
            #expect(missing.status == 422)
            #expect(try await admin.ada.run(post).text == missing.text)
            #expect(
                try await admin.ada.delete("Observation/a1").issue.diagnostics
                    == "Observation/a1 cannot be deleted: another resource refers to it")
            try await admin.with("patient/Observation.c", patient: "ada")
                .expect("201 POST Observation \(observationText("x", of: "ada"))")
        }
    }

    @Test func definitionsApplyToConfinedCallersToo() async throws {
        try await withAccess { admin, _ in
            try await admin.store(
                """
                SearchParameter/p 'url':'urn:p','status':'active','code':'state','base':['Observation'],'type':'token','expression':'Observation.status'
                ValueSet/v 'url':'urn:v','compose':{'include':[{'system':'urn:c','concept':[{'code':'K'}]}]}
                Observation/a4 'subject':{'reference':'Patient/ada'},'code':{'coding':[{'system':'urn:c','code':'K'}]}
                """)
            #expect(try await admin.ada.ids("Observation?state=final") == "a1")
            #expect(try await admin.ada.ids("Observation?code:in=urn:v") == "a4")
        }
    }

    @Test(arguments: [true, false]) func exportsAreConfinedAndPrivate(isIndexed: Bool) async throws
    {
        try await withAccess(isIndexed: isIndexed) { admin, _ in
            try await admin.expect("204 DELETE Observation/b2\n204 DELETE Observation/a2")
            #expect(try await admin.ada.exported("$export") == "a1 a3 ada gp")
            #expect(try await admin.ada.exported("Patient/$export") == "a1 a3 ada gp")
            let own = try await admin.ada.kickOff("$export?_since=2000")
            #expect(try await admin.ada.get(own).body["requiresAccessToken"] == true)
            #expect(try await admin.ada.fileURLs(own).count == 4)
            #expect(
                try await admin.ada.lines(own, "deleted").map {
                    $0["entry"]?.array?[0]["request"]?["url"]
                }
                    == ["Observation/a2"])

            let file = try await admin.ada.fileURLs(own)[0]
            let others = [
                admin, admin.with("patient/*.rs", patient: "ben"),
                admin.with("patient/*.rs", patient: "ada", actor: "other"),
            ]
            for other in others {
                try await other.expect("404 GET \(own)\n404 GET \(file)\n404 DELETE \(own)")
            }
            try await admin.with("patient/Patient.rs", patient: "ada").expect("403 GET \(file)")
            try await admin.ada.expect("202 DELETE \(own)")
        }
    }
}
