import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import Synchronization
import Testing

/// PDS, the SCR and the NRL through a merge and its undo.
@Suite struct MergedPatientTests {
    private static func run(_ table: String, _ admin: FHIRClient) async throws {
        var rules = RuleTable(
            admin.with("system/*.cruds spine/pds.worker spine/scr.writer spine/nrl.producer:Y05868")
        )
        try await rules.run(table + ".txt")
    }

    @Test func pdsFollowsAMerge() async throws {
        try await withServices(.shared) { admin, _, _ in
            var anyone = admin
            anyone.authorization = nil
            var rules = RuleTable(anyone)
            try await rules.run("merged-pds.txt")
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func summariesAndOptOutsFollowAMerge(layout: ServiceLayout) async throws {
        try await withServices(layout, { $0.validation = .strict }) { admin, _, _ in
            try await Self.run("merged-scr", admin)
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func pointersFollowAMerge(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, _ in
            try await Self.run("merged-nrl", admin)
            let undo = try await admin.run(
                "POST Patient/$unmerge?source-patient=Patient/9991000003&target-patient=Patient/9990000026"
            )
            var found: [String] = []
            for url in (undo.body["parameter"]?.array ?? []).compactMap({ $0["valueUrl"]?.string })
            {
                let reply = try await admin.get(url)
                #expect(reply.status == 200, "\(url): \(reply.issue)")
                // The bases have separate clocks here.
                found += try await admin.get(String(url.prefix { $0 != "&" })).found
            }
            #expect(found.contains { $0.hasPrefix("DocumentReference/Y05868") })
        }
    }

    @Test(arguments: [ServiceLayout.separate, .partitioned])
    func withoutPDSOnlyAnOptOutIsAccepted(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let caller = admin.with("spine/scr.writer spine/nrl.producer:Y05868")
            func send(_ fields: String...) async throws -> FHIRReply {
                let request = try RuleRequest(
                    fields + [
                        "X-Request-ID: \(randomResourceID())",
                        "NHSD-End-User-Organisation-ODS: Y05868",
                    ], [:])
                return try await caller.send(
                    request.body == nil ? .get : .post, FHIRClient.origin + request.path,
                    request.headers, bytes: request.body)
            }
            let (scr, nrl) = (
                "/summary-care-record/FHIR/R4", "/record-locator/producer/FHIR/R4/DocumentReference"
            )
            let number = "https://fhir.nhs.uk/Id/nhs-number%7C9991000003"
            bases.isPDSLost.withLock { $0 = true }
            let refused = [
                try await send("GET \(scr)/DocumentReference?patient=\(number)"),
                try await send("POST \(scr)/Bundle", "$summary"),
                try await send(
                    "POST \(scr)/$setPermission",
                    "$permission{'parameter/0/part/1/valueCoding/code':'Ask'}"),
                try await send("GET \(nrl)?subject:identifier=\(number)"),
                try await send("POST \(nrl)", "$pointer"),
            ]
            #expect(refused.map(\.status) == [503, 503, 503, 408, 408])
            let optOut = try await send("POST \(scr)/$setPermission", "$permission")
            #expect(optOut.status == 201)
            #expect(optOut.body["issue"]?.array?.last?["severity"] == "warning")
            bases.isPDSLost.withLock { $0 = false }
            #expect(try await send("POST \(scr)/Bundle", "$summary").status == 403)
        }
    }
}
