import FHIRDatabase
import FHIRServer
import JSON
import NIOHTTP1
import Primitives
import Synchronization
import Testing

extension Leaders {
    /// The method and id of each request to an R4 hook, sorted, after the other partitions have been polled.
    fileprivate mutating func told() async throws -> [String] {
        try await requests(after: .seconds(5)).map {
            "\($0.method) \($0.endpoint.target.split(separator: "/").last ?? "")"
        }.sorted()
    }
}

extension FHIRClient {
    fileprivate func follow(_ criteria: String) async throws -> Leaders {
        try await expect(
            "201 PUT Subscription/s {'resourceType':'Subscription','id':'s','status':'requested','reason':'copy',"
                + "'criteria':'\(criteria)','channel':{'type':'rest-hook','endpoint':'https://hooks.example/in',"
                + "'payload':'application/fhir+json'}}")
        var leaders = Leaders(self)
        #expect(try await leaders.told() == [])
        return leaders
    }

    fileprivate func flag(_ id: String, of patient: String, _ more: String = "") async throws {
        try await store(ChangeTopicTests.flag(id, of: patient, more))
    }

    fileprivate func merge(_ verb: String = "merge") async throws {
        try await expect(
            "200 POST Patient/$\(verb)?source-patient=Patient/ben&target-patient=Patient/ada")
    }

    /// Ada's app.
    fileprivate var app: FHIRClient { with("patient/*.rs user/Subscription.cu", patient: "ada") }
}

/// Resources that enter and leave a Subscription's selection, in plain and partitioned bases.
@Suite struct ChangeReaderTests {
    private static let bases: [Int?] = [nil, 4]
    private static let ward = "'identifier':[{'system':'urn:ward','value':'7'}]"

    private func withHooks(
        _ partitions: Int?, _ test: @Sendable (FHIRClient, TestGatekeeper) async throws -> Void
    ) async throws {
        try await ChangeTopicTests().withHooks(partitions) { fhir, gatekeeper in
            for (store, _) in fhir.replicas { store.expungeInPlace() }
            try await test(fhir, gatekeeper)
        }
    }

    @Test(arguments: bases, [false, true])
    func aRefiledResourceIsRemovedWithoutSayingWhereItWent(partitions: Int?, byScope: Bool)
        async throws
    {
        try await withHooks(partitions) { fhir, gatekeeper in
            gatekeeper.state.withLock { $0.audits = true }
            try await fhir.flag("f", of: "ada")
            var leaders =
                try await byScope ? fhir.app.follow("Flag") : fhir.follow("Flag?patient=ada")
            try await fhir.flag("f", of: "ben")
            try await fhir.flag("f", of: "ben", ",'category':[{'text':'x'}]")
            _ = gatekeeper.takeEvents()
            let requests: [HookRequest] = try await leaders.requests()
            #expect(requests.map { "\($0.method) \($0.endpoint.target)" } == ["DELETE /in/Flag/f"])
            #expect(requests.allSatisfy { $0.body.isEmpty })
            #expect(gatekeeper.takeEvents() == ["read notification 200 Flag/f Subscription/s @ada"])
            try await fhir.flag("f", of: "ada")
            #expect(try await leaders.told() == ["PUT f"])
        }
    }

    @Test(arguments: bases, [false, true])
    func aMergeAddsRecordsAndItsUndoingRemovesThem(partitions: Int?, byScope: Bool) async throws {
        try await withHooks(partitions) { fhir, _ in
            try await fhir.flag("own", of: "ada")
            try await fhir.flag("other", of: "ben")
            var leaders =
                try await byScope ? fhir.app.follow("Flag") : fhir.follow("Flag?patient=ada")
            try await fhir.merge()
            #expect(try await leaders.told() == ["PUT other"])
            try await fhir.merge("unmerge")
            // The app never had this one, and must not learn of it.
            try await fhir.flag("later", of: "ben")
            try await fhir.flag("later", of: "ben", ",'category':[{'text':'x'}]")
            #expect(try await leaders.told() == ["DELETE other"])
        }
    }

    @Test(arguments: bases) func aNewLeaderRemovesWhatTheOldOneSent(partitions: Int?) async throws {
        try await withHooks(partitions) { fhir, _ in
            var leaders = try await fhir.follow("Flag?patient=ada")
            try await fhir.merge()
            try await fhir.flag("f", of: "ben")
            #expect(try await leaders.told() == ["PUT f"])
            try await fhir.merge("unmerge")
            leaders = Leaders(fhir)
            let requests: [HookRequest] = try await leaders.requests()
            #expect(requests.last?.method == .DELETE)
        }
    }

    @Test(arguments: bases, ["delete", "change", "expunge"])
    func aChainIsJudgedByThePatientOfItsTime(partitions: Int?, end: String) async throws {
        try await withHooks(partitions) { fhir, _ in
            for id in ["a", "b"] { try await fhir.flag(id, of: "ada") }
            try await fhir.flag("other", of: "ben")
            var leaders = try await fhir.follow("Flag?patient.identifier=urn:ward|7")
            try await fhir.store("Patient/ada \(Self.ward)")
            #expect(try await leaders.told() == ["PUT a", "PUT b"])
            try await fhir.store("Patient/ada \(Self.ward),'gender':'female'")
            #expect(try await leaders.told() == [])
            try await fhir.expect("204 DELETE Flag/a\n204 DELETE Flag/other")
            switch end {
            case "delete": try await fhir.expect("204 DELETE Flag/b\n204 DELETE Patient/ada")
            case "change": try await fhir.store("Patient/ada")
            default: try await fhir.with("spine/expunge").expect("200 POST Patient/ada/$expunge")
            }
            #expect(try await leaders.told() == ["DELETE a", "DELETE b"])
        }
    }

    @Test(arguments: bases) func aReverseChainFollowsItsSources(partitions: Int?) async throws {
        try await withHooks(partitions) { fhir, _ in
            var leaders = try await fhir.follow("Patient?_has:Flag:patient:_id=f")
            try await fhir.flag("f", of: "ada")
            #expect(try await leaders.told() == ["PUT ada"])
            try await fhir.flag("f", of: "ben")
            #expect(try await leaders.told() == ["DELETE ada", "PUT ben"])
            try await fhir.with("spine/expunge").expect("200 POST Flag/f/$expunge")
            // Nothing shows any more whose it was last.
            #expect(try await leaders.told() == ["DELETE ada", "DELETE ben"])
        }
    }

    @Test(arguments: bases, ["Flag", "Flag?patient=ada"])
    func aRecordThatAnUndoneMergeMakesDoubtfulIsSentAgain(partitions: Int?, criteria: String)
        async throws
    {
        try await withHooks(partitions) { fhir, _ in
            try await fhir.flag("before", of: "ada")
            var leaders = try await fhir.follow(criteria)
            try await fhir.merge()
            try await fhir.flag("during", of: "ada")
            #expect(try await leaders.told() == ["PUT during"])
            try await fhir.merge("unmerge")
            let requests: [HookRequest] = try await leaders.requests(after: .seconds(5))
            #expect(requests.map(\.endpoint.target) == ["/in/Flag/during"])
            #expect(requests.allSatisfy { $0.body.contains(Array("merge-write".utf8)) })
        }
    }

    @Test(arguments: bases) func aRestrictionReplacesTheCopyOfARelative(partitions: Int?)
        async throws
    {
        try await withHooks(partitions) { fhir, gatekeeper in
            try await fhir.store(
                "RelatedPerson/mum 'patient':{'reference':'Patient/ada'},'address':[{'city':'Leeds'}]"
            )
            gatekeeper.state.withLock { $0.policy = .enforced }
            var leaders = try await fhir.with("user/*.cruds").follow("RelatedPerson")
            let clerk: FHIRClient = fhir.with("system/*.cruds spine/restricted")
            try await clerk.store("Patient/ada 'meta':{'security':[{'code':'R'}]}")
            let hidden: [HookRequest] = try await leaders.requests(after: .seconds(5))
            #expect(hidden.map { $0.body.contains(Array("Leeds".utf8)) } == [false])
        }
    }

    @Test(arguments: bases) func anErasureReachesOnlyThePatientsWhoseRecordItWas(partitions: Int?)
        async throws
    {
        try await withHooks(partitions) { fhir, _ in
            for id in ["own", "refiled"] { try await fhir.flag(id, of: "ada") }
            try await fhir.flag("other", of: "ben")
            var leaders = try await fhir.app.follow("Flag")
            try await fhir.flag("refiled", of: "ben")
            for id in ["own", "refiled", "other"] {
                try await fhir.with("spine/expunge").expect("200 POST Flag/\(id)/$expunge")
            }
            #expect(try await leaders.told() == ["DELETE own", "DELETE refiled"])
        }
    }

    @Test(arguments: bases, ["category=drug", "status=final"])
    func anErasureUnderAFilteredScopeIsARemovalOrAnError(partitions: Int?, filter: String)
        async throws
    {
        try await withHooks(partitions) { fhir, _ in
            try await fhir.store(
                "Observation/seen 'category':[{'coding':[{'code':'drug'}]}]\nObservation/hidden")
            let client: FHIRClient = fhir.with("user/Observation.rs?\(filter) user/Subscription.cu")
            var leaders = try await client.follow("Observation")
            try await fhir.with("spine/expunge").expect(
                "200 POST Observation/seen/$expunge\n200 POST Observation/hidden/$expunge")
            let isKnown: Bool = filter == "category=drug"
            #expect(try await leaders.told() == (isKnown ? ["DELETE seen"] : []))
            let error: String? = try await fhir.get("Subscription/s").body["error"]?.string
            #expect(error?.contains("has been erased") == (isKnown ? nil : true))
        }
    }

    @Test(arguments: bases) func anErasureInTheMiddleOfAChainIsAnError(partitions: Int?)
        async throws
    {
        try await withHooks(partitions) { fhir, _ in
            try await fhir.store(
                "Organization/o 'name':'Ward'\nPatient/ada 'managingOrganization':{'reference':'Organization/o'}"
            )
            try await fhir.flag("f", of: "ada")
            var leaders = try await fhir.follow("Flag?patient.organization.name=Ward")
            try await fhir.with("spine/expunge").expect("200 POST Organization/o/$expunge")
            #expect(try await leaders.told() == [])
            let error: String? = try await fhir.get("Subscription/s").body["error"]?.string
            #expect(error?.contains("Catch up") == true)
        }
    }

    @Test func aLabelHidesFromNotificationsWhatItHidesFromSearches() async throws {
        try await withHooks(nil) { fhir, gatekeeper in
            gatekeeper.state.withLock { $0.policy = .enforced }
            try await fhir.flag("f", of: "ada")
            var leaders = try await fhir.app.follow("Flag")
            try await fhir.flag("f", of: "ada", ",'meta':{'security':[{'code':'R'}]}")
            #expect(try await fhir.app.ids("Flag") == "")
            #expect(try await leaders.told() == ["DELETE f"])
        }
    }

    @Test func aSubscriberFarBehindIsJudgedByTheNumbersOfItsTime() async throws {
        try await withHooks(nil) { fhir, _ in
            let number = "{'system':'https://fhir.nhs.uk/Id/nhs-number','value':'9990000018'}"
            try await fhir.store(
                "Patient/ada 'identifier':[\(number)]\nFlag/f 'subject':{'identifier':\(number)}")
            var leaders = try await fhir.follow("Flag?patient=ada")
            try await fhir.store("Patient/ada\nPatient/ben 'identifier':[\(number)]")
            for index in 0..<300 { try await fhir.store("Basic/b\(index)") }
            #expect(try await leaders.told() == ["DELETE f"])
        }
    }

    @Test(arguments: [404, 405, 410, 501, 503] as [UInt])
    func anEndpointThatTakesNoDeletionsGoesOn(status: UInt) async throws {
        try await withHooks(nil) { fhir, _ in
            try await fhir.flag("f", of: "ada")
            var leaders = try await fhir.follow("Flag")
            try await fhir.expect("204 DELETE Flag/f")
            leaders.receiver.respond(with: status)
            #expect(try await leaders.told() == ["DELETE f"])
            leaders.receiver.respond(with: 200)
            try await fhir.flag("g", of: "ada")
            #expect(try await leaders.told() == (status == 503 ? ["DELETE f"] : []) + ["PUT g"])
        }
    }

    @Test(arguments: bases) func relinkedEventsKeepTheirNumbersAcrossLeaders(partitions: Int?)
        async throws
    {
        try await withHooks(partitions) { fhir, _ in
            for id in ["a", "b"] { try await fhir.flag(id, of: "ben") }
            try await fhir.expect("201 " + ChangeTopicTests.put("Flag?patient=ada"))
            var leaders = Leaders(fhir)
            #expect(try await leaders.run() == ["0 handshake"])
            try await fhir.merge()
            leaders.receiver.respond(with: 500)
            #expect(try await leaders.run(after: .seconds(5)) == ["1 POST a"])
            try await fhir.merge("unmerge")
            leaders = Leaders(fhir)
            #expect(
                try await leaders.run() == ["1 POST a", "2 POST b", "3 DELETE a", "4 DELETE b"])
        }
    }
}
