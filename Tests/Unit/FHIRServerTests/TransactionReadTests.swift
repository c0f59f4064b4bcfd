import AccessModel
import FHIRDatabase
import FHIRServer
import JSON
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

/// Another client, which rewrites two Patients and an Observation in one transaction before each read of a store. Their
/// `language` is the number of that transaction, and an odd one labels the Observation as restricted.
private final class Rewriter: Sendable {
    let (a, b, o): (String, String, String)
    private let admin: FHIRClient
    private let stores: [TestRecordService]
    private let state = Mutex((count: 0, left: 0, isBusy: false))
    /// Only an update that names the Observation's version lifts its label.
    private let condition = Mutex("")

    var count: Int { state.withLock { $0.count } }

    init(_ admin: FHIRClient) async throws {
        let parts: TestPartitions? = admin.partitions
        (a, b) = (parts?.id("a", in: 1) ?? "a", parts?.id("b", in: 2) ?? "b")
        o = parts?.id("o", in: 3) ?? "o"
        (self.admin, stores) = (admin, parts?.stores ?? [admin.service])
        try await write(0)
    }

    /// - Parameter limit: of the transactions.
    func during(_ request: String, by client: FHIRClient, limit: Int = .max) async throws
        -> FHIRReply
    {
        state.withLock { $0.left = limit }
        stores.forEach(arm)
        defer { for store in stores { store.beforeRead.withLock { $0 = nil } } }
        let reply = try await client.run(request)
        try #require(reply.status == 200, "\(reply.issue)")
        return reply
    }

    private func write(_ number: Int) async throws {
        let label: String = number.isMultiple(of: 2) ? "N" : "R"
        let own = "'language':'\(number)'"
        let reply = try await admin.run(
            "POST / "
                + bundleText(
                    "transaction", BasePair.put("Patient/\(a) \(own)"),
                    BasePair.put("Patient/\(b) \(own)"),
                    BasePair.put(
                        "Observation/\(o) \(own),'subject':{'reference':'Patient/\(a)'},'meta':{'security':[{'code':'\(label)'}]}"
                    )
                ).replacing(
                    "'url':'Observation", with: condition.withLock { $0 } + "'url':'Observation"))
        let tag: String = try #require(reply.entries.last?["response"]?["etag"]?.string)
        condition.withLock { $0 = "'ifMatch':'\(tag.replacing("\"", with: "\\'"))'," }
    }

    private func arm(_ store: TestRecordService) {
        store.beforeRead.withLock {
            $0 = { [self] in
                arm(store)
                // Background work does not hold up the request.
                guard FHIRCaller.current != nil else { return }
                // It would wait for the locks of the request that waits for it.
                let isFree: Bool = stores.allSatisfy {
                    (try? $0.reader().transactionStatus.prepared.isEmpty) == true
                }
                let number: Int? = state.withLock { state in
                    guard isFree, !state.isBusy, state.left > 0 else { return nil }
                    state = (state.count + 1, state.left - 1, true)
                    return state.count
                }
                guard let number else { return }
                let result = await Task.detached { [self] in try await write(number) }.result
                if case .failure(let error) = result { Issue.record(error) }
                state.withLock { $0.isBusy = false }
            }
        }
    }
}

extension FHIRReply {
    fileprivate var statuses: [String] {
        entries.map { String($0["response"]?["status"]?.string?.prefix(3) ?? "") }
    }

    /// For each entry, the `language` of its resource, or of those in its Bundle.
    fileprivate var languages: [[String]] {
        entries.map { entry in
            let inner: [JSONValue] = entry["resource"]?["entry"]?.array ?? [entry]
            return inner.compactMap { $0["resource"]?["language"]?.string }
        }
    }
}

@Suite struct TransactionReadTests {
    private func withRewriter(
        _ partitions: Int?,
        _ test: @Sendable (FHIRClient, TestGatekeeper, Rewriter) async throws -> Void
    ) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(storing: []) { admin, gatekeeper in
                try await test(admin, gatekeeper, Rewriter(admin))
            }
        }
    }

    @Test(arguments: [nil, 4]) func allKindsOfReadShowOneMoment(partitions: Int?) async throws {
        try await withRewriter(partitions) { admin, _, other in
            let request = bundleText(
                "transaction", "GET Patient/\(other.a)", "GET Patient/\(other.b)",
                "GET Observation/\(other.o)",
                "GET Observation?patient=\(other.a)&_include=Observation:subject", "GET Patient",
                "GET Patient/\(other.b)/_history?_count=1", "GET Patient/_history?_count=2",
                "GET Patient/\(other.a)/$everything")
            let found = try await other.during("POST / " + request, by: admin).languages
            #expect(found.map(\.count) == [1, 1, 1, 2, 2, 1, 2, 2])
            #expect(Set(found.joined()).count == 1)
            #expect(Int(found[0].first ?? "") ?? .max < other.count)
        }
    }

    @Test(arguments: [nil, 4]) func readsShowTheStateThatTheWritesHaveLeft(partitions: Int?)
        async throws
    {
        try await withRewriter(partitions) { admin, _, other in
            let request = bundleText(
                "transaction", "GET Patient/\(other.a)", "GET Patient/\(other.a)/_history?_count=1",
                "GET Patient?_id=\(other.a)", "GET Patient/\(other.b)",
                "GET Observation/\(other.o)", BasePair.put("Patient/\(other.a) 'language':'own'"))
            let reply = try await other.during("POST / " + request, by: admin)
            let found = reply.languages
            #expect(found.prefix(3) == [["own"], ["own"], ["own"]])
            #expect(reply.entries[0]["response"]?["etag"] == reply.entries[5]["response"]?["etag"])
            #expect(found[3].count == 1 && found[3] == found[4])
            #expect(try await admin.get("Patient/\(other.a)").body["language"] != "own")
        }
    }

    @Test(arguments: [nil, 4], [false, true])
    func thePolicyAndTheAuditLogFollowThatMoment(partitions: Int?, isPatient: Bool) async throws {
        try await withRewriter(partitions) { admin, gatekeeper, other in
            gatekeeper.state.withLock { ($0.policy, $0.audits) = (.enforced, true) }
            let caller =
                isPatient ? admin.with("patient/*.rs", patient: other.a) : admin.with("user/*.rs")
            let request = bundleText(
                "transaction", "GET Patient/\(other.a)", "GET Observation/\(other.o)",
                "GET Observation?patient=\(other.a)", "GET Patient/\(other.b)")
            for limit in 1...8 {
                _ = gatekeeper.takeEvents()
                let reply = try await other.during("POST / " + request, by: caller, limit: limit)
                let found = reply.languages
                let number = try #require(found[0].first.flatMap { Int($0) })
                let isShown: Bool = isPatient || number.isMultiple(of: 2)
                #expect(found[1] == (isShown ? found[0] : []) && found[2] == found[1])
                #expect(found[3] == (isPatient ? [] : found[0]))
                let audited: [String] = gatekeeper.state.withLock { state in
                    state.events.filter { !$0.isWrite && !$0.isDenied }.compactMap {
                        $0.uses[Bytes("Observation/\(other.o)".utf8)]?.version
                    }
                }
                let version = reply.entries[1]["resource"]?["meta"]?["versionId"]?.string
                #expect(audited == [version].compactMap(\.self))
            }
        }
    }

    @Test(arguments: [nil, 4]) func aSearchReportsWhatItsOwnMomentWithholds(partitions: Int?)
        async throws
    {
        try await withRewriter(partitions) { admin, gatekeeper, other in
            gatekeeper.state.withLock { $0.policy = .enforced }
            for limit in 1...8 {
                let reply = try await other.during(
                    "GET Observation?patient=\(other.a)", by: admin.with("user/*.rs"), limit: limit)
                // The Observation, or else the notice.
                #expect(reply.entries.count == 1)
            }
        }
    }

    @Test(arguments: [nil, 4]) func entriesThatWriteNothingShareTheMoment(partitions: Int?)
        async throws
    {
        try await withRewriter(partitions) { admin, _, other in
            let request = bundleText(
                "transaction", "POST Patient {'resourceType':'Patient'}", "GET Patient/\(other.b)"
            ).replacing("'url':'Patient'", with: "'url':'Patient','ifNoneExist':'_id=\(other.a)'")
            let found = try await other.during(
                "POST / Prefer:return=representation " + request, by: admin, limit: 12
            ).languages
            #expect(found[0].count == 1 && found[0] == found[1])
        }
    }

    @Test func aCommitFollowsTheWritesOfAPartitionWhoseClockIsAhead() async throws {
        try await withPartitions { fhir, parts in
            let (a, b) = (parts.id("a", in: 1), parts.id("b", in: 2))
            let ahead: UInt64 = (TestRecordService.firstSecond + 100_000) * 1_000_000
            try #require(await parts.stores[1].respond(to: .apply(.close(through: ahead))) == .done)
            try await fhir.store("Patient/\(b) 'language':'earlier'")
            let reply = try await fhir.run(
                "POST / "
                    + bundleText(
                        "transaction", BasePair.put("Patient/\(a) 'language':'own'"),
                        "GET Patient/\(a)", "GET Patient/\(b)"))
            #expect(reply.languages == [[], ["own"], ["earlier"]])
        }
    }

    /// The clocks would order it, so the reads could show a later write without it.
    @Test func noWriteComesBetweenTheStepsOfACommitWithReads() async throws {
        try await TestRecordService.$commonTick.withValue({ 0 }) {
            try await withPartitions { fhir, parts in
                let (a, b) = (parts.id("a", in: 1), parts.id("b", in: 2))
                let write = TxnRequest(success: [.put(PutRequest(key: Bytes("k".utf8), value: []))])
                try await confirmation { refused in
                    // The first step is the prepare, and the second the decision.
                    parts.interfere {
                        parts.interfere {
                            if (try? parts.stores[1].apply(write)) == nil { refused() }
                        }
                    }
                    try await fhir.with("system/*.cruds", actor: "slow").expect(
                        "200 POST / "
                            + bundleText(
                                "transaction", BasePair.put("Patient/\(a) 'active':true"),
                                "GET Patient/\(a)", "GET Patient/\(b)"))
                }
                #expect(try parts.stores[1].apply(write).result.succeeded)
            }
        }
    }

    @Test func aLostPartitionFailsOnlyItsOwnReads() async throws {
        try await withPartitions { fhir, parts in
            let (a, b) = (parts.id("a", in: 1), parts.id("b", in: 3))
            parts.lost.withLock { $0 = [3] }
            let reply = try await fhir.run(
                "POST / "
                    + bundleText(
                        "transaction", BasePair.put("Patient/\(a) 'language':'own'"),
                        "GET Patient/\(a)", "GET Patient/\(b)", "GET Patient"))
            #expect(reply.statuses == ["201", "200", "503", "503"])
        }
    }

    @Test(arguments: [nil, 4]) func aLaterPageKeepsItsOwnMoment(partitions: Int?) async throws {
        try await withRewriter(partitions) { admin, _, other in
            let first = try await admin.run(
                "POST / " + bundleText("transaction", "GET Patient?_count=1", "GET Observation"))
            let links: [JSONValue] = first.entries[0]["resource"]?["link"]?.array ?? []
            let next = try #require(links.first { $0["relation"] == "next" }?["url"]?.string)
            let found = try await other.during(
                "POST / " + bundleText("transaction", "GET \(next)", "GET Patient/\(other.a)"),
                by: admin, limit: 1
            ).languages
            #expect(found == [["0"], ["1"]])
        }
    }
}
