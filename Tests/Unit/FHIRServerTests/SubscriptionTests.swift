import AccessModel
import FHIRSearch
import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import Logging
import NHSAPI
import NHSRecords
import NIOHTTP1
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

/// Records every request and opens no connection. Fault model: it responds with the status that was last set.
final class MockReceiver: HookClient {
    private let state = Mutex((response: HookResponse(status: 200), requests: [HookRequest]()))

    func respond(with status: UInt, retryAfter: Duration? = nil) {
        state.withLock { $0.response = HookResponse(status: status, retryAfter: retryAfter) }
    }

    func take() -> [HookRequest] {
        state.withLock { state in
            defer { state.requests = [] }
            return state.requests
        }
    }

    /// The last path segment of each request since the last call.
    func takeIDs() -> String {
        take().map { $0.endpoint.target.split(separator: "/").last ?? "" }.joined(separator: " ")
    }

    func send(_ request: HookRequest) async throws(HookError) -> HookResponse {
        state.withLock {
            $0.requests.append(request)
            return $0.response
        }
    }
}

/// The worker of Subscription `s` on a leader, with a clock that the test advances.
private struct Leader {
    let receiver = MockReceiver()
    var now = ContinuousClock.now
    private(set) var worker: SubscriptionWorker

    init(_ fhir: FHIRClient, settings: FHIRServerSettings? = nil) {
        worker = SubscriptionWorker(
            id: "s", records: fhir.service, settings: settings ?? fhir.settings, client: receiver,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
    }

    /// Steps until the worker waits.
    ///
    /// - Returns: for how long; nil if only a change wakes it.
    @discardableResult
    mutating func run(after delay: Duration = .zero) async throws -> Duration? {
        now += delay
        let now = now
        for _ in 0..<1_000 {
            if case .wait(let until) = try await worker.step(now: { now }) {
                return until.map { $0 - now }
            }
        }
        throw HookError("the worker never waits")
    }
}

private func subscription(
    _ id: String = "s", status: String = "requested", criteria: String = "Patient?gender=female",
    channel changes: KeyValuePairs<String, JSONValue?> = [:], end: String? = nil
) -> JSONValue {
    var channel = JSONObject([
        "type": "rest-hook", "endpoint": "https://hooks.example/in",
        "payload": "application/fhir+json",
    ])
    for (name, value) in changes { channel[name] = value }
    var resource = JSONObject([
        "resourceType": "Subscription", "id": .string(id), "status": .string(status),
        "reason": "test", "criteria": .string(criteria), "channel": .object(channel),
    ])
    resource["end"] = end.map { .string($0) }
    return .object(resource)
}

extension FHIRClient {
    fileprivate func subscribe(_ resource: JSONValue = subscription()) async throws {
        let reply = try await put("Subscription/\(resource["id"]?.string ?? "")", resource)
        try #require(reply.status / 100 == 2, "\(reply.issue)")
    }

    fileprivate func storeMatches(_ ids: String...) async throws {
        try await store(ids.map { "Patient/\($0) 'gender':'female'" }.joined(separator: "\n"))
    }

    /// The status of Subscription `s`, and its error if it has one.
    fileprivate func subscriptionState() async throws -> String {
        let body = try await get("Subscription/s").body
        return [body["status"]?.string, body["error"]?.string].compactMap(\.self)
            .joined(separator: ": ")
    }

    fileprivate func hasCursor() async throws -> Bool {
        try await service.record(Bytes("$subscription/s".utf8), at: nil) != nil
    }
}

private func withHooks(_ test: @Sendable (FHIRClient) async throws -> Void) async throws {
    try await withIndexedFHIR(
        {
            $0.validation = .off
            $0.facades = [PatientTopic()]
            $0.subscriptions.countMax = 2
            $0.subscriptions.hosts = ["Hooks.example", "one.example:8443", "[2001:db8::1]:80"]
                .compactMap { EndpointHost($0) }
        }, test)
}

@Suite struct SubscriptionTests {
    @Test func matchingVersionsAreDeliveredInOrderFromTheSubscriptionOn() async throws {
        try await withHooks { fhir in
            try await fhir.storeMatches("before")
            try await fhir.subscribe(
                subscription(channel: ["header": ["Authorization: Bearer a:b"]]))
            try await fhir.storeMatches("b", "a")
            try await fhir.store("Patient/b 'gender':'male'\nPractitioner/c 'gender':'female'")
            try await fhir.store("Patient/a 'gender':'female','active':true")
            #expect(try await fhir.delete("Patient/a").status == 204)
            var leader = Leader(fhir)
            try await leader.run()
            let requests = leader.receiver.take()
            try #require(
                requests.map {
                    "\($0.method) \($0.endpoint.target.dropFirst("/in/Patient/".count))"
                }
                    == ["PUT b", "PUT a", "DELETE b", "PUT a", "DELETE a"])
            let bodies = try requests.filter { $0.method == .PUT }.map {
                try JSONParser.parse($0.body)
            }
            #expect(bodies.map { $0["active"] != nil } == [false, false, true])
            #expect(bodies.allSatisfy { $0["meta"]?["versionId"] != nil })
            #expect(requests[0].method == .PUT && requests[0].endpoint.port == 443)
            #expect(requests[0].headers["authorization"] == ["Bearer a:b"])
            #expect(try await fhir.subscriptionState() == "active")
            #expect(try await fhir.ids("Subscription?status=active") == "s")
        }
    }

    @Test func aHeldSubscriptionSendsNothingUntilItIsCleared() async throws {
        try await withHooks { fhir in
            try await fhir.subscribe(subscription())
            let stored = try #require(
                try await fhir.service.history(
                    of: Bytes("Subscription/s".utf8), limit: 1, before: nil
                ).first)
            var deletion = stored
            deletion.kind = .deletion
            let holds = Protection.holds(of: [(stored, deletion)])
            let db = Database(records: fhir.service, settings: fhir.settings.database)
            try await db.placeHolds(holds)
            try await fhir.storeMatches("a")
            var leader = Leader(fhir)
            try await leader.run()
            #expect(leader.receiver.take().isEmpty)
            try await db.clearHolds(holds, in: 1)
            try await leader.run()
            #expect(leader.receiver.take().count == 1)
        }
    }

    @Test func thePayloadChoosesAnEmptyPostOrXML() async throws {
        try await withHooks { fhir in
            var leader = Leader(fhir)
            try await fhir.subscribe(subscription(channel: ["payload": .none]))
            try await fhir.storeMatches("a")
            try await leader.run()
            let empty = try #require(leader.receiver.take().first)
            #expect(empty.method == .POST && empty.endpoint.target == "/in" && empty.body.isEmpty)
            try await fhir.subscribe(
                subscription(channel: [
                    "payload": "application/fhir+xml", "endpoint": "http://one.example:8443/?k=v",
                ]))
            try await fhir.storeMatches("b")
            try await leader.run()
            let xml = try #require(leader.receiver.take().first)
            #expect(xml.endpoint.target == "/Patient/b?k=v")
            #expect(xml.headers["content-type"] == ["application/fhir+xml; charset=utf-8"])
            #expect(String(decoding: xml.body, as: UTF8.self).contains("<gender value=\"female\""))
        }
    }

    @Test(arguments: [
        ("HTTPS://One.Example?k=v", "https://one.example:443/?k=v"),
        ("http://one.example/@two.example/", "http://one.example:80/@two.example/"),
        ("http://[::1]:81/{a}?b=c|d%20e&f=%", "http://[::1]:81/%7Ba%7D?b=c%7Cd%20e&f=%25"),
    ])
    func theClientGetsAValidURLWithTheCheckedHostAndPort(given: String, expected: String) {
        #expect(Endpoint(given)?.url == expected)
    }

    @Test func aSubscriptionThatCannotBeServedIsRejected() async throws {
        var cases: [(JSONValue, String)] = [
            (subscription(channel: ["type": "email"]), "only rest-hook"),
            (subscription(channel: ["payload": "text/plain"]), "channel.payload"),
            (subscription(channel: ["header": ["A: b\r\nC: d"]]), "printable ASCII"),
            (subscription(channel: ["header": ["no colon"]]), "Name: value"),
            (subscription(channel: ["header": ["Host : x"]]), "Name: value"),
            (
                subscription(channel: ["header": ["A: b", "hOST: x"]]),
                "header[1]: hOST is reserved"
            ),
            (subscription(channel: ["header": ["Transfer-Encoding: chunked"]]), "reserved"),
            (subscription(criteria: "Patients?gender=male"), "resource type"),
            (subscription(criteria: "Patient?gendre=male"), "'gendre'"),
            (subscription(criteria: "Patient?identifier=urn:ward|"), "blank value"),
            (subscription(criteria: "Flag?status=active&patient="), "blank value"),
            (subscription(criteria: "Patient?_count=1"), "'_count'"),
            (subscription(criteria: "Patient?_include=Patient:link"), "'_include'"),
            (subscription(status: "active", criteria: "Patient?birthdate=soon"), "birthdate"),
            (subscription(end: "soon"), "Subscription.end"),
        ]
        for url in ["https://hooks.example.other.example/", "https://one.example/"] {
            cases.append((subscription(channel: ["endpoint": .string(url)]), "is not allowed"))
        }
        for url in [
            "ftp://hooks.example/", "https://hooks.example@other.example/", "hooks.example",
            "https://hooks.example/a b", "https://hooks.example/#a", "https://hooks.example:0/",
        ] {
            cases.append((subscription(channel: ["endpoint": .string(url)]), "http or https URL"))
        }
        try await withHooks { [cases] fhir in
            for (resource, cause) in cases {
                let reply = try await fhir.put("Subscription/s", resource)
                #expect(
                    reply.status == 422 && reply.issue.diagnostics?.contains(cause) == true,
                    "\(cause): \(reply.issue)")
            }
            #expect(try await fhir.get("Subscription/s").status == 404)
            try await fhir.subscribe(subscription(status: "off", channel: ["type": "email"]))
            try await fhir.subscribe(
                subscription("a", channel: ["endpoint": "http://[2001:db8::1]"]))
            try await fhir.subscribe(subscription("b"))
            try await fhir.subscribe(subscription("b"))
            let third = try await fhir.put("Subscription/s", subscription())
            #expect(third.status == 422 && third.issue.diagnostics?.contains("At most 2") == true)
        }
        try await withIndexedFHIR { fhir in
            let byDefault = try await fhir.put("Subscription/s", subscription())
            #expect(byDefault.issue.diagnostics?.contains("--fhir-subscription-hosts") == true)
        }
    }

    @Test func failuresBackOffUpToACapAndLoseNothing() async throws {
        try await withHooks { fhir in
            try await fhir.subscribe()
            try await fhir.storeMatches("a", "b")
            var settings = fhir.settings
            settings.subscriptions.retryDelayMax = .seconds(3)
            var leader = Leader(fhir, settings: settings)
            leader.receiver.respond(with: 503)
            var delay = Duration.zero
            for (attempt, milliseconds) in [250, 500, 1_000, 2_000, 3_000, 3_000].enumerated() {
                delay = try #require(try await leader.run(after: delay))
                #expect(delay == .milliseconds(milliseconds))
                try await leader.run()
                #expect(leader.receiver.takeIDs() == "a")
                #expect(
                    try await fhir.subscriptionState()
                        == (attempt < 4
                            ? "active" : "error: The endpoint responded with status 503"))
            }
            try await fhir.expect(
                "200 PATCH Subscription?status=error [{'op':'add','path':'/error','value':'Other'}]"
            )
            #expect(try await leader.run() == delay && leader.receiver.takeIDs() == "")
            leader.receiver.respond(with: 204)
            try await leader.run(after: delay)
            #expect(leader.receiver.takeIDs() == "a b")
            #expect(try await fhir.subscriptionState() == "active")
        }
    }

    @Test func nothingIsSentToAnEndpointBeforeItsRetryAfter() async throws {
        try await withHooks { fhir in
            try await fhir.subscribe()
            try await fhir.storeMatches("a")
            var leader = Leader(fhir)
            leader.receiver.respond(with: 429, retryAfter: .seconds(8))
            #expect(try await leader.run() == .seconds(8))
            try await fhir.subscribe()
            #expect(try await leader.run(after: .seconds(7)) == .seconds(1))
            #expect(leader.receiver.takeIDs() == "a")

            leader.receiver.respond(with: 503, retryAfter: .seconds(600))
            try await leader.run(after: .seconds(1))
            try await leader.run(after: .seconds(599))
            #expect(leader.receiver.takeIDs() == "a")
            #expect(try await fhir.subscriptionState().hasSuffix("resume after its Retry-After"))

            leader.receiver.respond(with: 200)
            try await fhir.subscribe(
                subscription(channel: ["endpoint": "https://hooks.example/new"]))
            try await leader.run()
            #expect(leader.receiver.takeIDs() == "a")
            #expect(try await fhir.subscriptionState() == "active")
        }
    }

    @Test func aRetiredEndpointSwitchesItOff() async throws {
        try await withHooks { fhir in
            try await fhir.subscribe()
            try await fhir.storeMatches("a", "b")
            var leader = Leader(fhir)
            leader.receiver.respond(with: 410)
            try await leader.run()
            try await leader.run(after: .seconds(600))
            #expect(leader.receiver.takeIDs() == "a")
            #expect(
                try await fhir.subscriptionState().hasPrefix(
                    "off: The endpoint responded with status 410"))
            #expect(try await !fhir.hasCursor())

            leader.receiver.respond(with: 200)
            try await fhir.subscribe()
            try await fhir.storeMatches("c")
            try await leader.run()
            #expect(leader.receiver.takeIDs() == "c")
        }
    }

    @Test func aNewLeaderResumesAtTheSavedCursor() async throws {
        try await withHooks { fhir in
            try await fhir.subscribe()
            var first = Leader(fhir)
            try await fhir.storeMatches("a")
            try await first.run()
            try await first.run(after: .seconds(1))
            try await fhir.storeMatches("b")
            try await first.run()
            #expect(first.receiver.takeIDs() == "a b")
            try await fhir.storeMatches("c")
            // An update of the Subscription keeps the cursor.
            try await fhir.subscribe()
            var second = Leader(fhir)
            try await second.run()
            #expect(second.receiver.takeIDs() == "b c")
        }
    }

    @Test func cursorWritesAreBatchedAndEndWhenIdle() async throws {
        try await withHooks { fhir in
            try await fhir.subscribe(subscription(status: "active"))
            try await fhir.storeMatches("a", "b", "c")
            var leader = Leader(fhir)
            let before = fhir.service.executed
            #expect(try await leader.run() == .seconds(1))
            for _ in 0..<3 { #expect(try await leader.run(after: .seconds(600)) == nil) }
            #expect(fhir.service.executed == before + 1)
            try await fhir.store("Patient/d 'gender':'male'")
            #expect(try await leader.run() == .seconds(60))
            for _ in 0..<3 { #expect(try await leader.run(after: .seconds(600)) == nil) }
            #expect(fhir.service.executed == before + 3)
        }
    }

    @Test func offEndAndDeletionStopIt() async throws {
        try await withHooks { fhir in
            var leader = Leader(fhir)
            try await fhir.subscribe()
            try await leader.run()
            try await fhir.subscribe(subscription(status: "off"))
            try await fhir.storeMatches("while-off")
            try await fhir.subscribe(subscription(end: "2999-01-01T00:00:00Z"))
            try await fhir.storeMatches("a")
            try await leader.run()
            try await fhir.subscribe(subscription(end: "2001-01-01T00:00:00Z"))
            try await fhir.storeMatches("after-end")
            try await leader.run()
            #expect(leader.receiver.takeIDs() == "a")
            #expect(try await fhir.subscriptionState() == "off")
            #expect(try await !fhir.hasCursor())

            try await fhir.subscribe()
            #expect(try await fhir.hasCursor())
            #expect(try await fhir.delete("Subscription/s").status == 204)
            #expect(try await !fhir.hasCursor())

            try await fhir.subscribe()
            let deletion = DeleteRangeRequest(range: .key(Bytes("Subscription/s".utf8)))
            try fhir.service.apply(TxnRequest(success: [.deleteRange(deletion)]))
            try await leader.run()
            #expect(try await !fhir.hasCursor())
        }
    }

    @Test func aClusterThatDoesNotAllowTheHostSendsNothing() async throws {
        try await withHooks { fhir in
            try await fhir.subscribe()
            try await fhir.storeMatches("a")
            var drill = Leader(fhir, settings: FHIRServerSettings())
            try await drill.run()
            #expect(drill.receiver.take().isEmpty)
            #expect(
                try await fhir.subscriptionState().hasPrefix("error: Subscription.channel.endpoint")
            )
            var allowed = Leader(fhir)
            try await allowed.run()
            #expect(allowed.receiver.takeIDs() == "a")
            #expect(try await fhir.subscriptionState() == "active")
        }
    }

    @Test func erasedChangesAreReportedAndNotSkipped() async throws {
        try await withHooks { fhir in
            try await fhir.subscribe()
            try await fhir.storeMatches("a", "a", "a", "b", "b")
            try fhir.service.apply(.retention(.set(.revisions(2), erasesHistory: true)), nil)
            var leader = Leader(fhir)
            try await leader.run()
            try await leader.run(after: .seconds(600))
            #expect(leader.receiver.take().isEmpty)
            #expect(try await fhir.subscriptionState().hasPrefix("error: Retention erased"))
        }
    }

    @Test func aTransactionIsDeliveredEntryByEntryPastLongRunsOfOtherResources() async throws {
        try await withHooks { fhir in
            try await fhir.subscribe()
            let entries = (0..<450).map { number -> JSONValue in
                let id = "p\(1_000 + number)"
                return [
                    "resource": patient(
                        id, gender: [0, 201, 202].contains(number) ? "female" : "male"),
                    "request": ["method": "PUT", "url": .string("Patient/\(id)")],
                ]
            }
            let bundle: JSONValue = [
                "resourceType": "Bundle", "type": "transaction", "entry": .array(entries),
            ]
            #expect(try await fhir.post("", bundle).status == 200)
            try await fhir.storeMatches("last")
            var leader = Leader(fhir)
            try await leader.run()
            #expect(leader.receiver.takeIDs() == "p1000 p1201 p1202 last")
        }
    }
}

/// A facade without routes, whose topic has all of PDS's events.
private struct PatientTopic: TopicProvider {
    let openAPI: JSONValue = [:]
    let base = FHIRBase.builtInName
    let mount = "/events"
    let contentType = "application/json"
    let service = NHSService.pds

    func operation(for request: FacadeRequest) throws -> FacadeOperation {
        throw HookError("no route")
    }

    func response(for error: any Error) -> FacadeResponse { FacadeResponse(404, .null) }

    func topic(for criteria: String) -> SubscriptionTopic? {
        guard criteria == "patient-events" else { return nil }
        return SubscriptionTopic(type: "Patient", right: .demographics) { change, _ in
            PatientEvent.all(
                id: change.id, previous: change.previous, written: change.written,
                latest: change.latest
            ).map { event -> JSONValue in
                [
                    "id": .string("\(change.position.revision) \(event)"),
                    "type": .string(event.rawValue),
                ]
            }
        }
    }
}

@Suite struct SubscriptionTopicTests {
    private let events = subscription(
        criteria: "patient-events",
        channel: ["payload": "application/cloudevents+json"])

    private func attribute(_ name: String, of requests: [HookRequest]) throws -> [String] {
        try requests.map { try JSONParser.parse($0.body)[name]?.string ?? "" }
    }

    @Test func aMergedRecordsRestrictionHoldsInEvents() async throws {
        try await withIndexedFHIR({
            $0.validation = .off
            $0.facades = NHSFacades(isSandbox: true).all()
            $0.subscriptions.hosts = EndpointHost("hooks.example").map { [$0] } ?? []
        }) { fhir in
            let (old, new) = ("9990000018", "9990000026")
            let (change, death) = ("pds-record-change-2", "pds-death-notification-2")
            try await fhir.store(
                "Patient/\(old) 'meta':{'security':[{'code':'R'}]}\nPatient/\(new)")
            try await fhir.subscribe(
                subscription(
                    criteria: "eventType=\(change),\(death),pds-change-of-gp-2",
                    channel: ["payload": "application/cloudevents+json"]))
            try await fhir.expect(
                "200 POST Patient/$merge?source-patient=Patient/\(old)&target-patient=Patient/\(new)"
            )
            try await fhir.store(
                "Patient/\(new) 'deceasedBoolean':true,'generalPractitioner':[{'identifier':{'value':'Y11111'}}]"
            )
            var leader = Leader(fhir)
            try await leader.run()
            let delivered = leader.receiver.take()
            #expect(try attribute("type", of: delivered) == [change, change, change, death])
            #expect(try attribute("subject", of: delivered) == [old, new, new, new])
        }
    }

    @Test func eventsOutlastAnHourOfFailuresAndTwoLeaders() async throws {
        try await withHooks { fhir in
            try await fhir.store("Patient/9990000018")
            try await fhir.subscribe(events)
            try await fhir.store("Patient/9990000018 'deceasedDateTime':'2020-01-01'")
            try await fhir.store("Patient/9990000018\nPatient/no-number")
            #expect(try await fhir.delete("Patient/9990000018").status == 204)
            var failed: [HookRequest] = []
            var leader = Leader(fhir)
            for _ in 0..<2 {
                leader = Leader(fhir)
                leader.receiver.respond(with: 503)
                let end = leader.now + .seconds(3_600)
                var delay = Duration.zero
                while leader.now < end {
                    let next = try await leader.run(after: delay)
                    delay = try #require(next)
                }
                #expect(delay == .seconds(60) && leader.worker.behindSince != nil)
                failed += leader.receiver.take()
            }
            #expect(try await fhir.subscriptionState().hasPrefix("error: The endpoint responded"))
            leader.receiver.respond(with: 200)
            try await leader.run(after: .seconds(60))
            let delivered = leader.receiver.take()
            let (change, death) = ("pds-record-change-2", "pds-death-notification-2")
            #expect(try attribute("type", of: delivered) == [change, death, change, death, change])
            let ids = try attribute("id", of: delivered)
            #expect(Set(ids).count == 5 && failed.count > 120)
            let repeated = try attribute("id", of: failed)
            #expect(Set(repeated) == Set(ids.prefix(1)))
            #expect(try await fhir.subscriptionState() == "active")
            #expect(leader.worker.behindSince == nil)
        }
    }

    @Test func aChangeWhosePreviousVersionWasErasedIsAnError() async throws {
        try await withHooks { fhir in
            try await fhir.store("Patient/9990000018 'deceasedDateTime':'2020-01-01'")
            try await fhir.subscribe(events)
            try await fhir.store("Patient/9990000018\nBasic/a\nBasic/b")
            let stored = try await fhir.service.record(Bytes("Patient/9990000018".utf8), at: nil)
            let revival = try #require(stored)
            for kept: Int64 in [3, 2, 1]
            where try fhir.service.reader().historyFloor < revival.modRevision {
                try fhir.service.apply(
                    .retention(.set(.revisions(kept), erasesHistory: true)), nil)
            }
            let floor = try fhir.service.reader().historyFloor
            try #require(floor == revival.modRevision)
            var leader = Leader(fhir)
            try await leader.run()
            #expect(leader.receiver.take().isEmpty)
            #expect(try await fhir.subscriptionState().hasPrefix("error: Retention erased"))
        }
    }
}
