import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import NIOCore
import Primitives
import Synchronization
import Testing

/// Views under scopes, the policy and the audit log. Tests/Process/FHIR/views_test.py has the operations' parameters.
@Suite struct ViewTests {
    private static func view(_ type: String, _ path: String = "id") -> String {
        "{'resource':'\(type)','select':[{'column':[{'name':'c','path':'\(path)'}]}]}"
    }

    /// The sorted values, or the status of a failure.
    private func run(_ client: FHIRClient, _ view: String, _ query: String = "") async throws
        -> String
    {
        let reply = try await client.run("POST $sql-run?_format=json\(query) \(view)")
        guard reply.status == 200 else { return "\(reply.status)" }
        return try #require(reply.body.array).map { $0["c"]?.string ?? "null" }.sorted()
            .joined(separator: " ")
    }

    @Test(arguments: [nil, 4]) func aViewReadsWhatItsCallerMayRead(partitions: Int?) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess { admin, _ in
                let (view, observations) = (
                    Self.view("Observation"), admin.with("system/Observation.rs")
                )
                #expect(try await run(admin, view) == "a1 a2 b1 b2 b3")
                #expect(try await run(admin.ada, view) == "a1 a2")
                #expect(try await run(admin.with("user/*.rs?status=final"), view) == "a1 b1")
                #expect(try await run(admin.with("system/Patient.rs"), view) == "403")
                #expect(try await run(admin, view, "&group=Group/b8") == "b1 b2")
                #expect(try await run(observations, view, "&group=Group/b8") == "403")
                try await observations.expect("403 GET $sql-run?subjectReference=Library/v")
            }
        }
    }

    @Test func onlyItsCallerCanUseAnExport() async throws {
        try await withAccess { admin, _ in
            let subject = "{'name':'subjectResource','resource':\(Self.view("Observation"))}"
            let started = try await admin.ada.run(
                "POST $sql-export?_format=json {'resourceType':'Parameters','parameter':[{'name':'subject','part':[\(subject)]}]}"
            )
            let status = try #require(started.headers[.contentLocation])
            let result = try #require(try await admin.ada.get(status).location)
            let output = try await admin.ada.get(result).body["parameter"]?.array?.last
            let file = try #require(output?["part"]?.array?.last?["valueUri"]?.string)
            #expect(try await admin.ada.get(file).body.array?.count == 2)
            for url in [status, result, file] { #expect(try await admin.get(url).status == 404) }
            // The same caller, with fewer scopes.
            #expect(
                try await admin.with("patient/Patient.rs", patient: "ada").get(file).status == 403)
        }
    }

    @Test(arguments: [nil, 4]) func redactionComesBeforeTheView(partitions: Int?) async throws {
        let people = """
            Patient/r 'address':[{'city':'Aberford'}],'meta':{'security':[{'code':'R'}]}
            Patient/u 'address':[{'city':'York'}]
            """
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(storing: [people]) { (admin, gatekeeper) async throws in
                let (reader, cities) = (
                    admin.with("system/*.rs"), Self.view("Patient", "address.city")
                )
                let filtered =
                    "{'where':[{'path':'address.exists()'}]," + Self.view("Patient").dropFirst()
                #expect(try await run(reader, cities) == "Aberford York")
                gatekeeper.state.withLock { $0.policy = .enforced }
                #expect(try await run(reader, cities) == "York null")
                #expect(try await run(reader, filtered) == "u")
            }
        }
    }

    /// With little work for each chunk, most rows follow the status.
    @Test(arguments: [nil, 4]) func eachPatientIsAudited(partitions: Int?) async throws {
        let ids = (0..<80).map { "p\($0)" }
        let stored = ids.map { "Observation/\($0) 'subject':{'reference':'Patient/\($0)'}" }
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(storing: stored, { $0.limits.exportChunkWorkMax = 1 }) {
                (admin, gatekeeper) async throws in
                gatekeeper.state.withLock { ($0.audits, $0.events) = (true, []) }
                let view = Self.view("Observation")
                #expect(try await run(admin, view) == ids.sorted().joined(separator: " "))
                let events = gatekeeper.state.withLock { $0.events }
                #expect(events.count > 1 && events.allSatisfy { $0.interaction == "$sql-run" })
                #expect(Set(events.flatMap(\.patients)) == Set(ids))
                gatekeeper.state.withLock { $0.recordDenial = FHIRDenial(.forbidden, "No log") }
                #expect(try await run(admin, view) == "403")
            }
        }
    }
}
