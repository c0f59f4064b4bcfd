import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import Logging
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

private let (source, survivor) = (PrescriptionClient.other, PrescriptionClient.patient)
private let pair = "source-patient=Patient/\(source)&target-patient=Patient/\(survivor)"
private let byNumber = "https://fhir.nhs.uk/Id/nhs-number%7C"
private let pointers = "/record-locator/producer/FHIR/R4/DocumentReference"
private let summaries = "/summary-care-record/FHIR/R4"
private let pds = "/personal-demographics/FHIR/R4/Patient"

/// Two people with a prescription, a pointer and an allergy from before their merge.
private struct Story {
    let admin: FHIRClient
    let bases: TestBases
    var eps: PrescriptionClient { PrescriptionClient(admin: admin) }
    /// Starts the name of a service's record in the list.
    var prefix: String { bases.name == "fhir" ? "" : bases.name + "/" }

    init(_ admin: FHIRClient, _ bases: TestBases) async throws {
        (self.admin, self.bases) = (admin, bases)
        try await eps.register(source)
        try await eps.register(survivor)
        try await eps.order(1)
        try await send("POST \(pointers)", "$pointer{'description':'before'}")
        try await allergy("before")
        try await send("POST /fhir/Patient/$merge?\(pair)")
    }

    /// The fields are those of a `RuleRequest`. It must succeed.
    @discardableResult func send(_ fields: String...) async throws -> FHIRReply {
        let request = try RuleRequest(
            fields + [
                "X-Request-ID: \(randomResourceID())", "NHSD-End-User-Organisation-ODS: Y05868",
            ], [:])
        let reply = try await admin.with(
            "system/*.cruds spine/pds.worker spine/scr.writer spine/nrl.producer:Y05868"
        ).send(
            try #require(HTTPRequest.Method(String(fields[0].prefix { $0 != " " }))),
            FHIRClient.origin + request.path, request.headers, bytes: request.body)
        try #require(reply.status / 100 == 2, "\(fields[0]): \(reply.issue)")
        return reply
    }

    func allergy(_ id: String, in base: String = "fhir") async throws {
        try await send(
            "PUT /\(base)/AllergyIntolerance/\(id)",
            "{'resourceType':'AllergyIntolerance','id':'\(id)','patient':{'reference':'Patient/\(survivor)'}}"
        )
    }

    @discardableResult func unmerge() async throws -> FHIRReply {
        try await send("POST /fhir/Patient/$unmerge?\(pair)")
    }

    /// The records of a patient's list, and `pending` if it is incomplete.
    func listed(_ patient: String = source) async throws -> [String] {
        var (all, query): ([String], String?) = ([], "")
        while let page = query {
            let found = try await send("GET /fhir/Patient/\(patient)/$merge-review\(page)").body
                .items("parameter")
            query = found.first { $0["name"] == "next" }?["valueString"]?.string.map {
                "?page=\($0)"
            }
            for each in found where each["name"] != "next" {
                let record = each.items("part").first { $0["name"] == "record" }
                all.append(record?["valueString"]?.string ?? "pending")
            }
        }
        return all.sorted()
    }

    func clear(_ query: String, for patient: String = source) async throws {
        try await send("POST /fhir/Patient/\(patient)/$merge-reviewed?\(query)")
    }

    /// Runs the leaders' background work.
    func isUnmarked() async throws -> Bool {
        let point = try TestRestorePoint(admin, bases)
        try await point.index()
        return try !point.hasHolds()
    }
}

extension FHIRReply {
    fileprivate var isDoubtful: Bool { says("has not been reviewed") }
    fileprivate var warnsOfReview: Bool { says("await a review") }
}

extension JSONValue {
    var marks: [String] {
        (self["meta"]?.items("tag") ?? []).filter { $0["system"] == "urn:spine:recovery" }
            .compactMap { $0["code"]?.string }.sorted()
    }
}

private final class Receiver: HookClient {
    let bodies = Mutex<[JSONValue]>([])

    func send(_ request: HookRequest) async throws(HookError) -> HookResponse {
        bodies.withLock { $0.append((try? JSONParser.parse(request.body)) ?? .null) }
        return HookResponse(status: 200)
    }
}

extension [(TestRecordService, FHIRServerSettings)] {
    /// Runs the workers of Subscription `s` on a base's replicas.
    func notifications() async throws -> [JSONValue] {
        let receiver = Receiver()
        for (records, settings) in self {
            try await Database(records: records, settings: settings.database).replica
                .adoptSubscriptions()
            var worker = SubscriptionWorker(
                id: "s", records: records, settings: settings, client: receiver,
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            while try await worker.step() == .proceed {}
        }
        return receiver.bodies.withLock { $0 }
    }
}

@Suite struct UnmergeReviewTests {
    @Test(arguments: [nil, 3]) func aFollowingBaseListsAndClearsItsOwnRecords(partitions: Int?)
        async throws
    {
        try await withServices(.separate) { admin, _, bases in
            try await bases.add("fhir-own", partitions: partitions, beside: admin)
            let story = try await Story(admin, bases)
            for id in ["one", "two"] { try await story.allergy(id, in: "fhir-own") }
            try await story.allergy("central")
            try await story.unmerge()
            for path in ["Patient", "Patient/\(survivor)"] {
                let list = try await story.send("GET /fhir-own/\(path)/$merge-review")
                #expect(list.body.items("parameter").count == 2 && !list.says(source))
                #expect(list.says("AllergyIntolerance/one") && list.says("AllergyIntolerance/two"))
            }
            let other = try await story.send("GET /fhir-own/Patient/9000000009/$merge-review")
            #expect(other.body.items("parameter").isEmpty)
            for (query, counts) in [
                ("record=AllergyIntolerance/one", [1, 1]), ("all=true", [1, 0]),
            ] {
                let reply = try await story.send(
                    "POST /fhir-own/Patient/\(survivor)/$merge-reviewed?\(query)")
                let found: [JSONValue] = reply.body.items("parameter").compactMap {
                    $0["valueInteger"]
                }
                #expect(found == counts.map { JSONValue.integer($0) })
            }
            #expect(try await story.send("GET /fhir-own/AllergyIntolerance/two").body.marks == [])
            #expect(try await story.listed() == ["AllergyIntolerance/central"])
        }
    }

    @Test(arguments: ServiceLayout.allCases, [false, true])
    func everyRouteTellsWhichRecordsAreDoubtful(layout: ServiceLayout, isSettled: Bool) async throws
    {
        try await withServices(layout) { admin, _, bases in
            let story = try await Story(admin, bases)
            try await story.eps.order(2)
            try await story.send("POST \(summaries)/Bundle", "$summary")
            try await story.send("POST \(pointers)", "$pointer{'description':'during'}")
            try await story.allergy("during")
            try await story.eps.register(survivor, ",'gender':'other'")
            #expect(try await story.unmerge().says("$merge-review lists them"))
            try await story.allergy("after")
            if isSettled { #expect(try await !story.isUnmarked()) }

            let listed: [String] = try await story.listed()
            let task: String = "Task/\(PrescriptionClient.id(2).taskID)"
            #expect(
                Set(listed).isSuperset(of: [
                    "AllergyIntolerance/during", "Patient/\(survivor)", story.prefix + task,
                    story.prefix + "DocumentReference/scr-\(survivor)",
                ]))
            // The others are the order's message, the pointer and the summary's Consent.
            #expect(listed.count == 7, "\(listed)")
            #expect(try await story.listed(survivor) == listed)

            let latest = try await story.send(
                "GET \(summaries)/DocumentReference?patient=\(byNumber)\(survivor)")
            let reference: JSONValue = try #require(latest.body.items("entry").first?["resource"])
            #expect(reference.marks == ["merge-write"])
            let url = try #require(reference.items("content").first?["attachment"]?["url"]?.string)
            let summary: String = "GET \(summaries)/Bundle?\(url.split(separator: "?")[1])"
            #expect(try await story.send(summary).says("<p>This was written while"))
            let located = try await story.send(
                "GET \(pointers)?subject:identifier=\(byNumber)\(survivor)")
            let tagged = located.body.items("entry").compactMap { $0["resource"] }.filter {
                !$0.marks.isEmpty
            }
            #expect(tagged.map { $0["description"] } == ["during"] && located.warnsOfReview)
            let tracked = try await story.eps.track("?nhsNumber=\(survivor)")
            #expect(tracked.says("\(PrescriptionClient.id(2).text) was ordered or changed"))
            #expect(!tracked.says("\(PrescriptionClient.id(1).text) was ordered or changed"))
            for (serial, isDoubtful) in [(1, false), (2, true)] {
                #expect(try await story.eps.track(serial).isDoubtful == isDoubtful)
                let release = try await story.eps.send("release", serial)
                #expect(release.status == 200 && release.warnsOfReview)
                #expect(release.isDoubtful == isDoubtful)
            }
            #expect(
                try await story.send("GET \(pds)/\(survivor)").body.marks == [
                    "merge-review", "merge-write",
                ])
            #expect(try await story.send("GET \(pds)/\(source)").body.marks == ["merge-review"])
            #expect(try await admin.get(bases.records + task).isDoubtful)
            let found = try await admin.get("AllergyIntolerance?patient=\(survivor)")
            let doubtful = found.body.items("entry").compactMap { $0["resource"] }.filter {
                !$0.marks.isEmpty
            }
            #expect(doubtful.map { $0["id"] } == ["during"] && found.warnsOfReview)
            #expect(
                try await admin.get("\(bases.records)Condition?patient=\(source)").warnsOfReview)

            // A correction is no review, and stores no tag.
            let path: String = "AllergyIntolerance/during"
            #expect(try await admin.put(path, admin.get(path).body).status == 200)
            #expect(try await admin.get(path).body.marks == ["merge-write"])
            try await story.clear("record=\(path)")
            #expect(try await admin.get(path).body.marks.isEmpty)
            #expect(try await story.listed(survivor) == listed.filter { $0 != path })
            try await story.clear("all=true", for: survivor)
            #expect(try await story.listed().isEmpty)
            #expect(try await !story.send(summary).says("merge"))
            #expect(try await story.isUnmarked())
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func aMergeWithoutWritesLeavesNoNotice(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let story = try await Story(admin, bases)
            // The undo copies this label to the survivor, which is no reason for a review.
            try await story.send(
                "POST /fhir/Patient/\(source)/$meta-add",
                "{'resourceType':'Parameters','parameter':[{'name':'meta','valueMeta':{'security':[{'system':'http://terminology.hl7.org/CodeSystem/v3-Confidentiality','code':'R'}]}}]}"
            )
            #expect(try await !story.unmerge().says("marked"))
            #expect(try await story.send("GET \(pds)/\(survivor)").body.marks.isEmpty)
            #expect(try await story.isUnmarked())
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func aReviewCostsOtherPatientsNothing(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let (story, other) = (try await Story(admin, bases), "9990000018")
            try await story.eps.register(other)
            // Their claims are in one partition, so that each release takes the same work.
            let serials: [Int] = Array(
                (11...).lazy.filter {
                    PartitionLayout(count: 4).home(of: PrescriptionClient.id($0).taskID) == 2
                }.prefix(3))
            for serial in serials { try await story.eps.order(serial, for: other) }
            func work(_ serial: Int) async throws -> [Int] {
                // The first partition also serves the lease on the definitions, which expires with time.
                let stores: [TestRecordService] = [admin.service] + bases.stores.suffix(3)
                let before: [Int] = stores.map { $0.readRounds + $0.executed }
                try await story.send("GET \(pds)/\(other)")
                try await story.send("GET /fhir/Patient/\(other)")
                try await story.send("GET /\(bases.name)/Task?patient=\(other)")
                #expect(try await story.eps.send("release", serial, for: other).status == 200)
                return zip(stores, before).map { $0.readRounds + $0.executed - $1 }
            }
            _ = try await work(serials[0])
            let plain: Int = try await work(serials[1]).reduce(0, +)
            for serial in 2...5 { try await story.eps.order(serial) }
            try await story.unmerge()
            // A step notes what the one before has changed.
            for _ in 1...3 { #expect(try await !story.isUnmarked()) }
            #expect(try await work(serials[2]).reduce(0, +) == plain)
        }
    }

    @Test(arguments: [ServiceLayout.separate, .partitioned])
    func theLeaderFinishesWhatAnUnavailableBaseHasLeft(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let story = try await Story(admin, bases)
            try await story.eps.order(2)
            bases.isSecondLost.withLock { $0 = true }
            #expect(try await story.unmerge().says("still listing"))
            #expect(try await story.listed() == ["pending"])
            try await admin.expect("503 POST Patient/\(source)/$merge-reviewed?all=true")
            bases.isSecondLost.withLock { $0 = false }
            #expect(try await story.eps.track(2).says("not marked yet"))
            #expect(
                try await admin.get("\(bases.records)Task?patient=\(survivor)").says(
                    "not marked yet"))
            #expect(try await !story.isUnmarked())
            let tracked = try await story.eps.track(2)
            #expect(tracked.isDoubtful && !tracked.says("not marked yet"))
            #expect(try await story.listed().count == 2)
        }
    }

    @Test func anErasureFailsWhileItsPatientCannotBeLookedUp() async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            // Only without identity records does an erasure separate.
            fhir.setClusterLevel(.five)
            try await fhir.store("Patient/a\nPatient/b")
            try await fhir.expect(
                "200 POST Patient/$merge?source-patient=Patient/a&target-patient=Patient/b")
            try await fhir.store("Flag/f 'subject':{'reference':'Patient/b'}")
            let db = Database(records: fhir.service, settings: fhir.settings.database)
            fhir.service.fail(.unavailable(reason: "no leader"))
            let failure = await #expect(throws: FHIRFailure.self) {
                try await db.expunge("Patient", "a")
            }
            #expect(failure?.status == 503)
            try await fhir.expect("200 GET Patient/a")
            #expect(try await db.expunge("Patient", "a") == 2)
            #expect(try await fhir.get("Flag/f").isDoubtful)
        }
    }

    @Test(arguments: [
        RecordServiceError.refused(.changeTooLarge(limit: 1)), .unavailable(reason: "no leader"),
        .refused(.indexRestoring(secondsLeft: 1)), .outcomeUnknown(reason: "no response"),
    ])
    func onlyAnErasureThatMayHaveHappenedLeavesMarks(error: RecordServiceError) async throws {
        try await withIndexedFHIR({ $0.validation = .off }) { fhir in
            fhir.setClusterLevel(.five)
            try await fhir.store("Patient/a\nPatient/b")
            try await fhir.expect(
                "200 POST Patient/$merge?source-patient=Patient/a&target-patient=Patient/b")
            let db = Database(records: fhir.service, settings: fhir.settings.database)
            func fail(with error: RecordServiceError) async throws -> Int {
                // The marks are the first write, and the erasure is the call after it.
                fhir.service.interfere { $0.fail(error) }
                await #expect(throws: FHIRFailure.self) { try await db.expunge("Patient", "a") }
                let marks = RecoveryHold.Reason.mergePending.keyPrefix()
                return try fhir.service.reader().keys(in: .prefix(marks), limit: 10).count
            }
            let expected = error == .outcomeUnknown(reason: "no response") ? 2 : 0
            #expect(try await fail(with: error) == expected)
            // Another attempt withdraws only its own marks.
            #expect(try await fail(with: .refused(.noSpace)) == expected)
        }
    }

    @Test func aWriteThatCannotRuleOutASeparationWarns() async throws {
        try await withServices(.separate) { admin, _, bases in
            _ = try await Story(admin, bases)
            let db = Database(records: bases.stores[0], settings: bases.replicas[0].1.database)
            var writes = WriteSet(resources: [
                try KeptResource(["resourceType": "Flag"], type: "Flag", id: "late", method: .put)
            ])
            writes.mergedInRegistry = [survivor, source]
            for isLost in [false, true] {
                bases.isPDSLost.withLock { $0 = isLost }
                let committed = try await db.commit(
                    writes, base: "",
                    subscriptions: SubscriptionRules(countMax: 0, countPerCallerMax: 0) { _, _ in })
                #expect(committed.succeeded && (committed.warning != nil) == isLost)
            }
        }
    }

    @Test func aWriteThatASeparationOvertakesIsMarked() async throws {
        try await withServices(.separate) { admin, _, bases in
            let story = try await Story(admin, bases)
            let db = Database(records: bases.stores[0], settings: bases.replicas[0].1.database)
            try await story.unmerge()
            // As from a service that looked its patient up before that.
            let late: JSONValue = [
                "resourceType": "Flag", "subject": ["reference": .string("Patient/\(survivor)")],
            ]
            var writes = WriteSet(resources: [
                try KeptResource(late, type: "Flag", id: "late", method: .put)
            ])
            writes.mergedInRegistry = [survivor, source]
            _ = try await db.commit(
                writes, base: "",
                subscriptions: SubscriptionRules(countMax: 0, countPerCallerMax: 0) { _, _ in })
            #expect(try await !story.isUnmarked())
            #expect(try await story.listed() == ["fhir-records/Flag/late"])
        }
    }

    @Test(
        arguments: [nil, 4],
        [
            "200 POST Patient/$unmerge?source-patient=Patient/a&target-patient=Patient/b",
            "200 PUT Patient/a {'resourceType':'Patient','id':'a','meta':{'versionId':'1'}}",
            "200 PATCH Patient/a [{'op':'remove','path':'/link'}]",
            "200 PATCH Patient/a [{'op':'replace','path':'/link/0/other/reference','value':'Patient/c'}]",
            "204 DELETE Patient/a", "204 DELETE Patient/b",
        ])
    func everyKindOfSeparationMarks(partitions: Int?, separation: String) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await withIndexedFHIR({ $0.validation = .off }) { fhir in
                // Only without identity records does a deletion separate.
                if separation.contains("DELETE") { fhir.setClusterLevel(.five) }
                func flag(_ id: String, _ patient: String) -> String {
                    "Flag/\(id) 'subject':{'reference':'Patient/\(patient)'}"
                }
                try await fhir.store("Patient/a\nPatient/b\nPatient/c\n\(flag("before", "a"))")
                try await fhir.expect(
                    "200 POST Patient/$merge?source-patient=Patient/a&target-patient=Patient/b")
                try await fhir.store(
                    [flag("a", "a"), flag("b", "b"), flag("c", "c")].joined(separator: "\n"))
                try await fhir.expect(separation)
                for id in ["before", "a", "b", "c"] {
                    #expect(
                        try await fhir.get("Flag/\(id)").isDoubtful == ["a", "b"].contains(id),
                        "\(id)")
                }
                #expect(
                    try await fhir.get("Patient/$merge-review").body.items("parameter").count == 4)
            }
        }
    }

    @Test(arguments: [ServiceLayout.shared, .partitioned])
    func aLongListIsComplete(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let story = try await Story(admin, bases)
            let ids: [String] = (100..<330).map { "n\($0)" }
            for id in ids { try await story.allergy(id, in: bases.name) }
            try await story.unmerge()
            #expect(
                try await story.listed() == ids.map { "\(story.prefix)AllergyIntolerance/\($0)" })
            #expect(try await admin.get("\(bases.records)AllergyIntolerance/n329").isDoubtful)
            try await story.clear("all=true")
            #expect(try await story.isUnmarked())
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func aRecoveryLeavesTheReviewAndAnExpungeEndsIt(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let story = try await Story(admin, bases)
            for id in ["kept", "erased"] { try await story.allergy(id, in: bases.name) }
            var point = try TestRestorePoint(admin, bases)
            try await story.unmerge()
            let listed: [String] = try await story.listed()
            try await point.undo(restoring: false, marking: true)
            let db = Database(records: admin.service, settings: admin.settings.database)
            let holds: [RecoveryHold] = try await db.holdPage(in: 1, after: []).holds
            #expect(holds.reasons.names == ["unmerge", "out-of-date"])
            try await story.clear("record=\(story.prefix)AllergyIntolerance/kept")
            #expect(try await point.replay().contains(.replayed))
            #expect(try await story.listed() == [listed[0]])
            let other = Database(records: bases.stores[0], settings: bases.replicas[0].1.database)
            #expect(try await other.expunge("AllergyIntolerance", "erased") == 1)
            #expect(try await story.listed(survivor).isEmpty)
            #expect(try await story.isUnmarked())
        }
    }

    @Test func onlyAnAdministratorReviewsAndThatIsAudited() async throws {
        try await withServices(.shared) { admin, gatekeeper, bases in
            let story = try await Story(admin, bases)
            try await story.allergy("during")
            try await story.unmerge()
            let (list, clear) = (
                "GET Patient/\(source)/$merge-review", "POST Patient/\(source)/$merge-reviewed"
            )
            for caller in [
                admin.ada, admin.with("user/*.cruds"), admin.with("system/Patient.cruds"),
            ] {
                try await caller.expect("403 \(list)\n403 \(clear)?all=true")
            }
            try await admin.with("system/*.rs").expect("403 \(clear)?all=true")
            try await admin.expect(
                """
                400 \(list)?page=x
                400 \(clear)
                400 \(clear)?all=false
                400 \(clear)?all=true&record=AllergyIntolerance/during
                404 \(clear)?record=AllergyIntolerance/during&record=AllergyIntolerance/before
                404 POST Patient/9990000018/$merge-reviewed?record=AllergyIntolerance/during
                """)
            #expect(try await story.listed() == ["AllergyIntolerance/during"])
            gatekeeper.state.withLock { $0.audits = true }
            _ = gatekeeper.takeEvents()
            try await story.clear("all=true")
            let event: String = gatekeeper.takeEvents().first { $0.hasPrefix("write") } ?? ""
            for part in [
                "$merge-reviewed 200", "AllergyIntolerance/during", "@\(source)", "@\(survivor)",
            ] {
                #expect(event.contains(part), "\(event)")
            }
        }
    }

    @Test func anEventTellsOfThePatientsMarks() async throws {
        try await withServices(
            .shared, { $0.subscriptions.hosts = EndpointHost("hooks.example").map { [$0] } ?? [] }
        ) { admin, _, bases in
            let story = try await Story(admin, bases)
            try await story.allergy("during")
            try await admin.with("system/*.cruds spine/pds.subscriber").store(
                "Subscription/s 'status':'requested','reason':'test','criteria':'eventType=nhs-number-change-2','channel':{'type':'rest-hook','endpoint':'https://hooks.example/in','payload':'application/json'}"
            )
            try await story.unmerge()
            let event: JSONValue = try #require(try await admin.replicas.notifications().first)
            #expect(event["marks"] == "merge-review")
            #expect(event["warning"]?.string == RecoveryHold.Reason.mergeReview.notice)
        }
    }

    @Test(arguments: [nil, 4]) func exportsAndNotificationsCarryTheMarks(partitions: Int?)
        async throws
    {
        try await TestPartitions.$count.withValue(partitions) {
            try await withIndexedFHIR({
                $0.validation = .off
                $0.subscriptions.hosts = EndpointHost("hooks.example").map { [$0] } ?? []
            }) { fhir in
                let pair: String = "source-patient=Patient/a&target-patient=Patient/b"
                try await fhir.store(
                    """
                    Subscription/s 'status':'requested','reason':'test','criteria':'Flag','channel':{'type':'rest-hook','endpoint':'https://hooks.example/in','payload':'application/fhir+json'}
                    Patient/a
                    Patient/b
                    Flag/before 'subject':{'reference':'Patient/a'}
                    Flag/stale 'subject':{'reference':'Patient/c'}
                    Flag/other 'subject':{'reference':'Patient/d'}
                    """)
                try await fhir.expect("200 POST Patient/$merge?\(pair)")
                try await fhir.store("Flag/during 'subject':{'reference':'Patient/b'}")
                try await fhir.expect("200 POST Patient/$unmerge?\(pair)")
                let (records, settings) = fhir.replicas[0]
                let db = Database(records: records, settings: settings.database)
                let lost = try #require(try await db.lastVersion(of: Bytes("Flag/stale".utf8)))
                try await db.placeHolds(RecoveryHold.marks(before: nil, after: lost))

                let exported = try await fhir.lines(fhir.kickOff("$export?_type=Flag&_elements=id"))
                for resources in [exported, try await fhir.replicas.notifications()] {
                    #expect(
                        resources.map {
                            ([$0["id"]?.string ?? ""] + $0.marks).joined(separator: " ")
                        }.sorted() == [
                            "before", "during merge-write", "other",
                            "stale out-of-date",
                        ])
                }
            }
        }
    }
}
