import FHIRDatabase
import FHIRServer
import JSON
import Logging
import NHSRecords
import NIOHTTP1
import Primitives
import RecordModel
import Synchronization
import Testing

/// The workers of Subscription `s` in all partitions, with a clock that the test advances.
struct Leaders {
    let receiver = MockReceiver()
    private var now = ContinuousClock.now
    private var workers: [SubscriptionWorker] = []
    private let replicas: [Partition]

    init(_ fhir: FHIRClient, _ change: (inout FHIRServerSettings) -> Void = { _ in }) {
        let all = fhir.partitions?.replicas ?? [(fhir.service, fhir.settings)]
        replicas = all.map { Database(records: $0.0, settings: $0.1.database).replica }
        for (records, var settings) in all {
            change(&settings)
            workers.append(
                SubscriptionWorker(
                    id: "s", records: records, settings: settings, client: receiver,
                    logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }))
        }
    }

    /// Steps until all wait. The first partition comes last and first, as its handshake may be late.
    mutating func requests(after delay: Duration = .zero) async throws -> [HookRequest] {
        now += delay
        let now = now
        for replica in replicas { try await replica.adoptSubscriptions() }
        for index in Array(workers.indices.reversed()) + Array(workers.indices.dropFirst()) {
            var steps = 0
            while try await workers[index].step(now: { now }) == .proceed {
                steps += 1
                try #require(steps < 1_000, "the worker never waits")
            }
        }
        return receiver.take()
    }

    mutating func bundles(after delay: Duration = .zero) async throws -> [JSONValue] {
        try await requests(after: delay).map { try JSONParser.parse($0.body) }
    }

    /// For each notification, its count of events, and its type or the request of its entry.
    mutating func run(after delay: Duration = .zero) async throws -> [String] {
        try await bundles(after: delay).map { bundle in
            let entry: JSONValue? = bundle.items("entry").dropFirst().first
            let name = entry?["fullUrl"]?.string?.split(separator: "/").last ?? ""
            let method: String? = entry?["request"]?["method"]?.string
            let what: String? = method.map { "\($0) \(name)" } ?? bundle.statusParameter("type")
            return
                "\(bundle.statusParameter("events-since-subscription-start") ?? "") \(what ?? "")"
        }
    }
}

extension JSONValue {
    /// Of the status in the first entry.
    func statusParameter(_ name: String) -> String? {
        items("entry").first?["resource"]?.items("parameter").first { $0["name"]?.string == name }?
            .object?.members.last?.value.string
    }
}

@Suite struct ChangeTopicTests {
    static func option(_ name: String, _ value: String) -> String {
        "{'url':'http://hl7.org/fhir/uv/subscriptions-backport/StructureDefinition/backport-\(name)',\(value)}"
    }

    static func put(
        _ filters: String..., content: String = "full-resource", channel: String? = nil,
        status: String = "requested"
    ) -> String {
        let listed = filters.map { option("filter-criteria", "'valueString':'\($0)'") }
        return
            "PUT Subscription/s {'resourceType':'Subscription','id':'s','status':'\(status)','reason':'copy',"
            + "'criteria':'urn:spine:topic:changes','_criteria':{'extension':[\(listed.joined(separator: ","))]},"
            + "'channel':{\(channel.map { "'extension':[\($0)]," } ?? "")'type':'rest-hook','endpoint':'https://hooks.example/in',"
            + "'payload':'application/fhir+json','_payload':{'extension':[\(option("payload-content", "'valueCode':'\(content)'"))]}}}"
    }

    static func flag(_ id: String, of patient: String = "ada", _ more: String = "")
        -> String
    {
        "Flag/\(id) 'status':'active','code':{'text':'x'},'subject':{'reference':'Patient/\(patient)'}\(more)"
    }

    func withHooks(
        _ partitions: Int? = nil,
        _ test: @Sendable (FHIRClient, TestGatekeeper) async throws -> Void
    ) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(
                storing: ["Patient/ada\nPatient/ben"],
                { $0.subscriptions.hosts = EndpointHost("hooks.example").map { [$0] } ?? [] }, test)
        }
    }

    @Test(arguments: [nil, 4]) func aCopyFollowsCreatesUpdatesAndDeletions(partitions: Int?)
        async throws
    {
        try await withHooks(partitions) { fhir, _ in
            try await fhir.store(Self.flag("old"))
            try await fhir.expect("201 " + Self.put("Flag?patient=ada", "Flag._tag:not=x"))
            try await fhir.store(
                [Self.flag("a"), Self.flag("b", of: "ben"), Self.flag("a")].joined(separator: "\n"))
            try await fhir.expect("204 DELETE Flag/b\n204 DELETE Flag/a\n204 DELETE Flag/old")
            try await fhir.store(Self.flag("a"))
            var leaders = Leaders(fhir)
            #expect(
                try await leaders.run() == [
                    "0 handshake", "1 POST a", "2 PUT a", "3 DELETE a", "4 DELETE old", "5 POST a",
                ])
            let status = try await fhir.get("Subscription/s/$status").body
            #expect(status.statusParameter("events-since-subscription-start") == "5")
            #expect(
                status.statusParameter("status") == "active"
                    && status.statusParameter("type") == "query-status"
            )
        }
    }

    @Test(arguments: [nil, 4]) func numbersHaveNoGapsAcrossPartitionsRetriesAndLeaders(
        partitions: Int?
    )
        async throws
    {
        try await withHooks(partitions) { fhir, _ in
            try await fhir.expect("201 " + Self.put("Flag", content: "id-only"))
            var leaders = Leaders(fhir)
            #expect(try await leaders.run() == ["0 handshake"])
            var seen: Set<String> = []
            for round in 0..<4 {
                for index in 0..<3 {
                    try await fhir.store(Self.flag("f\(round)\(index)", of: "p\(index)"))
                }
                leaders.receiver.respond(with: round % 2 == 0 ? 500 : 200)
                seen.formUnion(try await leaders.run())
                leaders = Leaders(fhir)
            }
            #expect(seen.compactMap { Int($0.prefix { $0 != " " }) }.sorted() == Array(1...12))
            #expect(Set(seen.map { $0.suffix(3) }).count == 12)
            try await fhir.expect(
                "200 " + Self.put("Flag", status: "off") + "\n200 " + Self.put("Flag"))
            try await fhir.expect("204 DELETE Flag/f00")
            #expect(try await leaders.run() == ["0 handshake", "1 DELETE f00"])
        }
    }

    @Test(arguments: ["empty", "id-only", "full-resource"])
    func aNotificationIsValidAndHasOnlyTheContentAskedFor(content: String) async throws {
        try await withHooks { fhir, _ in
            try await fhir.expect("201 " + Self.put("Flag", content: content))
            try await fhir.store(Self.flag("secret"))
            try await fhir.expect("204 DELETE Flag/secret")
            var leaders = Leaders(fhir)
            let bundles = try await leaders.bundles()
            try #require(bundles.count == 3)
            for bundle in bundles {
                let issues = try await fhir.post("Bundle/$validate", bundle).body.items("issue")
                #expect(issues.filter { $0["severity"] == "error" } == [])
            }
            func says(_ text: String) -> [Bool] {
                bundles.map { $0.serialized().contains(Array(text.utf8)) }
            }
            #expect(says("secret") == [false, content != "empty", content != "empty"])
            #expect(says("Patient/ada") == [false, content == "full-resource", false])
        }
    }

    @Test(arguments: [nil, 4]) func aDeletionKeepsToTheScopesAndThePolicyAndIsAudited(
        partitions: Int?
    )
        async throws
    {
        try await withHooks(partitions) { admin, gatekeeper in
            let labelled = ",'meta':{'security':[{'code':'R'}]}"
            let flags = [Self.flag("own"), Self.flag("other", of: "ben"), Self.flag("r", labelled)]
            for (client, expected) in [
                (
                    admin.with("patient/Flag.rs system/Subscription.cu", patient: "ada"),
                    ["own", "r"]
                ),
                (admin.with("user/*.cruds"), ["other", "own"]),
            ] {
                gatekeeper.state.withLock { ($0.policy, $0.audits) = (.enforced, true) }
                try await admin.store(flags.joined(separator: "\n"))
                try await client.expect("201 " + Self.put("Flag"))
                try await admin.expect(
                    "204 DELETE Flag/own\n204 DELETE Flag/other\n204 DELETE Flag/r")
                var leaders = Leaders(admin)
                _ = gatekeeper.takeEvents()
                let told = try await leaders.run().dropFirst().map { $0.dropFirst(2) }
                #expect(told.sorted() == expected.map { "DELETE \($0)" })
                #expect(
                    gatekeeper.takeEvents().contains(
                        "read notification 200 Flag/own Subscription/s @ada"))
                try await admin.expect("204 DELETE Subscription/s")
            }
        }
    }

    @Test(arguments: [false, true]) func anErasureReachesOnlySubscribersOfTheWholeType(
        isConfined: Bool
    )
        async throws
    {
        try await withHooks { admin, _ in
            try await admin.store(Self.flag("f"))
            let client = isConfined ? admin.with("user/Subscription.cu user/Flag.s?_id=g") : admin
            try await client.expect("201 " + Self.put("Flag?patient=ben"))
            try admin.service.apply(.expunge(key: Bytes("Flag/f".utf8)), nil)
            var leaders = Leaders(admin)
            #expect(try await leaders.run() == ["0 handshake"] + (isConfined ? [] : ["1 DELETE f"]))
        }
    }

    @Test(arguments: [nil, 4]) func aHandshakeIsRepeatedAndHeartbeatsFillSilences(partitions: Int?)
        async throws
    {
        try await withHooks(partitions) { fhir, _ in
            let period = Self.option("heartbeat-period", "'valueUnsignedInt':600")
            try await fhir.expect("201 " + Self.put("Flag", channel: period))
            var leaders = Leaders(fhir)
            leaders.receiver.respond(with: 500)
            for _ in 0..<6 {
                #expect(try await leaders.run(after: .seconds(61)) == ["0 handshake"])
            }
            #expect(try await fhir.get("Subscription/s").body["status"] == "error")
            leaders.receiver.respond(with: 200)
            #expect(try await leaders.run(after: .seconds(61)) == ["0 handshake"])
            #expect(try await fhir.get("Subscription/s").body["status"] == "active")
            #expect(try await leaders.run(after: .seconds(599)) == [])
            #expect(try await leaders.run(after: .seconds(1)) == ["0 heartbeat"])
        }
    }

    @Test func optionsThatCannotBeServedAreRejected() async throws {
        try await withHooks { fhir, _ in
            for (request, cause) in [
                (Self.put("patient=ada"), "one resource type"),
                (Self.put("Flag", "Task"), "one resource type"),
                (Self.put("Flag", "patinet=ada"), "'patinet'"),
                (Self.put("Flag", content: "all"), "backport-payload-content"),
                (
                    Self.put("Flag", channel: Self.option("timeout", "'valueUnsignedInt':0")),
                    "at least 1"
                ),
                (
                    Self.put("Flag", channel: Self.option("heartbeat-period", "'valueString':'1'")),
                    "integer"
                ),
            ] {
                let reply = try await fhir.run(request)
                #expect(reply.status == 422 && reply.says(cause), "\(reply.issue)")
            }
            try await fhir.with("user/Subscription.cu").expect("403 " + Self.put("Flag"))
            #expect(try await fhir.get("metadata").says("urn:spine:topic:changes"))
        }
    }
}
