import FHIRDatabase
import FHIRServer
import FHIRValidation
import JSON
import NHSRecords
import RecordModel
import Synchronization
import Testing

/// EPS and its tracker follow the patient's record in PDS.
@Suite struct PrescriptionIdentityTests {
    private let patient = PrescriptionClient.patient
    private let other = PrescriptionClient.other
    private let dead = ",'deceasedBoolean':true"

    private func label(_ code: String) -> String {
        ",'meta/security':[{'code':'\(code)'}]"
    }

    private func withEPS(
        _ layout: ServiceLayout,
        _ test: @Sendable (PrescriptionClient, TestBases) async throws -> Void
    ) async throws {
        try await withServices(layout) { admin, _, bases in
            let eps = PrescriptionClient(admin: admin)
            try await eps.register()
            try await test(eps, bases)
        }
    }

    /// Changes the patient just before the next commit of a plain base.
    private func race(_ record: [UInt8], _ eps: PrescriptionClient, _ bases: TestBases) {
        bases.stores[0].interfere { _ in
            let put = PutRequest(key: Array("Patient/\(patient)".utf8), value: record)
            #expect(throws: Never.self) {
                try eps.admin.service.apply(TxnRequest(success: [.put(put)]))
            }
        }
    }

    @Test(arguments: ServiceLayout.allCases, [true, false])
    func deathAndInvalidationStopOrdersAndReleases(layout: ServiceLayout, isDead: Bool) async throws
    {
        try await withEPS(layout) { eps, _ in
            let refusal = isDead ? "400 PATIENT_DECEASED" : "400 INVALIDATED_RESOURCE"
            let ids = (0..<3).map { _ in randomResourceID() }
            let order = try await eps.send("nominated", 1, requestID: ids[0])
            let release = try await eps.send("release", 1, requestID: ids[1])
            try await eps.order(2)
            try await eps.register(patient, isDead ? dead : label("REDACTED"))
            for (message, serial) in [("nominated", 3), ("release", 1), ("release", 2)] {
                #expect(try await eps.send(message, serial).serviceResult == refusal)
            }
            #expect(try await eps.download("FA001") == [])
            #expect(try await eps.send("nominated", 1, requestID: ids[0]).body == order.body)
            #expect(try await eps.send("release", 1, requestID: ids[1]).body == release.body)
            let supplied = try await eps.send("notification", 1, requestID: ids[2])
            #expect(supplied.status == 200 && supplied.says("Supply nothing more"))
            #expect(try await eps.send("claim", 1).serviceResult == "200")
            for shown in [try await eps.track(2), try await eps.track("?nhsNumber=\(patient)")] {
                #expect(shown.says("on-hold") && shown.says(isDead ? "as dead" : "invalidated"))
                #expect(shown.says("Testpatient") == isDead)
            }
            try await eps.register()
            #expect(try await eps.send("notification", 1, requestID: ids[2]).body == supplied.body)
            #expect(try await eps.download("FA001") == [2])
        }
    }

    @Test func suspendedPrescriptionsDoNotClogADownload() async throws {
        try await withEPS(.separate) { eps, _ in
            for serial in 1...26 { try await eps.order(serial) }
            try await eps.order(27, for: other)
            try await eps.register(patient, dead)
            #expect(try await eps.download("FA001") == [27])
        }
    }

    @Test func aDeathDuringARequestStopsIt() async throws {
        try await withEPS(.shared) { eps, bases in
            let death = try PrescriptionClient.record(patient, at: nil, dead)
            try await eps.register(at: nil)
            try await eps.order(1)
            for (message, serial) in [("release", 1), ("nominated", 2)] {
                race(death, eps, bases)
                #expect(try await eps.send(message, serial).serviceResult == "400 PATIENT_DECEASED")
                try await eps.register(at: nil)
            }
            // The plan has the prescription, and a retry must not release it.
            let request = randomResourceID()
            race(death, eps, bases)
            #expect(try await eps.download("FA001", requestID: request) == [])
            try await eps.register(at: nil)
            #expect(try await eps.download("FA001", requestID: request) == [])
            #expect(try await eps.download("FA001") == [1])
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func prescriptionsFollowANewNomination(layout: ServiceLayout) async throws {
        try await withEPS(layout) { eps, _ in
            try await eps.order(1)
            try await eps.order(2, at: "FA009")
            try await eps.order(3)
            try await eps.send("release", 3)
            try await eps.register(at: "FA002")
            #expect(try await eps.download("FA002") == [1])
            #expect(try await eps.send("notification", 3).serviceResult == "200")

            try await eps.order(4, at: "FA002")
            try await eps.register(at: nil)
            #expect(try await eps.download("FA002") == [])
            try await eps.register(at: "FA002")
            #expect(try await eps.download("FA002") == [4])

            try await eps.order(5, at: "FA002")
            try await eps.register(at: "FA001")
            #expect(try await eps.download("FA002") == [])
            #expect(try await eps.download("FA001") == [5])
            #expect(try await eps.download("FA009") == [2])
        }
    }

    @Test func aNominationIsFoundBehindAPageOfOthers() async throws {
        try await withEPS(.partitioned) { eps, _ in
            try await eps.order(1)
            for number in (9_992_000_000...).lazy.map({ "\($0)" }).filter({ NHSNumber.isValid($0) })
                .prefix(50)
            {
                try await eps.register(number, at: "FA002")
            }
            try await eps.register(at: "FA002")
            #expect(try await eps.download("FA002") == [1])
        }
    }

    @Test func anOrderFollowsANominationThatChangesBeforeItsCommit() async throws {
        try await withEPS(.separate) { eps, bases in
            race(try PrescriptionClient.record(at: "FA002"), eps, bases)
            try await eps.order(1)
            let task = try await eps.admin.get(
                "\(bases.records)Task/\(PrescriptionClient.id(1).taskID)")
            #expect(task.body.items("identifier").first?["value"] == "FA002")
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func messagesAndTheTrackerFollowAMerge(layout: ServiceLayout) async throws {
        try await withEPS(layout) { eps, _ in
            try await eps.register(other, at: nil)
            try await eps.order(1)
            try await eps.order(2, for: other, at: "FA009")
            #expect(
                try await eps.send("nominated", 1, for: other).serviceResult
                    == "400 DUPLICATE_PRESCRIPTION_ID")
            #expect(try await eps.send("cancellation", 2).serviceResult == "400 R-5000")
            try await eps.register(
                patient, ",'link':[{'type':'replaced-by','other':{'reference':'Patient/\(other)'}}]"
            )
            for number in [patient, other] {
                let found = try await eps.track("?nhsNumber=\(number)")
                #expect(found.body["total"] == 2 && !found.says(patient))
            }
            #expect(try await eps.send("cancellation", 2).serviceResult == "200")
            #expect(try await eps.download("FA001") == [1])
            let supplied = try await eps.send("notification", 1, for: other)
            #expect(supplied.status == 200 && !supplied.says("warning"))
            try await eps.register(other, at: "FA001")
            try await eps.order(3)
            try await eps.register(other, at: "FA002")
            #expect(try await eps.download("FA002") == [3])
            try await eps.register(other, dead)
            #expect(try await eps.send("nominated", 4).serviceResult == "400 PATIENT_DECEASED")
            try await eps.register()
            #expect(try await eps.track("?nhsNumber=\(other)").body["total"] == 1)
        }
    }

    @Test(arguments: zip(ServiceLayout.allCases, ["R", "V", "R"]))
    func aRestrictedPatientCannotBeLocated(layout: ServiceLayout, code: String) async throws {
        try await withEPS(layout) { eps, bases in
            let entitled = PrescriptionClient(admin: eps.admin, rights: "spine/restricted")
            try await eps.order(1)
            try await eps.register(patient, label(code))
            var hidden = [
                try await eps.send("release{'parameter/3':null}", 1),
                try await eps.send("release", 1),
            ]
            for message in ["release", "claim"] {
                let rival = try await eps.send(message, 1, at: "FA002")
                #expect(rival.says("WITH_ANOTHER_DISPENSER") && !rival.says("FA001"))
            }
            for whole in [try await entitled.send("release", 1), try await entitled.track(1)] {
                #expect(whole.says("Mill Lane") && whole.says("FA001"))
            }
            try await eps.send("notification", 1)
            for type in ["Bundle", "Task"] {
                #expect(try await eps.admin.get(bases.records + type).says("FA001"))
                let found = try await eps.admin.with("user/*.rs").get(bases.records + type)
                #expect(found.status == 200 && found.entries.isEmpty)
            }
            let tracked = try await eps.track(1)
            #expect(tracked.says("MedicationDispense") && !tracked.says("ods-organization-code"))
            hidden += [
                tracked, try await eps.track("?nhsNumber=\(patient)"),
                try await eps.track("?prescriptionId=\(PrescriptionClient.id(1).text)"),
            ]
            for reply in hidden {
                #expect(reply.says(patient) && !reply.says("Mill Lane") && !reply.says("FA001"))
                #expect(reply.says("Testpatient") == (code == "R"))
            }
        }
    }

    @Test func aCancellationNamesARestrictedPatientsPharmacyOnlyToStopASupply() async throws {
        try await withServices(.shared) { admin, gatekeeper, _ in
            let eps = PrescriptionClient(admin: admin)
            try await eps.register()
            for serial in [1, 2] {
                try await eps.order(serial)
                try await eps.send("release", serial)
            }
            try await eps.send("notification", 2)
            try await eps.register(patient, label("R"))
            gatekeeper.state.withLock { $0.audits = true }
            // The response repeats the request, so that names another pharmacy.
            for (serial, isHeld) in [(1, true), (2, false)] {
                let reply = try await eps.send("cancellation", serial, at: "FA002")
                #expect(reply.status == 400 && reply.says("FA001") == isHeld)
                let overrides: [String] = gatekeeper.state.withLock {
                    $0.events.last?.overrides ?? []
                }
                #expect(overrides == (isHeld ? ["restriction"] : []))
            }
            let entitled = PrescriptionClient(admin: admin, rights: "spine/restricted")
            #expect(try await entitled.send("cancellation", 2, at: "FA002").says("FA001"))
        }
    }

    @Test(arguments: [ServiceLayout.separate, .partitioned])
    func withoutPDSNothingIsOrderedOrReleased(layout: ServiceLayout) async throws {
        try await withEPS(layout) { eps, bases in
            try await eps.order(1)
            bases.isPDSLost.withLock { $0 = true }
            for (message, serial) in [
                ("nominated", 2), ("release", 1), ("release{'parameter/3':null}", 0),
            ] {
                #expect(try await eps.send(message, serial).status == 503)
            }
            #expect(try await eps.track(1).status == 408)
            #expect(try await eps.send("cancellation", 1).serviceResult == "200")
        }
    }
}
