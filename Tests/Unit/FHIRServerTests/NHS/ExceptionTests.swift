import FHIRDatabase
import FHIRSearch
import FHIRServer
import FHIRValidation
import HTTPTypes
import JSON
import Logging
import NHSAPI
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

/// EPS with a patient who nominates FA001, and keepers whose first sweep has ended.
private struct Practice: Sendable {
    static let request = "entry/1/resource/dispenseRequest"
    static let repeats =
        "'entry/1/resource/courseOfTherapyType/coding/0/code':'continuous-repeat-dispensing',"
        + "'\(request)/numberOfRepeatsAllowed':2"

    let eps: PrescriptionClient
    let gatekeeper: TestGatekeeper
    let bases: TestBases

    static func run(_ layout: ServiceLayout, _ test: @Sendable (Practice) async throws -> Void)
        async throws
    {
        try await withServices(
            layout, { $0.subscriptions.hosts = [EndpointHost("hooks.example")!] }
        ) {
            admin, gatekeeper, bases in
            let practice = Practice(
                eps: PrescriptionClient(admin: admin), gatekeeper: gatekeeper, bases: bases)
            // The clock then stays within one day in UTC, so only a change of it starts a sweep.
            practice.setClock(days: 0)
            try await practice.eps.register()
            try await practice.send(99, "nominated", "release", "notification", "claim")
            try await practice.settle()
            try await test(practice)
        }
    }

    func setClock(days: Int) {
        let late: Int = Int(ResourceStore.now / 1_000_000) % 86_400 > 85_000 ? 1_500 : 0
        eps.admin.exceptionClock(advancedBy: .seconds(days * 86_400 + late))
    }

    func settle() async throws { try await bases.settleExceptions(eps.admin) }

    func send(_ serial: Int, _ messages: String..., at pharmacy: String = "FA001") async throws {
        for message in messages {
            let reply = try await eps.send(message, serial, at: pharmacy)
            try #require(reply.status == 200 || reply.says("Marked for"), "\(reply.issue)")
        }
    }

    func giveBack(_ serial: Int) async throws {
        let task = """
            {'resourceType':'Task','status':'rejected','intent':'order',\
            'contained':[{'resourceType':'PractitionerRole','id':'r','organization':{'identifier':\
            {'system':'https://fhir.nhs.uk/Id/ods-organization-code','value':'FA001'}}}],\
            'requester':{'reference':'#r'},'statusReason':{'coding':[{'code':'0002'}]},\
            'for':{'identifier':{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'\(PrescriptionClient.patient)'}},\
            'groupIdentifier':{'system':'https://fhir.nhs.uk/Id/prescription-order-number','value':'\(PrescriptionClient.id(serial).text)'}}
            """
        let reply = try await eps.admin.with("spine/eps.dispenser:FA001").send(
            .post, "\(FHIRClient.origin)/fhir-dispensing/FHIR/R4/Task",
            ["X-Request-ID": randomResourceID()], bytes: try RuleRequest([task], [:]).body)
        try #require(reply.status == 200, "\(reply.issue)")
    }

    func list(_ organisation: String = "Y99999", _ more: String = "") async throws -> [String] {
        try await settle()
        return try await eps.exceptions(organisation, more)
    }

    /// The stored records, rows and timers.
    func keys() throws -> [String] {
        try bases.stores[0].reader().keys(in: .prefix(ExceptionKey.prefix), limit: .max)
            .filter { ExceptionKey.id(in: $0) != nil }.map { String(decoding: $0, as: UTF8.self) }
    }

    func patch(_ operations: String, requestID: String = randomResourceID(), version: String? = nil)
        async throws -> (reply: FHIRReply, version: String)
    {
        let stored = try await eps.admin.get("Patient/\(PrescriptionClient.patient)")
        let version: String = version ?? stored.body["meta"]?["versionId"]?.string ?? ""
        let reply = try await eps.admin.with("spine/pds.worker").send(
            .patch,
            "\(FHIRClient.origin)/personal-demographics/FHIR/R4/Patient/\(PrescriptionClient.patient)",
            [
                "X-Request-ID": requestID, "Content-Type": "application/json-patch+json",
                "If-Match": "W/\"\(version)\"",
            ], bytes: try RuleRequest(["patch " + operations], [:]).body)
        try #require(reply.status == 200, "\(reply.issue)")
        return (reply, version)
    }
}

private final class Receiver: HookClient {
    let bodies = Mutex<[JSONValue]>([])

    func send(_ request: HookRequest) async throws(HookError) -> HookResponse {
        bodies.withLock { $0.append((try? JSONParser.parse(request.body)) ?? .null) }
        return HookResponse(status: 200)
    }
}

@Suite struct ExceptionTests {
    private static let dead = ",'deceasedBoolean':true"
    private static let removal =
        "test /extension/0/url 'https://fhir.hl7.org.uk/StructureDefinition/Extension-UKCore-NominatedPharmacy'; remove /extension/0"

    private static func label(_ code: String) -> String { ",'meta/security':[{'code':'\(code)'}]" }

    @Test(arguments: ServiceLayout.allCases)
    func changesInPDSStartAndEndExceptions(layout: ServiceLayout) async throws {
        try await Practice.run(layout) { practice in
            let eps = practice.eps
            try await practice.send(1, "nominated")
            try await practice.send(2, "nominated", "release")
            #expect(try await practice.list() == [] && practice.keys() == [])
            try await eps.register(at: nil)
            #expect(try await practice.list() == ["1 stranded nomination-removed"])
            #expect(try await eps.track(1).says("nomination has been removed"))
            for (change, cause) in [
                (Self.dead, "deceased"), (Self.label("REDACTED"), "invalidated"),
            ] {
                try await eps.register(PrescriptionClient.patient, change)
                let held = "2 suspended-while-held \(cause)"
                #expect(try await practice.list() == ["1 stranded \(cause)", held])
                #expect(try await practice.list("FA001") == [held])
            }
            try await eps.register(at: "FB002")
            // Before the keepers have run.
            #expect(try await eps.exceptions() == [])
            #expect(try await practice.list() == [] && practice.keys() == [])
            #expect(try await eps.download("FB002") == [1])
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func messagesStartAndEndExceptions(layout: ServiceLayout) async throws {
        try await Practice.run(layout) { practice in
            let eps = practice.eps
            try await practice.send(1, "nominated{'\(Practice.request)/performer':null}")
            try await practice.send(2, "nominated", "release", "cancellation")
            try await practice.send(3, "nominated", "release")
            try await practice.giveBack(3)
            let period = "{'start':'<day -90>','end':'<day -2>'}"
            try await practice.send(4, "nominated{'\(Practice.request)/validityPeriod':\(period)}")
            #expect(
                try await practice.list() == [
                    "1 not-nominated no-nomination", "2 cancelled-while-held cancelled",
                    "3 stranded returned", "4 uncollected expired",
                ])
            #expect(try await practice.list("FA001") == ["2 cancelled-while-held cancelled"])
            let notice = "Prescriptions that this pharmacy holds have exceptions"
            #expect(try await eps.send("release{'parameter/3':null}", 0).says(notice))
            #expect(try await !eps.send("release{'parameter/3':null}", 0, at: "FB002").says(notice))
            try await practice.send(1, "release", at: "FB002")
            try await practice.giveBack(2)
            try await practice.send(3, "cancellation")
            #expect(try await practice.list() == ["4 uncollected expired"])
            #expect(try await !eps.send("release{'parameter/3':null}", 0).says(notice))
            #expect(try practice.keys().allSatisfy { $0.contains(PrescriptionClient.id(4).text) })
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func thePrescriberLearnsThatACancelledItemWasSupplied(layout: ServiceLayout) async throws {
        try await Practice.run(layout) { practice in
            try await practice.send(1, "nominated", "release", "cancellation")
            try await practice.settle()
            #expect(try await practice.eps.acknowledge(1, "cancelled-while-held").status == 200)
            try await practice.send(1, "notification", "claim")
            // The keepers see only the last version of these.
            try await practice.send(2, "nominated", "release", "cancellation", "notification")
            try await practice.send(3, "nominated", "release", "notification")
            #expect(try await practice.eps.send("cancellation", 3).says("R-0004"))
            #expect(
                try await practice.list()
                    == [1, 2].map { "\($0) cancelled-while-held supplied-anyway" })
            #expect(try await practice.list("FA001") == [])
            practice.setClock(days: 29)
            #expect(try await practice.list() == [] && practice.keys() == [])
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func aClosureIsListedUntilThePrescriptionsHaveMoved(layout: ServiceLayout) async throws {
        try await Practice.run(layout) { practice in
            let eps = practice.eps
            try await practice.send(1, "nominated")
            try await practice.send(2, "nominated", "release")
            try await practice.send(3, "nominated", "release", FreeingTests.unfinished("0003"))
            try await practice.settle()
            try await eps.close("FA001")
            let held = [2, 3].map { "\($0) held-by-closed-pharmacy pharmacy-closed" }
            #expect(try await practice.list() == ["1 stranded pharmacy-closed"] + held)
            #expect(try await practice.list("FA001") == held)
            for serial in [2, 3] { try #require(try await eps.free(serial).status == 200) }
            let shortfall = "3 stranded partly-supplied"
            #expect(
                try await practice.list() == [
                    "1 stranded pharmacy-closed", "2 stranded freed", shortfall,
                ])
            try await eps.register(at: "FB002")
            #expect(try await practice.list() == [shortfall])
            #expect(try await eps.download("FB002") == [1, 2])
            try await practice.send(2, "notification")
            #expect(
                try await practice.list("FB002") == ["2 possible-double-supply late-notification"])
            // The closed pharmacy can still release by ID.
            try await practice.send(4, "nominated", at: "FB002")
            try await practice.send(4, "release")
            #expect(
                try await practice.list("FA001") == ["4 held-by-closed-pharmacy pharmacy-closed"])
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func timeStartsAndEndsExceptions(layout: ServiceLayout) async throws {
        try await Practice.run(layout) { practice in
            try await practice.send(1, "nominated")
            try await practice.send(2, "nominated", "release")
            try await practice.send(3, "nominated", "release", FreeingTests.unfinished("0004"))
            let period = "{'start':'<day 10>','end':'<day 50>'}"
            try await practice.send(4, "nominated{'\(Practice.request)/validityPeriod':\(period)}")
            try await practice.send(5, "nominated{\(Practice.repeats)}", "release", "notification")
            try await practice.send(
                6, "nominated{\(Practice.repeats)}", "release", FreeingTests.unfinished("0003"))
            var expected: [Int: String] = [:]
            let story: [(days: Int, changes: [Int: String?])] = [
                (6, [:]), (8, [1: "not-downloaded", 2: "not-dispensed", 3: "not-dispensed"]),
                (15, [:]), (18, [4: "not-downloaded"]), (33, [:]),
                (36, [5: "not-downloaded", 6: "blocked"]), (52, [4: "expired"]), (81, [4: nil]),
            ]
            for (days, changes) in story {
                practice.setClock(days: days)
                for (serial, cause) in changes { expected[serial] = cause }
                let lines: [String] = expected.map { "\($0) uncollected \($1)" }.sorted()
                #expect(try await practice.list() == lines, "after \(days) days")
            }
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func anUrgentOrderIsOverdueAfterFourHours(layout: ServiceLayout) async throws {
        try await Practice.run(layout) { practice in
            let urgent = "'entry/1/resource/priority':'urgent'"
            try await practice.send(1, "nominated{\(urgent)}")
            try await practice.send(2, "nominated{\(urgent)}", "release")
            try await practice.send(3, "nominated")
            try await practice.send(
                4, "nominated{\(urgent),\(Practice.repeats)}", "release", "notification")
            practice.eps.admin.exceptionClock(advancedBy: .seconds(4 * 3_600 - 600))
            #expect(try await practice.list() == [])
            practice.eps.admin.exceptionClock(advancedBy: .seconds(4 * 3_600 + 1))
            let overdue = ["1 uncollected not-downloaded", "2 uncollected not-dispensed"]
            #expect(try await practice.list() == overdue)
            // The second issue of 4 is due, and has the routine wait.
            practice.setClock(days: 30)
            #expect(try await practice.list() == overdue + ["3 uncollected not-downloaded"])
        }
    }

    /// The daily sweep has run just before the deadline.
    @Test func agesAndTimersNeedNoSweep() async throws {
        try await Practice.run(.partitioned) { practice in
            try await practice.send(1, "nominated")
            try await practice.send(2, "nominated", "release", FreeingTests.unfinished("0004"))
            practice.eps.admin.exceptionClock(advancedBy: .seconds(7 * 86_400 - 120))
            #expect(try await practice.list() == [])
            practice.eps.admin.exceptionClock(advancedBy: .seconds(7 * 86_400 + 1))
            #expect(
                try await practice.list() == [
                    "1 uncollected not-downloaded", "2 uncollected not-dispensed",
                ])
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func aMergeMovesAPrescriptionWithoutTheOldPharmacy(layout: ServiceLayout) async throws {
        try await Practice.run(layout) { practice in
            let (eps, other) = (practice.eps, PrescriptionClient.other)
            try await practice.send(1, "nominated")
            try await eps.register(other, at: "FB002")
            #expect(try await practice.list() == [])
            #expect(try await eps.download("FB002") == [])
            try await eps.register(
                PrescriptionClient.patient,
                ",'link':[{'type':'replaced-by','other':{'reference':'Patient/\(other)'}}]")
            #expect(try await practice.list() == [])
            #expect(try await eps.download("FB002") == [1])
            try await eps.register(other, at: "FB002", Self.dead)
            #expect(try await practice.list() == ["1 suspended-while-held deceased"])
            #expect(try await eps.exceptionPage("Y99999").says(other))
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func holdsDamageAndDeletionsAreFollowed(layout: ServiceLayout) async throws {
        try await Practice.run(layout) { practice in
            let (eps, bases) = (practice.eps, practice.bases)
            for serial in 1...3 { try await practice.send(serial, "nominated") }
            var point = try TestRestorePoint(eps.admin, bases)
            try await practice.send(1, "release")
            try await point.undo(restoring: false)
            practice.gatekeeper.state.withLock { $0.policy = .off }
            let path = "\(bases.records)Task/\(PrescriptionClient.id(2).taskID)"
            let task = try await eps.admin.get(path).body
            try #require(try await eps.admin.put(path, task.with("output", nil)).status == 200)
            #expect(
                try await practice.list() == ["1 stranded recovery-hold", "2 stranded damaged"])
            try #require(try await eps.admin.send(.delete, path).status / 100 == 2)
            for (store, settings) in bases.replicas {
                let db = Database(records: store, settings: settings.database)
                let holds = try await db.holdPage(in: db.replica.number, after: []).holds
                try await db.clearHolds(holds, in: db.replica.number)
            }
            #expect(try await practice.list() == [] && practice.keys() == [])
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func aSweepDerivesOverwrittenRecordsAgain(layout: ServiceLayout) async throws {
        try await Practice.run(layout) { practice in
            let eps = practice.eps
            for serial in 1...2 { try await practice.send(serial, "nominated") }
            try await eps.register(at: nil)
            try await practice.settle()
            #expect(try await eps.exceptionPage("Y99999").body["complete"] == true)
            try await practice.send(2, "cancellation")
            for store in practice.bases.stores {
                let keys = try store.reader().keys(in: .prefix(ExceptionKey.prefix), limit: .max)
                try store.apply(
                    TxnRequest(success: keys.map { .put(PutRequest(key: $0, value: [0])) }))
            }
            let page = try await eps.exceptionPage("Y99999")
            #expect(page.body["complete"] == false && page.says("may lack"))
            #expect(try await practice.list() == ["1 stranded nomination-removed"])
            #expect(try await eps.exceptionPage("Y99999").body["complete"] == true)
            #expect(try practice.keys().allSatisfy { $0.contains(PrescriptionClient.id(1).text) })
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func anAcknowledgementLastsUntilTheCauseChanges(layout: ServiceLayout) async throws {
        try await Practice.run(layout) { practice in
            let (eps, kind) = (practice.eps, "suspended-while-held")
            try await practice.send(1, "nominated", "release")
            #expect(try await eps.acknowledge(1, kind).status == 404)
            try await eps.register(PrescriptionClient.patient, Self.dead)
            try await practice.settle()
            #expect(try await eps.acknowledge(1, kind, for: "FB002").status == 404)
            let stranger = eps.admin.with("spine/eps.prescriber:Y88888")
            #expect(try await eps.acknowledge(1, kind, as: stranger).status == 403)
            practice.gatekeeper.state.withLock { ($0.audits, $0.events) = (true, []) }
            for _ in 0..<2 { #expect(try await eps.acknowledge(1, kind).status == 200) }
            #expect(try await practice.list() == [])
            #expect(try await practice.list("FA001") == ["1 \(kind) deceased"])
            #expect(
                try await practice.list("Y99999", "&acknowledged=true") == ["1 \(kind) deceased"])
            let events = practice.gatekeeper.state.withLock(\.events).filter {
                $0.patients == [PrescriptionClient.patient]
            }
            #expect(
                events.map(\.interaction) == [
                    "eps-acknowledge", "eps-acknowledge", "eps-exceptions", "eps-exceptions",
                ])
            #expect(events.last?.resources == ["Task/\(PrescriptionClient.id(1).taskID)"])
            try await eps.register(PrescriptionClient.patient, Self.label("REDACTED"))
            #expect(try await practice.list() == ["1 \(kind) invalidated"])
        }
    }

    @Test func aListLocatesNoRestrictedPatient() async throws {
        try await Practice.run(.separate) { practice in
            var eps = practice.eps
            try await practice.send(1, "nominated", "release", "cancellation")
            try await eps.register(PrescriptionClient.patient, Self.label("R"))
            #expect(try await practice.list().count == 1)
            #expect(try await !eps.exceptionPage("Y99999").says("FA001"))
            #expect(try await eps.exceptionPage("FA001").says("\"pharmacy\":\"FA001\""))
            let other = try await eps.exceptionPage("FA001", as: eps.admin)
            #expect(other.status == 200 && other.body.items("exceptions") == [])
            let all = try await eps.admin.get(
                "\(FHIRClient.origin)/prescription-exceptions/exceptions")
            #expect(all.body.items("exceptions").count == 1)
            #expect(!all.says("FA001") && !all.says("\"prescriber\""))
            eps.rights = "spine/restricted"
            #expect(try await eps.exceptionPage("Y99999").says("\"pharmacy\":\"FA001\""))
        }
    }

    @Test func pagesFiltersAndRefusals() async throws {
        try await Practice.run(.shared) { practice in
            let eps = practice.eps
            for serial in 1...3 {
                try await practice.send(serial, "nominated{'\(Practice.request)/performer':null}")
            }
            try await practice.send(4, "nominated", "release", "cancellation")
            try #require(try await eps.acknowledge(1, "not-nominated").status == 200)
            try await practice.settle()
            for (filter, expected) in [
                ("", "423"), ("&acknowledged=true", "4231"),
                ("&acknowledged=true&kind=stranded,not-nominated", "231"),
            ] {
                var (serials, page) = ("", String?.some(""))
                while let more = page {
                    let body = try await eps.exceptionPage("Y99999", "&_count=1\(filter)\(more)")
                        .body
                    serials += body.items("exceptions").compactMap {
                        $0["prescriptionId"]?.string?.prefix(6).last
                    }
                    page = body["next"]?.string.map { "&page=\($0)" }
                }
                #expect(serials == expected)
            }
            for more in ["&kind=lost", "&_count=0", "&page=00", "&acknowledged=1", "&x=1", "x"] {
                let reply = try await eps.exceptionPage("Y99999", more, as: eps.admin)
                #expect(reply.serviceResult == "400 INVALID_VALUE", "\(more)")
            }
            for scope in ["spine/eps.tracker", "spine/eps.prescriber:Y88888", "user/*.cruds"] {
                #expect(
                    try await eps.exceptionPage("Y99999", as: eps.admin.with(scope)).status == 403)
            }
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func anUpdateInPDSWarnsOfWhatItStrands(layout: ServiceLayout) async throws {
        try await Practice.run(layout) { practice in
            let warning = "or must not be supplied: "
            #expect(try await !practice.patch(Self.removal).reply.says("urn:spine:eps:warning"))
            try await practice.eps.register()
            for serial in 1...2 { try await practice.send(serial, "nominated") }
            try await practice.send(3, "nominated", "release")
            let request = randomResourceID()
            let first = try await practice.patch(Self.removal, requestID: request)
            #expect(first.reply.says(warning + "2"))
            let again = try await practice.patch(
                Self.removal, requestID: request, version: first.version)
            #expect(again.reply.body == first.reply.body)
            let death =
                "add /deceasedDateTime '2020-03-04T10:00:00+00:00'; add /extension/- $notice"
            try await practice.eps.register()
            #expect(try await practice.patch(death).reply.says(warning + "3"))
            guard layout != .shared else { return }
            try await practice.eps.register()
            for store in practice.bases.stores { store.fail(.unavailable(reason: "it is lost")) }
            #expect(try await practice.patch(Self.removal).reply.says("could not be asked"))
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func eachOrganisationGetsItsEvents(layout: ServiceLayout) async throws {
        try await Practice.run(layout) { practice in
            let admin = practice.eps.admin
            func subscribe(_ filter: String, as scopes: String) async throws -> FHIRReply {
                let body = """
                    {'resourceType':'Subscription','status':'requested','reason':'test',\
                    'criteria':'eventType=eps-exception-1\(filter)','channel':{'type':'rest-hook',\
                    'endpoint':'https://hooks.example/in','payload':'application/json'}}
                    """
                return try await admin.with(scopes).send(
                    .post, "\(FHIRClient.origin)/multicast-notification-service/subscriptions",
                    bytes: try RuleRequest([body], [:]).body)
            }
            let (role, both) = ("spine/eps.dispenser:FA001", " AND organisation=FA001,Y99999")
            #expect(try await subscribe("", as: role).status == 400)
            #expect(try await subscribe(both, as: role + " spine/pds.subscriber").status == 403)
            let created = try await subscribe(" AND organisation=FA001", as: role)
            #expect(try await subscribe(" AND organisation=FA001", as: role).status == 409)
            let id = try #require(created.body["id"]?.string, "\(created.body)")
            try await practice.send(1, "nominated{'\(Practice.request)/performer':null}")
            try await practice.send(2, "nominated", "release", "cancellation")
            try await practice.settle()
            try #require(
                try await practice.eps.acknowledge(2, "cancelled-while-held").status == 200)
            try await practice.settle()
            // The second worker stands for a new leader, before the first has saved its cursor.
            let receiver = Receiver()
            for _ in 0..<2 {
                var worker = SubscriptionWorker(
                    id: id, records: admin.service, settings: admin.settings, client: receiver,
                    logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
                let now = ContinuousClock.now
                while try await worker.step(now: { now }) == .proceed {}
            }
            let events: [JSONValue] = receiver.bodies.withLock { $0 }
            try #require(events.count == 2 && events[0] == events[1], "\(events)")
            #expect(
                events[0]["data"] == [
                    "prescriptionId": .string(PrescriptionClient.id(2).text), "issue": .number("1"),
                    "kind": "cancelled-while-held", "cause": "cancelled", "organisation": "FA001",
                ])
            let metrics = (admin.settings.database.rules as! NHSRules).exceptions.metrics
            #expect(metrics.contains("spine_eps_exceptions{kind=\"not-nominated\"} 1"))
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func nothingIsWrittenWithoutPrescriptions(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let (eps, stores) = (PrescriptionClient(admin: admin), bases.stores + [admin.service])
            try await eps.register(PrescriptionClient.patient, Self.dead)
            let before: [Int] = stores.map(\.executed)
            try await bases.settleExceptions(admin)
            #expect(stores.map(\.executed) == before)
            #expect(try await eps.exceptionPage("Y99999").body["complete"] == true)
        }
    }

    @Test(arguments: Array(ServiceLayout.allCases.prefix(2)), [false, true])
    func aBacklogOfPatientsIsSkippedOnlyWithoutPrescriptions(
        layout: ServiceLayout, hasPrescriptions: Bool
    ) async throws {
        try await withServices(layout) { admin, _, _ in
            let eps = PrescriptionClient(admin: admin)
            try await eps.register()
            if hasPrescriptions {
                try #require(try await eps.send("nominated", 1, at: "FA001").status == 200)
            }
            var keeper = ExceptionKeeper(records: admin.service, settings: admin.settings.database)
            while try await keeper.step() == .proceed {}
            let numbers = (9_100_000_000..<9_100_020_000).map { "\($0)" }.filter(NHSNumber.isValid)
            for number in numbers.prefix(1_100) { try await admin.store("Patient/\(number)") }
            var steps = 1
            while try await keeper.step() == .proceed { steps += 1 }
            #expect(steps == (hasPrescriptions ? 3 : 2))
        }
    }

    #if DEBUG
        private final class Counter: Sendable { let value = Mutex(0) }

        @Test func healthyPrescriptionsCostAListAndTheKeeperNoParsing() async throws {
            try await Practice.run(.shared) { practice in
                func parsed(_ work: () async throws -> Void) async throws -> Int {
                    let count = Counter()
                    try await ParseObserver.$current.withValue({ json in
                        if json["resourceType"] == "Task" { count.value.withLock { $0 += 1 } }
                    }) { try await work() }
                    return count.value.withLock { $0 }
                }
                try await practice.send(1, "nominated", "release", "cancellation")
                try await practice.settle()
                for serial in 2...41 { try await practice.send(serial, "nominated") }
                for serial in 2...21 { try await practice.send(serial, "release") }
                for serial in 2...11 { try await practice.send(serial, "notification", "claim") }
                // The oldest open one, whose age it waits for.
                #expect(try await parsed { try await practice.settle() } == 1)
                let store: TestRecordService = practice.bases.stores[0]
                let rounds: Int = store.readRounds
                var listed: [String] = []
                #expect(try await parsed { listed = try await practice.eps.exceptions() } == 1)
                #expect(listed == ["1 cancelled-while-held cancelled"])
                // The keeper's progress, the rows, the directory and the prescription.
                #expect(store.readRounds - rounds == 4)
                // The oldest again, and the new exception's. The review after the write keeps the verdict.
                try await practice.send(42, "nominated", "release", "cancellation")
                #expect(try await parsed { try await practice.settle() } == 2)
            }
        }
    #endif
}
