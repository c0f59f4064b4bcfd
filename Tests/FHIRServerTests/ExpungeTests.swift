import FHIRServer
import JSON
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
