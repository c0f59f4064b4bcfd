import FHIRServer
import JSON
import Synchronization
import Testing

@Suite struct ClinicalOperationTests {
    @Test func lastNKeepsTheNewestOfEachSubjectAndCode() async throws {
        try await withIndexedFHIR { fhir in
            let (a, b, c) = ("{'code':'a'}", "{'code':'b'}", "{'system':'urn:s','code':'a'}")
            let rows = [
                ("day", "r", "'text':'a'", "2024-03-01"),
                ("timed", "r", "'text':'a'", "2024-03-01T15:00:00Z"),
                ("before", "r", "'text':'a'", "2024-02-29"),
                ("a1", "p", "'coding':[\(a)]", "2001"), ("b2", "p", "'coding':[\(b)]", "2002"),
                ("both", "p", "'coding':[\(a),\(b)]", "2000"),
                ("c3", "p", "'coding':[\(c)]", "2003"),
                ("tie", "p/_history/2", "'coding':[\(c)]", "2003"),
                ("old", "p/_history/2", "'text':'a'", "1998"),
                ("text", "p", "'text':'a'", "1999"), ("undated", "p", "'text':'a'", ""),
                ("other", "q", "'coding':[\(a)]", "1990"),
            ]
            for (id, patient, code, date) in rows {
                let time = date.isEmpty ? "" : ",'effectiveDateTime':'\(date)'"
                try await fhir.store(
                    "Observation/\(id) 'status':'final','subject':{'reference':'Patient/\(patient)'},'code':{\(code)}\(time)"
                )
            }
            try await fhir.store(
                "Observation/open 'status':'final','subject':{'reference':'Patient/q'},'code':{'coding':[\(a)]},'effectivePeriod':{'start':'1980'}"
            )
            for (query, expected) in [
                ("patient=p", "c3 tie b2 text"), ("patient=p,q&_count=2", "c3 tie b2 text other"),
                ("patient=p&max=2", "c3 tie b2 a1 text old"),
                ("patient=p&max=9", "c3 tie b2 a1 both text old undated"),
                ("patient=p&date=lt2002", "a1 text"), ("patient=none", ""),
                ("patient=q&max=2", "other open"), ("patient=r", "day timed"),
                ("patient=p&Max=2", "400"), ("code=a", "400"), ("patient=p&max=0", "400"),
                ("patient=p&catgory=x", "400"),
            ] {
                #expect(try await fhir.ids("Observation/$lastn?" + query) == expected, "\(query)")
            }
        }
    }

    @Test func aLinkInAReferencesExtensionIsNotItsTarget() async throws {
        try await withIndexedFHIR { fhir in
            let reference =
                "{'extension':[{'url':'urn:carer','valueReference':{'reference':'Patient/q'}}],'reference':'Patient/p'}"
            for id in ["p", "q"] { try await fhir.store("Patient/\(id) 'active':true") }
            for (id, subject, year) in [
                ("of-p", reference, 2002), ("of-q", "{'reference':'Patient/q'}", 2001),
            ] {
                try await fhir.store(
                    "Observation/\(id) 'status':'final','subject':\(subject),'code':{'text':'a'},'effectiveDateTime':'\(year)'"
                )
            }
            #expect(try await fhir.ids("Observation/$lastn?patient=p,q") == "of-p of-q")
            try await fhir.store(
                "Group/g 'type':'person','actual':true,'member':[{'entity':\(reference)}]")
            let found = try await fhir.get("Group/g/$everything").found
            #expect(found.contains("Patient/p") && !found.contains("Observation/of-q"), "\(found)")
        }
    }

    private static func composition(_ entry: String) -> String {
        "Composition/c 'status':'final','type':{'text':'t'},'title':'t','date':'2024','subject':{'reference':'Patient/ada'},"
            + "'author':[{'reference':'Patient/ada'}],'section':[{'entry':[{'reference':'\(entry)'}]}]"
    }

    @Test func aDocumentHasAllThatItNamesButNoOtherPatient() async throws {
        try await withAccess { admin, gatekeeper in
            try await admin.store(Self.composition("Observation/a2"))
            try await admin.store(
                "Observation/a1 'subject':{'reference':'Patient/ada'},'status':'final','code':{'text':'K'},'hasMember':[{'reference':'Observation/b3'}]"
            )
            gatekeeper.state.withLock { $0.audits = true }
            let document = try await admin.get("Composition/c/$document")
            let expected = [
                "Composition/c", "Patient/ada", "Observation/a2", "Practitioner/gp",
                "Observation/a1",
            ]
            #expect(document.found == expected)
            let event = try #require(gatekeeper.takeEvents().first)
            #expect(expected.allSatisfy { event.contains($0) })
            #expect(try await admin.ada.get("Composition/c/$document").found == expected)
            let issues = try await admin.post("Bundle/$validate", document.body).body["issue"]?
                .array
            #expect(issues?.filter { $0["severity"] == "error" } == [])
            #expect(try await admin.get("Composition/c/$document?persist=true").status == 400)
        }
    }

    @Test(arguments: [
        "Observation/none", "Observation/b1", "https://other.example/fhir/Observation/a1",
    ])
    func anIncompleteDocumentIsRefused(entry: String) async throws {
        try await withAccess { admin, _ in
            try await admin.store(Self.composition(entry))
            let reply = try await admin.ada.get("Composition/c/$document")
            #expect(reply.status == 422 && reply.issue.diagnostics?.contains(entry) == true)
        }
    }

    @Test func aDocumentHasTheVersionThatItNames() async throws {
        try await withAccess { admin, _ in
            let old = try await admin.get("Observation/a1").body
            let version = try #require(old["meta"]?["versionId"]?.string)
            try await admin.store(
                Self.composition("Observation/a1/_history/\(version)")
                    + "\nObservation/a1 'status':'cancelled'")
            #expect(
                try await admin.get("Composition/c/$document").entries.contains {
                    $0["resource"] == old
                })
        }
    }
}
