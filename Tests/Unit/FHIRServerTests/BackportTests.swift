import FHIRDatabase
import FHIRServer
import JSON
import NHSRecords
import NIOHTTP1
import Primitives
import RecordModel
import Synchronization
import Testing

extension FHIRClient {
    /// The status and the count of events that `$status` gives for Subscription `s`.
    fileprivate func state() async throws -> String {
        let body: JSONValue = try await get("Subscription/s/$status").body
        return ["status", "events-since-subscription-start"].compactMap(body.statusParameter)
            .joined(separator: " ")
    }

    /// The ids of the Subscriptions that a type-level `$status` reports.
    fileprivate func reported(_ line: String) async throws -> String {
        let reply = try await run(line)
        try #require(reply.status == 200, "\(reply.issue)")
        let ids: [Substring] = reply.body.items("entry").compactMap {
            $0["resource"]?.items("parameter").first?["valueReference"]?["reference"]?.string?
                .split(separator: "/").last
        }
        return ids.sorted().joined(separator: " ")
    }
}

/// The rules of HL7's "Subscriptions R5 Backport" for R4.
@Suite struct BackportTests {
    private typealias Topic = ChangeTopicTests

    private static let idOnly: String = Topic.option("payload-content", "'valueCode':'id-only'")

    /// An R4 Subscription to all Flags, with an extension on the element of that name.
    private static func search(
        _ element: String = "", _ option: String = "", id: String = "s",
        status: String = "requested"
    ) -> String {
        func own(_ name: String) -> String { name == element ? "'extension':[\(option)]," : "" }
        func primitive(_ name: String) -> String {
            name == element ? "'_\(name)':{'extension':[\(option)]}," : ""
        }
        let channel: String =
            "\(own("channel"))\(primitive("payload"))\(primitive("type"))'type':'rest-hook',"
            + "'endpoint':'https://hooks.example/in','payload':'application/fhir+json'"
        return "PUT Subscription/\(id) {'resourceType':'Subscription','id':'\(id)',"
            + "\(own("root"))\(primitive("criteria"))'status':'\(status)','reason':'x',"
            + "'criteria':'Flag','channel':{\(channel)}}"
    }

    // MARK: Extensions

    @Test func anExtensionThatCannotBeHonouredIsRefused() async throws {
        let filter: String = Topic.option("filter-criteria", "'valueString':'Flag?patient=ada'")
        let period: String = Topic.option("heartbeat-period", "'valueUnsignedInt':60")
        let zulip: String = Topic.option("channel-type", "'valueCoding':{'code':'zulip'}")
        let r5 = "{'url':'http://hl7.org/fhir/5.0/StructureDefinition/extension-Subscription."
        let medplum = "{'url':'https://medplum.com/fhir/StructureDefinition/"
        let cases: [(String, String)] = [
            (Self.search("payload", Self.idOnly), "urn:spine:topic:changes"),
            (Self.search("criteria", filter), "urn:spine:topic:changes"),
            (Self.search("channel", period), "urn:spine:topic:changes"),
            (Self.search("type", zulip), "the only channel is rest-hook"),
            (Self.search("channel", Self.idOnly), "belongs on Subscription.channel.payload"),
            (Self.search("payload", Self.idOnly.replacing("http:", with: "https:")), "supported"),
            (Self.search("payload", Self.idOnly.replacing("-only", with: "")), "full-resource"),
            (Self.search("root", r5 + "content','valueCode':'id-only'}"), "not supported"),
            (
                Self.search("root", medplum + "fhir-path-criteria-expression','valueString':'x'}"),
                "not supported"
            ),
            (
                Self.search("root", "{'url':'urn:x','valueBoolean':true}")
                    .replacing("'extension'", with: "'modifierExtension'"), "modifier"
            ),
            (Topic.put("Flag", channel: filter), "belongs on Subscription.criteria"),
            (Topic.put("Flag", channel: period + "," + period), "only once"),
            (
                Topic.put("Flag", channel: Topic.option("max-count", "'valuePositiveInt':0")),
                "at least 1"
            ),
            (
                Topic.put("Flag", channel: Topic.option("topic-canonical", "'valueUri':'urn:x'")),
                "backport-topic-canonical is not supported"
            ),
            (Topic.put("Flag", content: "all", status: "error"), "backport-payload-content"),
            (
                Topic.put("Flag").replacing("urn:spine:topic:changes", with: "https://x.example/t"),
                "urn:spine:topic:changes"
            ),
        ]
        try await Topic().withHooks { fhir, _ in
            for (request, cause) in cases {
                let reply = try await fhir.run(request)
                #expect(reply.status == 422 && reply.says(cause), "\(request): \(reply.issue)")
            }
            try await fhir.expect("404 GET Subscription/s")
            try await fhir.expect("201 " + Self.search("root", r5 + "name','valueString':'x'}"))
            for name in ["events", "resend", "get-ws-binding-token"] {
                let reply = try await fhir.get("Subscription/s/$\(name)")
                #expect(reply.status == 404 && reply.says("Not supported"))
            }
        }
    }

    @Test(arguments: ["empty", "full-resource"])
    func aSearchHonoursThePayloadsThatR4Has(content: String) async throws {
        try await Topic().withHooks { fhir, _ in
            let option: String = Topic.option("payload-content", "'valueCode':'\(content)'")
            try await fhir.expect("201 " + Self.search("payload", option))
            try await fhir.store(Topic.flag("a"))
            var leaders = Leaders(fhir)
            let request = try #require(try await leaders.requests().first)
            #expect(request.body.isEmpty == (content == "empty"))
            #expect(request.endpoint.target == (content == "empty" ? "/in" : "/in/Flag/a"))
        }
    }

    @Test(arguments: [(2, 2), (45, 45), (3_600, 60)])
    func theTimeoutReachesEveryRequest(asked: Int, applied: Int) async throws {
        try await Topic().withHooks { fhir, _ in
            let option: String = Topic.option("timeout", "'valueUnsignedInt':\(asked)")
            var leaders = Leaders(fhir)
            try await fhir.expect("201 " + Self.search("channel", option))
            try await fhir.store(Topic.flag("a"))
            var requests: [HookRequest] = try await leaders.requests()
            try await fhir.expect("200 " + Topic.put("Flag", channel: option))
            try await fhir.store(Topic.flag("b"))
            requests += try await leaders.requests()
            #expect(requests.map(\.timeout) == Array(repeating: .seconds(applied), count: 3))
        }
    }

    @Test func aStoredSearchThatAskedForIDsGetsNoResourceAndLosesNoChange() async throws {
        try await Topic().withHooks { fhir, _ in
            try await fhir.expect("201 " + Self.search())
            let line: String = Self.search("payload", Self.idOnly, status: "active")
            let text: String = String(line.drop { $0 != "{" }).replacing("'", with: "\"")
            let put = PutRequest(key: Bytes("Subscription/s".utf8), value: Bytes(text.utf8))
            try fhir.service.apply(TxnRequest(success: [.put(put)]))
            try await fhir.store(Topic.flag("a"))
            var leaders = Leaders(fhir)
            #expect(try await leaders.requests().isEmpty)
            #expect(try await fhir.state() == "error")
            #expect(try await fhir.get("Subscription/s").says("backport-payload-content"))
            try await fhir.expect("200 " + Topic.put("Flag", content: "id-only"))
            #expect(try await leaders.run() == ["0 handshake", "1 POST a"])
        }
    }

    /// Wherever it stands and however its URL is damaged after the guide's name.
    @Test func aRequestForLessNeverGetsAWholeResource() async throws {
        try await Topic().withHooks { fhir, _ in
            var (chance, accepted) = (SeededGenerator(seed: 1), 0)
            var leaders = Leaders(fhir)
            for _ in 0..<120 {
                let content: String = Bool.random(using: &chance) ? "empty" : "id-only"
                let names = ["payload-content", "payload-content", "content", "Payload-Content"]
                let option: String = Topic.option(
                    names.randomElement(using: &chance) ?? "", "'valueCode':'\(content)'")
                let places = ["payload", "payload", "root", "channel", "type", "criteria"]
                let reply = try await fhir.run(
                    Self.search(places.randomElement(using: &chance) ?? "", option))
                guard reply.status != 422 else { continue }
                accepted += 1
                try await fhir.store(Topic.flag("a"))
                #expect(try await leaders.requests().map(\.body) == [[]])
            }
            #expect(accepted > 0)
        }
    }

    @Test func aLostChangeOfTheFilterIsAWithdrawal() async throws {
        try await Topic().withHooks { fhir, _ in
            for filter in ["Flag", "Flag?patient=ada", "Flag?patient=ada"] {
                _ = try await fhir.run(Topic.put(filter))
            }
            let versions: [RecordVersion] = try await fhir.service.history(
                of: Bytes("Subscription/s".utf8), limit: 3, before: nil)
            try #require(versions.count == 3)
            #expect(!Protection.holds(of: [(versions[2], versions[1])]).isEmpty)
            #expect(Protection.holds(of: [(versions[1], versions[0])]).isEmpty)
        }
    }

    // MARK: The handshake

    /// "The server SHALL set initial status to `requested`, pending verification of the nominated endpoint URL."
    @Test(arguments: [nil, 4], ["active", "error"])
    func noEndpointGetsAnEventBeforeItsHandshake(partitions: Int?, status: String) async throws {
        try await Topic().withHooks(partitions) { fhir, _ in
            #expect(
                try await fhir.run(Topic.put("Flag", status: status)).body["status"] == "requested")
            try await fhir.store(Topic.flag("a"))
            var leaders = Leaders(fhir)
            #expect(try await leaders.run() == ["0 handshake", "1 POST a"])
            try await fhir.expect(
                "200 PATCH Subscription/s [{'op':'add','path':'/status','value':'\(status)'},"
                    + "{'op':'add','path':'/channel/endpoint','value':'https://hooks.example/new'}]"
            )
            try await fhir.store(Topic.flag("b"))
            for _ in 0..<3 {
                leaders = Leaders(fhir)
                leaders.receiver.respond(with: 500)
                #expect(try await leaders.run() == ["1 handshake"])
                // "Any errors in the initial handshake SHALL result in the status being changed to error."
                #expect(try await fhir.state() == "error 2")
            }
            leaders = Leaders(fhir)
            let bundles: [JSONValue] = try await leaders.bundles()
            #expect(bundles.first?.statusParameter("status") == "requested")
            #expect(bundles.first?.statusParameter("type") == "handshake")
            #expect(bundles.last?.statusParameter("events-since-subscription-start") == "2")
            #expect(try await fhir.state() == "active 2")
            #expect(try await fhir.get("Subscription/s").body["error"] == nil)
        }
    }

    @Test(arguments: [nil, 4]) func aFaultBeforeTheHandshakeDoesNotSkipIt(partitions: Int?)
        async throws
    {
        try await Topic().withHooks(partitions) { fhir, _ in
            try await fhir.expect("201 " + Topic.put("Flag"))
            try await fhir.store(Topic.flag("a"))
            var unlisted = Leaders(fhir) { $0.subscriptions.hosts = [] }
            #expect(try await unlisted.run() == [])
            #expect(try await fhir.get("Subscription/s").says("is not allowed"))
            var leaders = Leaders(fhir)
            #expect(try await leaders.run() == ["0 handshake", "1 POST a"])
        }
    }

    // MARK: $status

    /// "A server SHALL increment the eventsSinceSubscriptionStart counter internally."
    @Test(arguments: [nil, 4], [UInt64(1), 2, 3])
    func theCountGoesOnWhileTheEndpointFails(partitions: Int?, seed: UInt64) async throws {
        try await Topic().withHooks(partitions) { fhir, _ in
            var (chance, written) = (SeededGenerator(seed: seed), 0)
            var leaders = Leaders(fhir)
            var accepted: Set<String> = []
            let subscription: String = Topic.put("Flag?_tag:not=x", content: "id-only")
            try await fhir.expect("201 " + subscription)
            for round in 0...20 {
                for _ in 0..<Int.random(in: 0...3, using: &chance) {
                    written += 1
                    try await fhir.store(Topic.flag("f\(written)", of: "p\(written % 5)"))
                    try await fhir.store("Flag/other\(written) 'meta':{'tag':[{'code':'x'}]}")
                }
                switch Int.random(in: 0..<6, using: &chance) {
                case 0: leaders = Leaders(fhir)
                case 1: try await fhir.expect("200 " + subscription)
                default: break
                }
                let works: Bool = round == 20 || Int.random(in: 0..<4, using: &chance) == 0
                leaders.receiver.respond(with: works ? 200 : 503)
                let told: [String] = try await leaders.run(after: .seconds(works ? 61 : 2))
                if works { accepted.formUnion(told.filter { $0.contains("POST") }) }
                #expect(try await fhir.state().hasSuffix(" \(written)"), "round \(round)")
            }
            #expect(
                accepted.compactMap { Int($0.prefix { $0 != " " }) }.sorted() == Array(1...written))
        }
    }

    @Test func waitingEventsAreNotCountedForAnotherFilterAFormerOwnerOrAnOlderCluster() async throws
    {
        try await Topic().withHooks { admin, gatekeeper in
            let owner: FHIRClient = admin.with("user/*.cruds", actor: "ann")
            try await owner.expect("201 " + Topic.put("Flag"))
            var leaders = Leaders(admin)
            leaders.receiver.respond(with: 503)
            func count(after flag: String) async throws -> String {
                try await admin.store(Topic.flag(flag))
                _ = try await leaders.run(after: .seconds(2))
                return try await admin.state()
            }
            admin.service.setClusterLevel(.five)
            #expect(try await count(after: "a") == "error 0")
            admin.service.setClusterLevel(.six)
            #expect(try await count(after: "b") == "error 2")
            gatekeeper.state.withLock { $0.deletedUsers = ["ann"] }
            #expect(try await count(after: "c") == "error 2")
            gatekeeper.state.withLock { $0.deletedUsers = [] }
            try await owner.expect("200 " + Topic.put("Flag?patient=ben"))
            leaders = Leaders(admin)
            #expect(try await leaders.run() == ["0 handshake"])
            #expect(try await admin.state() == "active 0")
        }
    }

    @Test(arguments: [nil, 4]) func theTypeReportsWhatTheCallerMaySearch(partitions: Int?)
        async throws
    {
        try await Topic().withHooks(partitions) { admin, gatekeeper in
            try await admin.expect("201 " + Topic.put("Flag"))
            try await admin.expect("201 " + Self.search(id: "idle", status: "off"))
            let own: String = Self.search(id: "x", status: "active")
            let created = try await admin.ada.run(
                own.replacing("PUT Subscription/x", with: "POST Subscription"))
            let id: String = try #require(created.body["id"]?.string)
            let all: String = ["idle", id, "s"].sorted().joined(separator: " ")
            let body =
                "{'resourceType':'Parameters','parameter':[{'name':'id','valueId':'s'},"
                + "{'name':'id','valueId':'idle'},{'name':'status','valueCode':'off'}]}"
            let cases: [(String, String)] = [
                ("GET Subscription/$status", all), ("POST Subscription/$status " + body, "idle"),
                ("GET Subscription/$status?id=s&id=idle&id=none", "idle s"),
                ("GET Subscription/$status?status=off&status=requested", "idle s"),
                ("GET Subscription/$status?status=error", ""),
                ("GET Subscription/s/$status?id=idle&status=off", "s"),
            ]
            for (line, ids) in cases { #expect(try await admin.reported(line) == ids, "\(line)") }
            #expect(try await admin.ada.reported("GET Subscription/$status") == id)
            try await admin.expect(
                """
                400 GET Subscription/$status?status=on
                400 GET Subscription/$status?id=
                400 GET Subscription/$status?ids=s
                404 GET Subscription/none/$status
                """)
            try await admin.with("user/Subscription.r").expect("403 GET Subscription/$status")

            var (next, paged): (String?, [String]) = ("Subscription/$status?_count=1", [])
            while let path = next, paged.count < 5 {
                paged.append(try await admin.reported("GET " + path))
                let links: [JSONValue] = try await admin.get(path).body.items("link")
                next = links.first { $0["relation"] == "next" }?["url"]?.string.map {
                    "Subscription/$status" + $0.drop { $0 != "?" }
                }
            }
            #expect(paged.sorted().joined(separator: " ") == all)

            gatekeeper.state.withLock { $0.audits = true }
            _ = gatekeeper.takeEvents()
            let bundle: JSONValue = try await admin.get("Subscription/$status?id=s").body
            #expect(gatekeeper.takeEvents() == ["read $status 200 Subscription/s"])
            #expect(bundle.statusParameter("events-since-subscription-start") == "0")
            let issues = try await admin.post("Bundle/$validate", bundle).body.items("issue")
            #expect(issues.filter { $0["severity"] == "error" } == [])
        }
    }

    @Test func theCapabilityStatementClaimsTheGuide() async throws {
        try await Topic().withHooks { fhir, _ in
            let guide = "http://hl7.org/fhir/uv/subscriptions-backport/"
            let statement: JSONValue = try await fhir.get("metadata").body
            #expect(
                statement.items("instantiates").compactMap(\.string) == [
                    guide + "CapabilityStatement/backport-subscription-server-r4"
                ])
            let resources: [JSONValue] = statement.items("rest").first?.items("resource") ?? []
            let own: JSONValue = try #require(resources.first { $0["type"] == "Subscription" })
            #expect(own.items("extension").first?["valueCanonical"] == "urn:spine:topic:changes")
            let operations: [String] = own.items("operation").compactMap {
                $0["definition"]?.string
            }
            #expect(
                operations.filter { $0.hasPrefix(guide) } == [
                    guide + "OperationDefinition/backport-subscription-status"
                ])
        }
    }
}
