import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import Synchronization
import RecordModel
import Testing

@Suite struct RecordPolicyTests {
    private static let (hidden, open, former) = ("9990000018", "9990000026", "9990000034")
    private static let nhs = "https://fhir.nhs.uk/Id/nhs-number"
    private static let restricted = "'meta':{'security':[{'code':'R'}]}"

    private static func person(_ number: String, _ city: String) -> String {
        "'identifier':[{'system':'\(nhs)','value':'\(number)'}],'name':[{'family':'Ash'}],'address':[{'city':'\(city)'}]"
    }

    private func withPeople(
        _ partitions: Int?, _ test: @Sendable (FHIRClient, TestGatekeeper) async throws -> Void
    ) async throws {
        let people = """
            Patient/r \(Self.person(Self.hidden, "Aberford"))
            Patient/r \(Self.person(Self.hidden, "Aberford")),\(Self.restricted)
            Patient/u \(Self.person(Self.open, "York"))
            RelatedPerson/mum 'patient':{'reference':'Patient/r'},'address':[{'city':'Aberford'}]
            Observation/plain 'subject':{'reference':'Patient/r'}
            Observation/labelled 'subject':{'reference':'Patient/u'},\(Self.restricted)
            Observation/copy 'subject':{'reference':'#p'},'contained':[{'resourceType':'Patient','id':'p',\(Self.person(Self.hidden, "Aberford"))}]
            """
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(storing: [people]) { admin, gatekeeper in
                gatekeeper.state.withLock { $0.policy = .enforced }
                try await test(admin, gatekeeper)
            }
        }
    }

    @Test(arguments: [nil, 4]) func aRestrictedAddressIsNeitherShownNorFound(partitions: Int?)
        async throws
    {
        try await withPeople(partitions) { admin, _ in
            let (reader, worker) = (admin.with("system/*.rs"), admin.with("user/*.cruds"))
            let paths = [
                "Patient/r", "Patient/r/_history", "_history", "Patient", "Patient/r/$everything",
                "RelatedPerson/mum",
                "Observation/copy", "Observation",
                "Observation?_id=plain&_include=Observation:subject",
            ]
            for path in paths {
                for (caller, sees) in [
                    (admin, true), (reader, false), (worker, false),
                    (admin.with("patient/*.rs", patient: "r"), false),
                ] {
                    let text = String(decoding: try await caller.get(path).text, as: UTF8.self)
                    #expect(
                        text.contains("Aberford") == sees,
                        "\(path) for \(caller.authorization ?? "")")
                }
            }
            for query in [
                "Patient?address=Aber", "Patient?_content=Aberford",
                "Observation?patient.address=Aber", "RelatedPerson?address=Aber",
            ] {
                #expect(try await admin.ids(query) != "")
                #expect(try await reader.ids(query) == "")
                #expect(try await reader.get(query + "&_summary=count").body["total"] == 0)
            }
            #expect(try await reader.ids("Patient?_sort=address-city") == "u r")
            for (query, ids) in [
                ("address:missing=true", "r"), ("address:missing=false", "u"),
                ("_filter=not(address sw Aber)", "r u"),
            ] {
                let found = try await reader.ids("Patient?_sort=_id&" + query)
                #expect(found == ids, "\(query)")
            }
            #expect(try await reader.ids("Patient?family=Ash") == "r u")
            #expect(try await worker.ids("Patient?family=Ash") == "u")
            #expect(try await worker.get("Observation?_summary=count").body["total"] == 2)
            #expect(
                try await worker.ids("Observation?patient.identifier=\(Self.nhs)|\(Self.hidden)")
                    == "plain copy")
            #expect(try await admin.put("Patient/r", reader.get("Patient/r").body).status == 422)
        }
    }

    @Test(arguments: [nil, 4]) func nobodyWritesWhatIsHiddenFromThem(partitions: Int?) async throws
    {
        try await withPeople(partitions) { admin, _ in
            try await admin.store(
                "Bundle/letter 'entry':[{'resource':{'resourceType':'Condition',\(Self.restricted)}}]"
            )
            #expect(try await admin.with("user/*.rs").ids("Bundle") == "")
            try await admin.with("user/*.cruds").expect(
                """
                403 GET Bundle/letter
                403 GET Observation/labelled
                403 PUT Observation/labelled \(observationText("labelled", of: "u"))
                403 DELETE Patient/r
                403 POST Patient If-None-Exist:identifier=\(Self.hidden) {'resourceType':'Patient'}
                403 PATCH Patient/u [{'op':'add','path':'/link','value':[{'type':'replaced-by','other':{'reference':'Patient/r'}}]}]
                201 POST Observation {'resourceType':'Observation','subject':{'reference':'Patient?identifier=\(Self.hidden)'}}
                412 POST Observation {'resourceType':'Observation','subject':{'reference':'Patient?address=Aber'}}
                """)
            try await admin.with("patient/*.cruds", patient: "r").expect(
                "403 PATCH Patient/r [{'op':'remove','path':'/meta'}]")
            try await admin.with("patient/*.cruds", patient: "u").expect(
                """
                403 PATCH Patient/u [{'op':'add','path':'/birthDate','value':'2000'}]
                403 DELETE Patient/u
                200 PATCH Patient/u [{'op':'remove','path':'/address'}]
                """)
        }
    }

    @Test(arguments: [nil, 4]) func aBinaryHasTheLabelOfTheLetterThatLinksToIt(partitions: Int?)
        async throws
    {
        @Sendable func letter(_ id: String, _ url: String) -> String {
            "DocumentReference/\(id) 'subject':{'reference':'Patient/u'},'content':[{'attachment':{'url':'\(url)'}}]"
        }
        try await withPeople(partitions) { admin, _ in
            try await admin.store(
                """
                Binary/bare 'contentType':'text/plain'
                Binary/absolute 'contentType':'text/plain','securityContext':{'reference':'Patient/u'}
                Binary/filed 'contentType':'text/plain','securityContext':{'reference':'Patient/u'}
                Binary/photo 'contentType':'text/plain'
                Binary/open 'contentType':'text/plain'
                \(letter("a", "Binary/bare")),\(Self.restricted)
                \(letter("b", "Binary/bare"))
                \(letter("c", "https://old.example/fhir/Binary/absolute")),\(Self.restricted)
                \(letter("d", "Binary/filed")),\(Self.restricted)
                \(letter("e", "Binary/open"))
                Patient/v 'photo':[{'url':'Binary/photo'}],\(Self.restricted)
                Provenance/p 'target':[{'reference':'Binary/open'}],\(Self.restricted)
                """)
            let user = admin.with("user/*.cruds")
            for id in ["bare", "absolute", "filed", "photo"] {
                try await user.expect("403 GET Binary/\(id)\n403 DELETE Binary/\(id)")
                try await admin.with("user/*.rs spine/restricted").expect("200 GET Binary/\(id)")
                // A restricted patient's photo is redacted for every caller.
                try await admin.with("system/*.rs").expect(
                    "\(id == "photo" ? 403 : 200) GET Binary/\(id)")
            }
            #expect(try await user.ids("Binary") == "open")
            try await admin.expect(
                "200 PATCH DocumentReference/a [{'op':'remove','path':'/meta/security'}]")
            try await user.expect("403 GET Binary/bare\n200 GET Binary/open")
        }
    }

    @Test(arguments: [nil, 4]) func aSearchByPatientSaysThatResourcesAreWithheld(partitions: Int?)
        async throws
    {
        try await withPeople(partitions) { admin, _ async throws in
            func isNoticed(_ query: String, _ scopes: String = "user/*.rs") async throws -> Bool {
                let reply = try await admin.with(scopes).get(query)
                let hasEntry = reply.entries.contains { $0["search"]?["mode"] == "outcome" }
                #expect(reply.status == 200, "\(query)")
                #expect(
                    hasEntry
                        == (reply.headers[.init("Warning")!]?.contains("patient has resources")
                            == true),
                    "\(query)")
                return hasEntry
            }
            // A wrong guess at the content gets the notice too.
            for query in [
                "Observation?patient=u", "Observation?subject=Patient/u&code=guess",
                "Patient/u/Observation", "Patient/u/$everything",
                "Observation?patient.identifier=\(Self.open)",
                "Observation/$lastn?patient=u&code=guess",
            ] {
                #expect(try await isNoticed(query), "\(query)")
                #expect(try await !isNoticed(query, "user/*.rs spine/restricted"), "\(query)")
            }
            for query in [
                "Observation?patient=r", "Condition?patient=u", "Patient?address=Aber",
                "Observation?patient.address=York",
                "Patient/u/$everything?_type=Condition,Practitioner",
            ] {
                #expect(try await !isNoticed(query), "\(query)")
            }
            #expect(try await !isNoticed("Patient/u/$everything", "user/Patient.rs"))
        }
    }

    @Test(arguments: [nil, 4]) func anUpdateOrDeletionDoesNotSilentlyUndoAMerge(partitions: Int?)
        async throws
    {
        try await withPeople(partitions) { admin, _ in
            func link(_ id: String) -> String {
                "'link':[{'type':'replaced-by','other':{'reference':'Patient/\(id)'}}]"
            }
            try await admin.store(
                "Patient/a \(link("r"))\nPatient/b \(link("u"))\nPatient/c \(link("u"))")
            // Without identity records, a deletion would separate.
            admin.setClusterLevel(.five)
            try await admin.expect("422 DELETE Patient/r\n422 DELETE Patient/a")
            admin.setClusterLevel(.six)
            try await admin.expect(
                """
                422 PUT Patient/b {'resourceType':'Patient','id':'b'}
                422 PATCH Patient/b [{'op':'add','path':'/deceasedBoolean','value':true}]
                422 PATCH Patient/u [{'op':'add','path':'/meta','value':{'security':[{'code':'r'}]}}]

                422 PUT Patient/a {'resourceType':'Patient','id':'a','meta':{'versionId':'1'}}
                422 PATCH Patient/a [{'op':'remove','path':'/link'}]
                422 PUT Patient/a {'resourceType':'Patient','id':'a',\(link("u"))}
                200 PUT Patient/a {'resourceType':'Patient','id':'a','gender':'male',\(link("r"))}
                200 POST Patient/$unmerge?source-patient=Patient/a&target-patient=Patient/r
                """)
            for (line, separates) in [
                ("PATCH Patient/b [{'op':'remove','path':'/link'}]", true),
                ("DELETE Patient/c", false), ("DELETE Patient/a", false),
            ] {
                let reply = try await admin.run(line)
                #expect(reply.status / 100 == 2, "\(line)")
                #expect(
                    (reply.headers[.init("Warning")!]?.contains("now separate") == true)
                        == separates,
                    "\(line)")
            }
        }
    }

    @Test func aVeryRestrictedNameSortsLastOnEveryPage() async throws {
        let named = (10..<40).map { "Patient/\($0) 'name':[{'family':'N\($0)'}]" }
        let hidden = ["v", "w", "x"].map {
            "Patient/\($0) 'meta':{'security':[{'code':'V'}]},'name':[{'family':'A'}]"
        }
        try await withAccess(storing: hidden + named, { $0.limits.search.probeRows = 1 }) {
            admin, gatekeeper in
            gatekeeper.state.withLock { $0.policy = .enforced }
            let ids = try await admin.with("system/*.rs").ids("Patient?_sort=family&_count=2")
            #expect(ids == (10..<40).map { "\($0) " }.joined() + "v w x")
        }
    }

    @Test func overridesAreAuditedAndCountingChangesNothing() async throws {
        try await withPeople(nil) { admin, gatekeeper in
            func last() -> FHIRAuditEvent? { gatekeeper.state.withLock { $0.events.last } }
            let (trusted, urgent) = (
                admin.with("user/*.rs spine/restricted"), admin.with("user/*.rs spine/emergency")
            )
            try await trusted.expect("200 GET Patient/u")
            #expect(last()?.overrides == [])
            try await trusted.expect("200 GET Patient/r")
            #expect(last()?.overrides == ["label", "restriction"])
            try await trusted.expect("403 GET Patient/u X-Emergency-Reason:unconscious")
            try await urgent.expect(
                """
                403 GET Observation/labelled
                400 GET Observation/labelled X-Emergency-Reason:-
                200 GET Observation/labelled X-Emergency-Reason:unconscious
                """)
            #expect(last()?.overrides == ["label"] && last()?.emergencyReason == "unconscious")
            let metrics = admin.settings.database.metrics
            #expect(metrics.emergencyRequests.value == 1)
            gatekeeper.state.withLock { $0.policy = .counting }
            try await admin.with("user/*.cruds").expect(
                "200 GET Observation/plain\n200 GET Observation/labelled\n204 DELETE Observation/labelled"
            )
            #expect(metrics.unenforced[.label]?.value == 2)
        }
    }

    @Test(arguments: [nil, 4]) func readsFollowALinkAndTheStricterLabelWins(partitions: Int?)
        async throws
    {
        try await withPeople(partitions) { admin, _ in
            try await admin.store(
                "Patient/r \(Self.person(Self.hidden, "Aberford")),'link':[{'type':'replaced-by','other':{'reference':'Patient/u'}}]"
            )
            let own = admin.with("patient/*.rs", patient: "u")
            for query in [
                "Observation?patient=u", "Patient/u/Observation",
                "Patient/u/$everything?_type=Observation",
                "Observation?patient.identifier=\(Self.open)",
            ] {
                #expect(try await admin.ids(query) == "plain labelled copy", "\(query)")
                #expect(try await own.ids(query) == "plain labelled copy", "\(query)")
            }
            #expect(try await admin.ids("Patient?link=r") == "")
            #expect(try await admin.ids("Patient?_id=u&_has:Observation:patient:_id=plain") == "u")
            #expect(
                try await admin.get("Patient?_id=u&_revinclude=*").entries.contains {
                    $0["resource"]?["id"] == "plain"
                })
            for (year, isAfter) in [(2020, true), (2030, false)] {
                let record = try await admin.get(
                    "Patient/u/$everything?_since=\(year)-01-01T00:00:00Z")
                #expect(
                    String(decoding: record.text, as: UTF8.self).contains("without _since")
                        == isAfter)
            }
            #expect(
                try await admin.with("system/*.rs").get("Patient?address=York&_summary=count").body[
                    "total"] == 0)
            try await admin.with("user/*.cruds").expect(
                "403 POST Observation \(observationText("new", of: "r"))")
        }
    }

    @Test(arguments: [ServiceLayout.separate, .partitioned])
    func aServicesBaseAsksPDSAndFailsClosed(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, gatekeeper, bases in
            let (reader, copy) = (admin.with("system/*.rs"), bases.records + "Patient/copy")
            try await admin.expect(
                "201 PUT \(copy) {'resourceType':'Patient','id':'copy',\(Self.person(Self.open, "York"))}"
            )
            #expect(try await reader.get(copy).body["address"] != nil)
            try await admin.store(
                """
                Patient/\(Self.open)
                Patient/\(Self.former) \(Self.restricted),'link':[{'type':'replaced-by','other':{'identifier':{'value':'\(Self.open)'}}}]
                """)
            try await admin.store(
                "Patient/\(Self.hidden) 'meta':{'security':[{'code':'REDACTED'}]}")
            let summary = try await admin.with("spine/scr.reader system/*.rs").get(
                "\(FHIRClient.origin)/summary-care-record/FHIR/R4/DocumentReference?patient=\(Self.nhs)%7C\(Self.hidden)"
            )
            #expect(
                summary.headers[.init("Warning")!]?.contains("invalidated") == true,
                "\(summary.body)")
            let shown = try await reader.get(copy)
            #expect(shown.status == 200 && shown.body["address"] == nil)
            bases.isPDSLost.withLock { $0 = true }
            try await reader.expect("503 GET \(copy)")
            gatekeeper.state.withLock { $0.policy = .counting }
            try await reader.expect("200 GET \(copy)")
            #expect(admin.settings.database.metrics.unenforced[.unchecked]?.value == 1)
        }
    }
}
