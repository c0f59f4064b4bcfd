import FHIRServer
import JSON
import RecordModel
import Testing

@Suite struct SubscriptionQuotaTests {
    private func withQuota(
        isPartitioned: Bool = false, _ test: @Sendable (FHIRClient) async throws -> Void
    ) async throws {
        func limit(_ settings: inout FHIRServerSettings) {
            settings.subscriptions.hosts = EndpointHost("hooks.example").map { [$0] } ?? []
            settings.subscriptions.countMax = 5
            settings.subscriptions.countPerCallerMax = 2
        }
        if isPartitioned {
            try await withPartitions(limit) { admin, _ in try await test(admin) }
        } else {
            try await withAccess(storing: [], limit) { admin, _ in try await test(admin) }
        }
    }

    private func text(_ id: String, _ status: String = "requested") -> String {
        "{'resourceType':'Subscription','id':'\(id)','status':'\(status)','criteria':'Observation',"
            + "'channel':{'type':'rest-hook','endpoint':'https://hooks.example/in'}}"
    }

    private func put(_ id: String, _ status: String = "requested") -> String {
        "PUT Subscription/\(id) \(text(id, status))"
    }

    @Test(arguments: [false, true]) func everyRouteCountsAgainstTheCreator(isPartitioned: Bool)
        async throws
    {
        try await withQuota(isPartitioned: isPartitioned) { admin in
            let app = admin.with("user/*.cruds")
            try await app.expect(
                """
                422 POST / \(bundleText("transaction", put("a"), put("b"), put("c")))
                201 \(put("a"))
                201 \(put("b"))
                200 \(put("b", "error"))
                422 \(put("c"))
                422 POST Subscription \(text("c"))
                201 \(put("c", "off"))
                422 \(put("c", "active"))
                422 PUT Subscription?status=off \(text("c"))
                422 PATCH Subscription/c [{'op':'replace','path':'/status','value':'requested'}]
                200 \(put("b"))
                """)
            let batch = try await app.run("POST / " + bundleText("batch", put("c")))
            let status = batch.body["entry"]?.array?.first?["response"]?["status"]?.string
            #expect(status?.hasPrefix("422") == true)
            let refused = try await admin.run(put("c"))
            #expect(
                refused.issue.diagnostics?.contains("At most 2 Subscriptions of one creator")
                    == true)
            try await admin.expect("201 \(put("d"))")
            try await app.expect(
                "200 POST / " + bundleText("transaction", put("a", "off"), put("c")))
        }
    }

    @Test(arguments: [false, true]) func concurrentCreatesStayWithinBothLimits(isPartitioned: Bool)
        async throws
    {
        try await withQuota(isPartitioned: isPartitioned) { admin in
            for (patient, expected) in [("ada", 2), ("ben", 2), ("cy", 1)] {
                let app = admin.with("patient/*.cruds", patient: patient)
                var statuses: [Int] = []
                try await withThrowingTaskGroup(of: Int.self) { group in
                    for _ in 0..<6 {
                        group.addTask { try await app.run("POST Subscription " + text("x")).status }
                    }
                    for try await status in group { statuses.append(status) }
                }
                let wanted: [Int] = (0..<6).map { $0 < expected ? 201 : 422 }
                #expect(statuses.sorted() == wanted)
            }
        }
    }

    @Test func aRivalIsCountedAndThoseAboveTheQuotaKeepWorking() async throws {
        try await withQuota { admin in
            try await admin.expect("201 \(put("a"))")
            let rival = TxnRequest(success: try #require(admin.service.lastTxn).success)
            try await admin.expect("204 DELETE Subscription/a\n201 \(put("b"))")
            admin.service.interfere { _ = try? $0.apply(rival) }
            try await admin.expect("422 \(put("c"))\n204 DELETE Subscription/a\n201 \(put("c"))")
            // A third, as a release without the quota would have stored it.
            try admin.service.apply(rival)
            try await admin.expect("200 \(put("a"))\n200 \(put("b"))\n422 \(put("d"))")
        }
    }
}
