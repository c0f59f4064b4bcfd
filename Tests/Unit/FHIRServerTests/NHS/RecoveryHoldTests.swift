import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import HTTPTypes
import JSON
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

/// The NHS's services, with a revert that places holds.
private struct Recovery {
    let admin: FHIRClient
    let bases: TestBases
    private let groups: [(store: TestRecordService, settings: FHIRServerSettings)]

    init(_ admin: FHIRClient, _ bases: TestBases) {
        (self.admin, self.bases) = (admin, bases)
        groups = bases.replicas + (bases.name == "fhir" ? [] : [(admin.service, admin.settings)])
    }

    var databases: [Database] {
        groups.map { Database(records: $0.store, settings: $0.settings.database) }
    }

    func undo(_ body: () async throws -> Void) async throws {
        var point = try TestRestorePoint(admin, bases)
        try await body()
        try await point.undo(restoring: false)
    }

    /// - Returns: the holds' reasons.
    func clear() async throws -> [String] {
        var all: [RecoveryHold] = []
        for db in databases {
            let holds = try await db.holdPage(in: db.replica.number, after: []).holds
            try await db.clearHolds(holds, in: db.replica.number)
            all += holds
        }
        try await TestRestorePoint(admin, bases).index()
        #expect(try groups.allSatisfy { try !$0.store.reader().hasHolds() })
        return all.reasons.names
    }

    /// The fields are those of a `RuleRequest`.
    @discardableResult func send(_ fields: String...) async throws -> FHIRReply {
        let request = try RuleRequest(
            fields + [
                "X-Request-ID: \(randomResourceID())", "NHSD-End-User-Organisation-ODS: Y05868",
            ], [:])
        return try await admin.with(
            "system/*.cruds spine/pds.worker spine/scr.writer spine/nrl.producer:Y05868"
        ).send(
            try #require(HTTPRequest.Method(String(fields[0].prefix { $0 != " " }))),
            FHIRClient.origin + request.path, request.headers, bytes: request.body)
    }
}

extension FHIRReply {
    fileprivate var isHeld: Bool { status == 409 && says("held after a recovery") }
    fileprivate var warnsOfHolds: Bool {
        headers.contains { $0.name.canonicalName == "warning" && $0.value.contains("held after") }
    }
}

@Suite struct RecoveryHoldTests {
    private static let (patient, other) = (PrescriptionClient.patient, PrescriptionClient.other)
    private static let scr = "/summary-care-record/FHIR/R4"
    private static let nrl = "/record-locator/producer/FHIR/R4/DocumentReference"
    private static let pds = "/personal-demographics/FHIR/R4/Patient"
    private static let system = "https://fhir.nhs.uk/Id/nhs-number%7C"
    private static let restricted = ",'meta/security':[{'code':'R'}]"

    @Test(arguments: ServiceLayout.allCases)
    func nothingIsDispensedTwice(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let (eps, recovery) = (PrescriptionClient(admin: admin), Recovery(admin, bases))
            try await eps.register()
            for serial in 1...3 { try await eps.order(serial) }
            try await recovery.undo {
                for message in ["release", "notification", "claim"] {
                    try await eps.send(message, 1)
                }
                try await eps.send("cancellation", 2)
                try await eps.order(4)
                try await eps.send("release", 4)
                try await eps.order(5)
            }
            for serial in [1, 2, 4] {
                #expect(
                    try await eps.send("release", serial, at: "FA002").serviceResult
                        == "409 HELD_AFTER_RECOVERY")
            }
            #expect(try await eps.send("nominated", 4).isHeld)
            try await eps.order(5)
            #expect(try await eps.download("FA001") == [3, 5])
            let tracked = try await eps.track(1)
            #expect(tracked.status == 200 && tracked.says("held after"))
            let task = "\(bases.records)Task/\(PrescriptionClient.id(1).taskID)"
            #expect(try await admin.with("system/*.cruds spine/override").delete(task).isHeld)
            #expect(try await recovery.clear() == ["release", "dispense", "claim", "cancellation"])
            #expect(try await eps.download("FA001") == [1, 2])
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func optOutsAndWithdrawalsHoldWithoutThePolicy(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, gatekeeper, bases in
            gatekeeper.state.withLock { $0.policy = .counting }
            let recovery = Recovery(admin, bases)
            try await recovery.send("POST \(Self.scr)/Bundle", "$summary")
            let created = try await recovery.send("POST \(Self.nrl)", "$pointer")
            let pointer = String(try #require(created.location?.split(separator: "/").last))
            try await recovery.undo {
                try await recovery.send("POST \(Self.scr)/$setPermission", "$permission")
                try await recovery.send("DELETE \(Self.nrl)/\(pointer)")
            }
            let (number, documents) = (
                Self.system + Self.patient, bases.records + "DocumentReference"
            )
            #expect(
                try await recovery.send("GET \(Self.scr)/DocumentReference?patient=\(number)")
                    .isHeld)
            #expect(try await recovery.send("GET \(Self.nrl)/\(pointer)").isHeld)
            let located = try await recovery.send("GET \(Self.nrl)?subject:identifier=\(number)")
            #expect(located.entries.map { $0["search"]?["mode"] } == ["outcome"])
            #expect(located.says("held after") && located.warnsOfHolds)
            for id in [pointer, "scr-\(Self.patient)"] {
                #expect(try await admin.get("\(documents)/\(id)").isHeld)
                #expect(try await admin.get("\(documents)/\(id)/_history").isHeld)
                #expect(
                    try await admin.post(
                        documents, ["resourceType": "DocumentReference"],
                        ["If-None-Exist": "_id=\(id)"]
                    ).isHeld)
            }
            for query in ["", "?_summary=count", "/_history"] {
                let found = try await admin.get(documents + query)
                #expect(found.body["total"] == .number("0") && found.warnsOfHolds, "\(query)")
            }
            let optIn = "$permission{'parameter/0/part/1/valueCoding/code':'Ask'}"
            #expect(try await recovery.send("POST \(Self.scr)/$setPermission", optIn).isHeld)
            #expect(
                try await recovery.send("POST \(Self.scr)/$setPermission", "$permission").status
                    == 201)
            #expect(try await recovery.clear() == ["opt-out", "withdrawal"])
            #expect(try await recovery.send("GET \(Self.nrl)/\(pointer)").status == 200)
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func aHeldRestrictionHidesOnlyTheLocation(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, gatekeeper, bases in
            gatekeeper.state.withLock { $0.policy = .counting }
            let (eps, recovery) = (PrescriptionClient(admin: admin), Recovery(admin, bases))
            func allergy(_ id: String, _ meta: String = "") async throws {
                try await recovery.send(
                    "PUT /\(bases.name)/AllergyIntolerance/\(id)",
                    "{'resourceType':'AllergyIntolerance','id':'\(id)',\(meta)'patient':{'reference':'Patient/\(Self.patient)'}}"
                )
            }
            try await eps.register()
            try await eps.order(1)
            for id in ["open", "secret"] { try await allergy(id) }
            try await recovery.undo {
                try await eps.register(Self.patient, Self.restricted)
                try await allergy("secret", "'meta':{'security':[{'code':'V'}]},")
                try await recovery.send("DELETE /\(bases.name)/AllergyIntolerance/open")
            }
            for path in [
                "\(Self.pds)/\(Self.patient)", "/fhir/Patient/\(Self.patient)", "/fhir/Patient",
                "/fhir/Patient/_history",
            ] {
                let reply = try await recovery.send("GET \(path)")
                #expect(reply.says("Okafor") && !reply.says("Mill Lane"), "\(path)")
            }
            let probe = try await admin.get("Patient?address-postalcode=LS1")
            #expect(probe.entries.isEmpty && !probe.warnsOfHolds)
            #expect(
                try await admin.with("user/*.rs spine/restricted").get("Patient").says("Mill Lane"))
            let found = try await admin.with("user/*.rs").get(
                "\(bases.records)AllergyIntolerance?patient=\(Self.patient)")
            #expect(found.says("/open") && !found.says("secret") && found.warnsOfHolds)
            #expect(try await recovery.send("PUT /fhir/Patient/\(Self.patient)", "$patient").isHeld)
            gatekeeper.state.withLock { $0.policy = .enforced }
            let released = try await eps.send("release", 1)
            #expect(released.status == 200 && released.says("REDACTED"))
            let (trusted, path) = (
                admin.with("system/*.cruds spine/restricted"), "Patient/\(Self.patient)"
            )
            #expect(try await trusted.put(path, trusted.get(path).body).status == 200)
            #expect(try await recovery.clear() == ["restriction", "strict-restriction"])
            let stored = try await admin.get(path)
            #expect(
                stored.says("\"R\"") && stored.says("Mill Lane")
                    && !stored.says("urn:spine:recovery"))
        }
    }

    @Test(arguments: [ServiceLayout.shared, .partitioned])
    func deathsAndMergesHoldInEveryService(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let (eps, recovery) = (PrescriptionClient(admin: admin), Recovery(admin, bases))
            try await eps.register(Self.patient, Self.restricted)
            try await eps.register(Self.other)
            try await eps.register("9990000018")
            try await eps.order(1)
            try await recovery.send("POST \(Self.scr)/$setPermission", "$permission")
            try await recovery.undo {
                try await recovery.send(
                    "POST /fhir/Patient/$merge?source-patient=Patient/\(Self.patient)&target-patient=Patient/\(Self.other)"
                )
                try await eps.register(Self.other, ",'deceasedBoolean':true")
                try await eps.register("9990000018", ",'meta/security':[{'code':'REDACTED'}]")
            }
            #expect(try await eps.send("release", 1).isHeld)
            #expect(try await recovery.send("POST \(Self.nrl)", "$pointer").isHeld)
            #expect(try await recovery.send("GET \(Self.pds)/9990000018").isHeld)
            #expect(
                try await recovery.send(
                    "GET \(Self.scr)/DocumentReference?patient=\(Self.system)\(Self.other)"
                ).isHeld)
            let survivor = try await recovery.send("GET \(Self.pds)/\(Self.other)")
            #expect(survivor.status == 200 && !survivor.says("Mill Lane"))
            #expect(
                try await recovery.clear() == ["death", "invalidation", "merge", "merge-target"])
            #expect(try await eps.download("FA001") == [1])
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func aRecordIsOutOfDateUntilItsWritesAreReplayed(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let (eps, recovery) = (PrescriptionClient(admin: admin), Recovery(admin, bases))
            try await eps.register()
            try await eps.register(Self.other)
            try await eps.order(1)
            var point = try TestRestorePoint(admin, bases)
            try await recovery.send("POST \(Self.scr)/Bundle", "$summary")
            try await eps.register(Self.patient, ",'gender':'other'")
            try await point.undo(restoring: false, marking: true)
            func warnings(_ number: String) async throws -> [Bool] {
                var found: [Bool] = []
                for path in [
                    "\(Self.scr)/DocumentReference?patient=\(Self.system)\(number)",
                    "\(Self.nrl)?subject:identifier=\(Self.system)\(number)",
                    "\(Self.pds)/\(number)", "/fhir/Patient/\(number)",
                    "/fhir/Patient/\(number)/$everything",
                    "/\(bases.name)/AllergyIntolerance?patient=\(number)",
                ] {
                    let reply = try await recovery.send("GET \(path)")
                    #expect(reply.status == 200, "\(path)")
                    found.append(reply.says("is out of date"))
                }
                return found
            }
            #expect(try await warnings(Self.patient) == Array(repeating: true, count: 6))
            #expect(try await !warnings(Self.other).contains(true))
            #expect(try await eps.track(1).says("is out of date"))
            let release = try await eps.send("release", 1)
            #expect(release.status == 200 && release.says("is out of date"))
            let own: String = "GET /fhir/Patient/\(Self.patient)"
            #expect(try await recovery.send("\(own)/_history").says("is out of date"))
            #expect(try await recovery.send(own, "If-None-Match: *").status == 200)
            #expect(try await point.replay().contains(.replayed))
            #expect(try await recovery.send(own, "If-None-Match: *").status == 304)
            #expect(try await !warnings(Self.patient).contains(true))
            #expect(try !point.hasHolds())
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func patientsStayApartWhenTheirUnmergeIsUndone(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let (eps, recovery) = (PrescriptionClient(admin: admin), Recovery(admin, bases))
            let pair = "source-patient=Patient/\(Self.patient)&target-patient=Patient/\(Self.other)"
            func latest(_ number: String) async throws -> FHIRReply {
                try await recovery.send(
                    "GET \(Self.scr)/DocumentReference?patient=\(Self.system)\(number)")
            }
            try await eps.register()
            try await eps.register(Self.other)
            try await recovery.send("POST \(Self.scr)/Bundle", "$summary")
            try await recovery.send("POST /fhir/Patient/$merge?\(pair)")
            let url = try #require(
                try await latest(Self.other).body["entry"]?.array?.first?["resource"]?["content"]?
                    .array?.first?["attachment"]?["url"]?.string)
            var point = try TestRestorePoint(admin, bases)
            try await recovery.send("POST /fhir/Patient/$unmerge?\(pair)")
            try await point.undo(restoring: false, marking: true)
            let survivor = try await latest(Self.other)
            #expect(survivor.body["total"] == .number("0") && survivor.says("is out of date"))
            let query = try #require(url.split(separator: "?").last)
            let summary = try await recovery.send(
                "GET \(Self.scr)/Bundle?\(query.replacing(Self.other, with: Self.patient))")
            #expect(summary.says("<p>This patient's record is out of date"))
            let own = try await recovery.send("GET \(Self.pds)/\(Self.patient)")
            #expect(own.body["id"]?.string == Self.patient)
            #expect(try await !admin.get("Patient/\(Self.patient)").says("replaced-by"))
            #expect(try await recovery.clear() == ["unmerge", "out-of-date"])
            #expect(try await latest(Self.other).body["total"] == .number("1"))
        }
    }

    @Test func onlyAPatientsOwnResponsesTellOfTheirMarks() async throws {
        try await withServices(.shared) { admin, _, bases in
            let (eps, recovery) = (PrescriptionClient(admin: admin), Recovery(admin, bases))
            try await eps.register()
            let own: JSONValue = try await recovery.send("GET \(Self.pds)/\(Self.patient)").body
            let family: String = try #require(own["name"]?.array?.first?["family"]?.string)
            let born: String = try #require(own["birthDate"]?.string)
            let code: String = try #require(own["address"]?.array?.first?["postalCode"]?.string)
            let search: String =
                "GET \(Self.pds)?family=\(family)&birthdate=eq\(born)&address-postalcode=\(code.replacing(" ", with: ""))"
            #expect(try await recovery.send(search).body["total"] == .number("1"))
            var point = try TestRestorePoint(admin, bases)
            try await eps.register(Self.patient, ",'meta/security':[{'code':'R'}]")
            try await eps.register(Self.other)
            try await point.undo(restoring: false, marking: true)
            let found = try await recovery.send(search)
            #expect(found.status == 200 && found.body["entry"] == nil)
            let missing = try await recovery.send("GET /fhir/Patient/\(Self.other)")
            #expect(missing.status == 410 && missing.says("is out of date"))
        }
    }

    @Test func movingAResourceMarksBothPatients() throws {
        func version(_ patient: String) -> RecordVersion {
            let value =
                #"{"resourceType":"Condition","subject":{"reference":"Patient/\#(patient)"}}"#
            return RecordVersion(
                Record(
                    key: Bytes("Condition/a.1".utf8), value: Bytes(value.utf8),
                    createRevision: Revision(2), modRevision: Revision(3), version: 2,
                    timestamp: .zero), subRevision: 0)
        }
        let marks = RecoveryHold.marks(before: version("a"), after: version("b"))
        #expect(marks.map(\.resource) == ["Patient/a", "Patient/b"])
        for mark in marks + [RecoveryHold(.wrongMerge, on: "a", for: version("b"))] {
            #expect(RecoveryHold(key: mark.key, value: mark.value) == mark)
            #expect(RecoveryHold(key: mark.key, value: [])?.reasons == mark.reasons)
            #expect(mark.markedRecord == version("b").key)
        }
    }

    @Test func anErasureHoldsBeforeTheIndexIsBuiltAndPagesAreComplete() async throws {
        try await withFHIR { fhir in
            try await fhir.store("Patient/a 'gender':'male'")
            let db = Database(records: fhir.service, settings: fhir.settings.database)
            let holds = (1...201).flatMap { number -> [RecoveryHold] in
                let marker = RecordVersion(
                    key: Bytes("Patient/a".utf8), modRevision: Revision(Int64(number)),
                    subRevision: 0,
                    timestamp: .zero, kind: .deletion, isExpunge: true)
                return Protection.holds(of: [(nil, marker)])
            }
            try await db.placeHolds(holds)
            #expect(try await fhir.delete("Patient/a").isHeld)
            #expect(try await fhir.get("Patient/a").isHeld)
            let found = try await fhir.get("Patient?gender=male")
            #expect(!found.found.contains("Patient/a") && found.warnsOfHolds)
            let first = try await db.holdPage(in: 1, after: [])
            let second = try await db.holdPage(in: 1, after: try #require(first.next).after)
            #expect(Set(first.holds + second.holds) == Set(holds) && second.next == nil)
        }
    }

    @Test func aHoldMovesIntoThePartitionOfItsResource() throws {
        func version(_ key: Bytes, _ value: Bytes) -> RecordVersion {
            RecordVersion(
                Record(
                    key: key, value: value, createRevision: Revision(2), modRevision: Revision(2),
                    version: 1, timestamp: .zero),
                subRevision: 0)
        }
        let layout = PartitionLayout(count: 64)
        let task = version(
            Bytes("Task/a".utf8),
            Bytes(#"{"resourceType":"Task","for":{"reference":"Patient/p"}}"#.utf8))
        var hold = RecoveryHold(on: "Task/a", for: task, reasons: [.release])
        hold.patient = Self.patient
        let placed = layout.destination(
            of: hold.key, content: version(hold.key, hold.value).content)
        #expect(placed.partition == layout.home(of: Self.patient) && placed.beside == task.key)
        for length in hold.value.indices {
            #expect(
                RecoveryHold(key: hold.key, value: Bytes(hold.value[..<length]))?.reasons == [
                    .erasure
                ])
        }
    }

    @Test func aPharmacyResendsOnlyWithinTheWindow() throws {
        // In 2100, since the order is valid from yesterday.
        let start: Int64 = 4_110_000_000_000
        func received(
            _ name: String, _ endpoint: PrescriptionMessage.Endpoint, minutes: Int64,
            by pharmacy: String = "FA001"
        ) throws -> Prescription.Received {
            let text = String(
                decoding: try RuleRequest(["$" + name], [:]).body ?? [], as: UTF8.self)
            return Prescription.Received(
                try .read(json(text.replacing("FA001", with: pharmacy)), at: endpoint, zone: .utc),
                request: .init(key: name, digest: "d", bundle: "b"), time: start + minutes * 60_000)
        }
        let sent = try received("nominated", .prescribe, minutes: -10)
        guard case .order(let order) = sent.message.content else { throw CancellationError() }
        let ordered = Prescription(order, id: try #require(sent.message.prescription), sent)
        let window = RecoveryWindow(restoredAt: start, hours: 1)
        func after(_ messages: Prescription.Received...) -> Prescription? {
            try? messages.reduce(into: ordered) {
                $0 = try window.addingLostSteps(to: $0, before: $1)
                try $0.apply($1)
            }
        }
        let (claim, supply) = (
            try received("claim", .claim, minutes: 5),
            try received("notification", .dispense, minutes: 5)
        )
        let (early, rival) = (
            try received("release", .release, minutes: -5),
            try received("release", .release, minutes: 5, by: "FA002")
        )
        for done in [after(claim), after(supply, claim), after(early, claim)] {
            #expect(done?.steps.map(\.kind) == [.order, .release, .dispense, .claim])
        }
        #expect(
            after(rival, supply) == nil && after(rival, claim) == nil && after(supply, rival) == nil
        )
        #expect(after(try received("release", .release, minutes: 1), claim) == nil)
        #expect(after(try received("notification", .dispense, minutes: 60)) == nil)
        func warns(ordered: Int64, signed: String, released: Int64) throws -> Bool {
            var prescription = Prescription(
                order, id: try #require(sent.message.prescription),
                try received("nominated", .prescribe, minutes: ordered))
            try prescription.apply(received("release", .release, minutes: released))
            let bundle: JSONValue = [
                "entry": [["resource": ["signature": [["when": .string(signed)]]]]]
            ]
            return window.warning(for: prescription, order: bundle) != nil
        }
        #expect(try warns(ordered: -10, signed: "2101", released: 5))
        #expect(try warns(ordered: 1, signed: "2099", released: 5))
        #expect(try !warns(ordered: 1, signed: "2101", released: 5))
        #expect(try !warns(ordered: -10, signed: "2099", released: 60))
        let told = [supply, claim, rival].map {
            window.explaining(ServiceError(.withAnotherDispenser, "Taken"), of: $0, for: ordered)
                .diagnostics.contains("twice")
        }
        #expect(told == [true, true, false])
    }
}
