import AccessModel
import FHIRDatabase
import FHIRServer
import JSON
import RecordModel
import Synchronization
import Testing

@Suite struct AuditEventTests {
    @Test(arguments: [true, false]) func eventsNameResourcesAndPatients(isIndexed: Bool)
        async throws
    {
        try await withAccess(isIndexed: isIndexed) { admin, gatekeeper in
            #expect(gatekeeper.takeEvents() == [])
            gatekeeper.state.withLock { $0.audits = true }
            let cases: [(String, [String])] = [
                ("GET Observation/a1?_elements=status", ["read read 200 Observation/a1 @ada"]),
                ("GET Observation/none", ["read read 404 Observation/none"]),
                (
                    "POST Observation/$lastn?code=none {'resourceType':'Parameters','parameter':[{'name':'patient','valueId':'ben'}]}",
                    ["read $lastn 200 @ben"]
                ),
                (
                    "POST Observation/$lastn?code=none {'resourceType':'Parameters','parameter':[{'name':'patient','valueReference':{'reference':'Patient/ben'}}]}",
                    ["read $lastn 200 @ben"]
                ),
                ("GET Condition?_filter=patient+re+ben", ["read search-type 200 @ben"]),
                (
                    "GET Condition?_filter=patient.family+eq+ash+or+patient.family+eq+birch",
                    ["read search-type 200 @ada @ben"]
                ),
                ("GET Patient?family=ash&_offset=9 Prefer:explain", ["read search-type 200 @ada"]),
                (
                    "GET Observation/$lastn?patient=ada&code=K",
                    ["read $lastn 200 Observation/a1 @ada"]
                ),
                ("GET Patient?family=ash", ["read search-type 200 Patient/ada @ada"]),
                (
                    "GET Observation?code=K&_include=Observation:subject",
                    ["read search-type 200 Observation/a1 Patient/ada @ada"]
                ),
                (
                    "GET Binary/_history",
                    ["read history-type 200 Binary/a3 Binary/b5 Binary/b6 @ada @ben"]
                ),
                ("GET Encounter/b4/$meta", ["read $meta 200 Encounter/b4 @ben"]),
                (
                    "POST Observation If-None-Exist:code=K {'resourceType':'Observation'}",
                    ["write create 200", "read create 200 Observation/a1 @ada"]
                ),
                (
                    "PUT Observation/b2 " + observationText("b2", of: "cy"),
                    ["write update 200 Observation/b2 @ben @cy"]
                ),
                (
                    "POST / " + bundleText("transaction", "DELETE Encounter/b4", "GET Binary/a3"),
                    ["write bundle 200 Encounter/b4 @ben", "read bundle 200 Binary/a3 @ada"]
                ),
            ]
            for (line, expected) in cases {
                _ = try await admin.run(line)
                #expect(gatekeeper.takeEvents() == expected, "\(line)")
            }
        }
    }

    @Test(arguments: [ServiceLayout.shared, .partitioned])
    func eachResourceHasItsActionVersionAndSubject(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, gatekeeper, bases in
            gatekeeper.state.withLock { $0.audits = true }
            func uses(_ method: String, _ path: String) async throws -> [String: RecordUse] {
                _ = gatekeeper.takeEvents()
                _ = try await admin.run("\(method) \(bases.records)\(path)")
                let all = gatekeeper.state.withLock { $0.events.flatMap(\.uses) }
                return Dictionary(all.map { (String(decoding: $0.key, as: UTF8.self), $0.value) }) {
                    $1
                }
            }
            let (name, focus) = ("Observation/o", ",'focus':[{'reference':'Patient/ben'}]")
            let created = try await uses(
                "PUT", "\(name) \(observationText("o", of: "ada", focus))")[name]
            #expect(created?.action == "create" && created?.patients == ["ada"])
            let updated = try await uses("PUT", "\(name) \(observationText("o", of: "ada"))")[name]
            #expect(updated?.action == "update")
            let (first, last) = (try #require(created?.version), try #require(updated?.version))
            #expect(try await uses("GET", "\(name)/_history/\(first)")[name]?.version == first)
            #expect(try await uses("GET", "Observation")[name]?.version == last)
            #expect(try await uses("GET", "\(name)/_history")[name]?.version == "\(first)-\(last)")

            let file = try await admin.fileURLs(
                admin.kickOff("\(bases.records)$export?_type=Observation"))[0]
            _ = gatekeeper.takeEvents()
            _ = try await admin.download(file)
            let exported = gatekeeper.state.withLock { $0.events.flatMap(\.uses.values) }
            #expect(exported.map(\.version) == [last] && exported.map(\.patients) == [["ada"]])

            let changes = bundleText(
                "transaction", "DELETE \(name)",
                "PUT Observation/p \(observationText("p", of: "ada"))")
            #expect(
                try await uses("POST", " " + changes).mapValues(\.action) == [
                    name: "delete", "Observation/p": "create",
                ])
            for (method, path) in [
                ("GET", name), ("POST", " " + bundleText("batch", "GET \(name)")),
            ] {
                let gone = try await uses(method, path)[name]
                #expect(gone?.action == "attempt" && gone?.patients == ["ada"])
            }
        }
    }

    @Test func anEventSaysWhenAStoredVersionCannotNameItsPatients() async throws {
        try await withAccess { admin, gatekeeper in
            let junk = PutRequest(key: Array("Observation/a1".utf8), value: Array("{".utf8))
            try admin.service.apply(TxnRequest(success: [.put(junk)]))
            gatekeeper.state.withLock { $0.audits = true }
            #expect(try await admin.delete("Observation/a1").status == 204)
            let omissions = gatekeeper.state.withLock { $0.events.map(\.omission) }
            #expect(omissions == ["the stored Observation/a1 is not a resource"])
        }
    }

    @Test func denialsAreRecordedWithoutAuditing() async throws {
        try await withAccess { admin, gatekeeper in
            try await admin.ada.expect(
                """
                200 GET Patient/ada
                404 GET Patient/ben
                403 DELETE Practitioner/gp
                403 POST Observation \(observationText("x", of: "ben"))
                200 POST / \(bundleText("batch", "GET Observation/b1", "GET Observation/b2", "GET Patient/ada"))
                """)
            #expect(
                gatekeeper.takeEvents() == [
                    "denied read 404 Patient/ben @ben", "denied delete 403 Practitioner/gp",
                    "denied create 403",
                    "denied read 404 Observation/b1 Observation/b2 @ada @ben",
                ])
        }
    }

    @Test func aStreamIsRecordedAndCarriesTheTicket() async throws {
        try await withAccess({ $0.limits.exportChunkWorkMax = 1 }) { admin, gatekeeper in
            let before = admin.service.callsWithoutTicket
            let file = try await admin.fileURLs(admin.kickOff("$export?_type=Binary"))[0]
            gatekeeper.state.withLock { $0.audits = true }
            #expect(try await admin.download(file).count == 3)
            let events = gatekeeper.state.withLock { $0.events }
            #expect(events.count > 1)
            #expect(events.flatMap(\.resources) == ["Binary/a3", "Binary/b5", "Binary/b6"])
            #expect(try await admin.ids("Patient") == "ada ben")
            #expect(admin.service.callsWithoutTicket == before)
            for _ in 0..<500 where gatekeeper.state.withLock({ $0.openTickets > 0 }) {
                try await Task.sleep(for: .milliseconds(10))
            }
            #expect(gatekeeper.state.withLock { $0.openTickets } == 0)
        }
    }

    @Test func aReadThatCannotBeRecordedIsWithheld() async throws {
        try await withAccess { admin, gatekeeper in
            gatekeeper.state.withLock {
                $0.audits = true
                $0.recordDenial = FHIRDenial(.unavailable, "The audit log is full")
            }
            try await admin.expect(
                """
                503 GET Patient/ada
                204 DELETE Observation/a1
                504 POST / \(bundleText("transaction", "DELETE Observation/a2", "GET Patient/ada"))
                """)
        }
    }
}
