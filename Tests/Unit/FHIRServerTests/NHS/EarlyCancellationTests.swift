import FHIRDatabase
import FHIRServer
import HTTPTypes
import JSON
import NHSAPI
import NHSRecords
import NHSStore
import RecordModel
import Testing

@Suite struct EarlyCancellationTests {
    private static let cancelled = "400 PRESCRIPTION_CANCELLED"

    private static func cancellation(ofItem item: String) -> String {
        "cancellation{'entry/1/resource/identifier/0/value':'\(item)'}"
    }

    @Test(arguments: ServiceLayout.allCases)
    func itAppliesWhenTheOrderArrives(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, _ in
            let eps = PrescriptionClient(admin: admin)
            let (cancelID, orderID) = (randomResourceID(), randomResourceID())
            for _ in 1...2 {
                let kept = try await eps.send("cancellation", 1, requestID: cancelID)
                #expect(kept.serviceResult == "400 R-0008" && kept.says("is kept"), "\(kept.issue)")
            }
            #expect(try await eps.track(1).status == 404)
            #expect(try await !eps.track("?nhsNumber=\(PrescriptionClient.patient)").says("Task/"))
            #expect(try await eps.send("release", 1).serviceResult == "400 RESOURCE_NOT_FOUND")
            let ordered = try await eps.send("nominated", 1, requestID: orderID)
            #expect(ordered.status == 200 && ordered.says("The item is cancelled"))
            #expect(try await eps.send("nominated", 1, requestID: orderID).text == ordered.text)
            #expect(try await eps.send("cancellation", 1, requestID: cancelID).says("R-0001"))
            #expect(try await eps.download("FA001") == [])
            #expect(try await eps.send("release", 1).serviceResult == Self.cancelled)

            for serial in 2...9 {
                async let order = eps.send("nominated", serial)
                try await eps.send("cancellation", serial)
                #expect(try await order.status == 200)
                #expect(try await eps.send("release", serial).serviceResult == Self.cancelled)
            }
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func oneThatDoesNotFitIsReported(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let (eps, requestID) = (PrescriptionClient(admin: admin), randomResourceID())
            let (patient, other) = (PrescriptionClient.patient, PrescriptionClient.other)
            try await eps.register()
            try await eps.send("cancellation", 1, for: other, requestID: requestID)
            try await eps.send(Self.cancellation(ofItem: "unknown"), 1)
            let ordered = try await eps.send("nominated", 1)
            #expect(ordered.says("names another patient") && ordered.says("has no such item"))
            #expect(!ordered.says(other))
            let again = try await eps.send("cancellation", 1, for: other, requestID: requestID)
            #expect(again.serviceResult == "400 R-5000")
            #expect(try await eps.track("?nhsNumber=\(patient)").body["total"] == 1)
            #expect(try await eps.track("?nhsNumber=\(other)").body["total"] == 0)
            if layout == .shared {
                let record = try await admin.get("\(bases.records)Patient/\(patient)/$everything")
                #expect(record.says("urn:spine:eps") && !record.says(other))
            }
            #expect(try await eps.download("FA001") == [1])

            // The right patient's counts even behind another's.
            for number in [other, patient] { try await eps.send("cancellation", 2, for: number) }
            try await eps.order(2)
            #expect(try await eps.send("release", 2).serviceResult == Self.cancelled)
        }
    }

    @Test func aForeignOneAppliesWhateverTheSetting() async throws {
        var facades = NHSFacades(isSandbox: true)
        facades.eps.refused = ["foreign-cancellation"]
        try await withServices(.shared, { $0.facades = facades.all() }) { admin, _, _ in
            let eps = PrescriptionClient(admin: admin, rights: "spine/eps.prescriber:Y88888")
            try await eps.send("cancellation{'entry/4/resource/identifier/0/value':'Y88888'}", 1)
            let ordered = try await eps.send("nominated", 1)
            #expect(ordered.says("from Y88888") && ordered.says("The item is cancelled"))
            #expect(try await eps.download("FA001") == [])
        }
    }

    @Test(arguments: ServiceLayout.allCases, [false, true])
    func itSurvivesARecovery(layout: ServiceLayout, isRestore: Bool) async throws {
        try await withServices(layout) { admin, _, bases in
            let eps = PrescriptionClient(admin: admin)
            var point = try TestRestorePoint(admin, bases)
            for serial in 1...2 {
                try await eps.send(Self.cancellation(ofItem: "unknown"), serial)
                try await eps.send("cancellation", serial)
            }
            try await eps.order(2)
            try await point.undo(restoring: isRestore)
            #expect(try await eps.send("nominated", 1).status == 409)
            for case .setAside(let reason) in try await point.replay(isTrusted: false) {
                Issue.record("\(reason)")
            }
            try await eps.order(1)
            for serial in 1...2 {
                #expect(try await eps.send("release", serial).serviceResult == Self.cancelled)
            }
        }
    }

    @Test func itHasLimits() async throws {
        try await withServices(.shared) { admin, _, bases in
            let (eps, id) = (PrescriptionClient(admin: admin), PrescriptionClient.id(1))
            for item in 1...EarlyCancellations.countMax {
                #expect(try await eps.send(Self.cancellation(ofItem: "\(item)"), 1).says("is kept"))
            }
            #expect(try await eps.send("cancellation", 1).says("is not kept"))

            let task = try await admin.get("\(bases.records)Task/\(id.taskID)").body
            let last = try #require(EarlyCancellations(task: task)?.entries.last?.step.time)
            let removed: [Int?] = [365, 366].map { (days: Int64) in
                NHSRetention.finish(
                    of: task, under: KeptResource.key("Task", id.taskID),
                    atMilliseconds: last + days * 86_400_000)?.messages.count
            }
            #expect(removed == [nil, EarlyCancellations.countMax])
        }
    }
}
