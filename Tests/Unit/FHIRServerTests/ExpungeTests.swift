import FHIRDatabase
import FHIRServer
import JSON
import RecordModel
import Synchronization
import Testing

@Suite struct ExpungeTests {
    @Test func expungeNeedsItsScopeAndTheGatekeeper() async throws {
        try await withAccess { admin, gatekeeper in
            let (eraser, line) = (admin.with("spine/expunge"), "POST Observation/a1/$expunge")
            try await admin.expect(
                "200 PUT Observation/a1 \(observationText("a1", of: "ben"))\n403 \(line)")
            try await admin.with("patient/*.cruds spine/expunge", patient: "ben").expect(
                "403 \(line)")
            let batch = try await eraser.run("POST / " + bundleText("batch", line))
            #expect(batch.entries[0]["response"]?["status"] == "400 Bad Request")
            #expect(gatekeeper.state.withLock { $0.expunges } == [])

            gatekeeper.state.withLock { $0.expungeDenial = FHIRDenial(.forbidden, "No approval") }
            try await eraser.expect("403 \(line)\n405 GET Observation/a1/$expunge")
            #expect(try await admin.ids("Observation/a1/_history") == "a1 a1")

            gatekeeper.state.withLock { ($0.expungeDenial, $0.audits, $0.events) = (nil, true, []) }
            #expect(try await eraser.run(line).body["parameter"]?.array?[0]["valueInteger"] == 2)
            #expect(gatekeeper.takeEvents() == ["write $expunge 200 Observation/a1 @ada @ben"])
            #expect(
                gatekeeper.state.withLock { $0.expunges } == ["Observation/a1", "Observation/a1"])
            try await admin.expect("404 GET Observation/a1\n404 GET Observation/a1/_history")
            try await eraser.expect("404 \(line)")
        }
    }

    @Test func anIncrementalExportListsExpungedResources() async throws {
        try await withAccess { admin, _ in
            func deleted(_ client: FHIRClient, _ path: String) async throws -> String {
                try await client.lines(client.kickOff(path), "deleted")
                    .compactMap { $0["entry"]?.array?[0]["request"]?["url"]?.string }
                    .joined(separator: " ")
            }
            try await admin.expect("204 DELETE Observation/b1")
            for key in ["Observation/a1", "Observation/b1", "Observation/b2", "Patient/ben"] {
                try admin.service.apply(.expunge(key: Array(key.utf8)), nil)
            }
            try await admin.store("Observation/b2")
            let observations = "Observation/a1 Observation/b1"
            // The new Observation/b2 has no patient and no code, so it leaves the exports that need one.
            for (path, expected) in [
                ("$export?_since=2000", "\(observations) Patient/ben"),
                ("Patient/$export?_since=2000", "\(observations) Patient/ben Observation/b2"),
                (
                    "$export?_since=2000&_type=Observation&_typeFilter=Observation%3Fcode%3DK",
                    "\(observations) Observation/b2"
                ),
                // Without a note, each may have been in any record.
                (
                    "Patient/$export?_since=2000&patient=Patient/ada",
                    "\(observations) Observation/b2"
                ),
                ("Group/b8/$export?_since=2000", "\(observations) Patient/ben Observation/b2"),
            ] {
                #expect(try await deleted(admin, path) == expected, "\(path)")
            }
            let partial = admin.with("system/Patient.rs system/Observation.rs?code=K")
            for client in [admin.ada, partial] {
                let reply = try await client.get("$export?_since=2000", FHIRClient.respondAsync)
                #expect(reply.status == 410 && reply.says("has been erased"))
            }
            #expect(
                try await deleted(partial, "$export?_since=2000&_type=Patient") == "Patient/ben")
        }
    }

    @Test func aNodeForgetsADefinitionThatAnotherExpunged() async throws {
        try await withFHIR { fhir in
            try await fhir.store(
                "ValueSet/v 'url':'urn:v','compose':{'include':[{'system':'urn:c','concept':[{'code':'K'}]}]}"
            )
            try await fhir.expect(
                "200 GET ValueSet/$expand?url=urn:v\n200 GET ValueSet/$expand?url=urn:v")
            #expect(try await fhir.service.expunge(Array("ValueSet/v".utf8)) == 1)
            try await fhir.expect("404 GET ValueSet/$expand?url=urn:v")
        }
    }
}
