import FHIRDatabase
import Foundation
import HTTPTypes
import JSON
import NHSRecords
import RecordModel
import Synchronization
import Testing

extension PrescriptionClient {
    func close(_ pharmacy: String) async throws {
        let row =
            "\(pharmacy),SITE,Y63,QWO,1 MILL LANE,,,LEEDS,,LS1 6AE,20100401,20200101,CLOSED,RO182,15F,20100401,20200101,,,,,0,,RR8,,,\n"
        let reply = try await admin.send(
            .post, "\(FHIRClient.origin)/organisation-data-terminology-api/lists",
            bytes: JSONValue.object(JSONObject(["csv": .string(row)])).serialized())
        try #require(reply.status == 200, "\(reply.issue)")
    }

    /// - Parameter more: further parameters, each after a comma.
    func free(
        _ serial: Int, from pharmacy: String = "FA001",
        by caller: String = "spine/eps.prescriber:Y99999",
        _ more: String = "", requestID: String = randomResourceID()
    ) async throws -> FHIRReply {
        let body = """
            {'resourceType':'Parameters','parameter':[{'name':'reason','valueString':'It has closed'},\
            {'name':'group-identifier','valueIdentifier':\
            {'system':'https://fhir.nhs.uk/Id/prescription-order-number','value':'\(Self.id(serial).text)'}},\
            {'name':'pharmacy','valueIdentifier':\
            {'system':'https://fhir.nhs.uk/Id/ods-organization-code','value':'\(pharmacy)'}}\(more)]}
            """
        return try await admin.with(caller).send(
            .post, "\(FHIRClient.origin)/fhir-prescribing/FHIR/R4/Task/$free",
            ["X-Request-ID": requestID], bytes: try RuleRequest([body], [:]).body)
    }

    fileprivate func hold(_ serials: Int..., as order: String = "") async throws {
        for serial in serials {
            let changed = order.isEmpty ? "nominated" : "nominated{\(order)}"
            try #require(try await send(changed, serial).status == 200)
            try #require(try await send("release", serial).status == 200)
        }
    }
}

@Suite struct FreeingTests {
    private static let force = ",{'name':'force','valueBoolean':true}"
    private static let repeats =
        "'entry/1/resource/courseOfTherapyType/coding/0/code':'continuous-repeat-dispensing',"
        + "'entry/1/resource/dispenseRequest/numberOfRepeatsAllowed':2,"
        + "'entry/1/resource/dispenseRequest/expectedSupplyDuration/value':1"
    private static let (unreported, twice) = ("without reporting", "may be supplied twice")

    /// With an item status that leaves the item open.
    static func unfinished(_ status: String) -> String {
        "notification{'entry/2/resource/extension/0/valueCoding/code':'0003','identifier/value':'first',"
            + "'entry/2/resource/type/coding/0/code':'\(status)','entry/2/resource/quantity/value':7}"
    }

    @Test(arguments: ServiceLayout.allCases)
    func aRepeatLeavesAClosedPharmacy(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, gatekeeper, _ in
            let eps = PrescriptionClient(admin: admin)
            // The order is a one-off nomination of FA001.
            try await eps.register(at: "FB002")
            try await eps.hold(1, as: Self.repeats)
            #expect(try await eps.free(1).says("FA001 is not closed"))
            #expect(try await !eps.send("release", 1, at: "FB002").says("has closed"))
            try await eps.close("FA001")
            let refused = try await eps.send("release", 1, at: "FB002")
            #expect(refused.serviceResult == "400 PRESCRIPTION_WITH_ANOTHER_DISPENSER")
            #expect(refused.says("has closed") && refused.says("Task/$free"))
            #expect(try await eps.free(1, by: "spine/eps.prescriber:Y88888").status == 403)
            #expect(try await eps.free(1, Self.force).status == 403)
            #expect(try await eps.free(2).serviceResult == "400 PRESCRIPTION_NOT_FOUND")
            #expect(try await eps.free(1, ",{'name':'issue','valueInteger':2}").says("not hold"))
            #expect(try await eps.free(1, ",{'name':'isue'}").serviceResult == "400 INVALID_VALUE")

            gatekeeper.state.withLock { $0.audits = true }
            let requestID = randomResourceID()
            let freed = try await eps.free(1, requestID: requestID)
            #expect(freed.status == 200 && freed.says(Self.unreported), "\(freed.issue)")
            #expect(gatekeeper.takeEvents().contains { $0.hasPrefix("write eps-free 200") })
            #expect(try await eps.free(1).serviceResult == "400 INVALID_STATE_TRANSITION")
            #expect(try await eps.download("FA001") == [])
            let released = try await eps.send("release{'parameter/3':null}", 0, at: "FB002")
            #expect(released.says("A pharmacy that has closed") && released.says(Self.unreported))
            #expect(try await eps.free(1, requestID: requestID).text == freed.text)
            #expect(try await eps.track(1).says("Prescription freed"))
            #expect(try await eps.send("notification", 1, at: "FB002").status == 200)
            #expect(try await eps.download("FB002") == [1])
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func aLateSupplyIsNeverLost(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, bases in
            let eps = PrescriptionClient(admin: admin)
            try await eps.hold(1, 2, 3, 4)
            try await eps.close("FA001")
            var point = try TestRestorePoint(admin, bases)
            try await eps.send(Self.unfinished("0004"), 4)
            for serial in 1...4 { try #require(try await eps.free(serial).status == 200) }

            #expect(try await eps.send(Self.unfinished("0004"), 1).says("has been freed"))
            let first = try await eps.send("notification", 1)
            #expect(first.status == 200 && !first.says(Self.twice))
            #expect(try await eps.send("claim", 1).status == 200)

            try await eps.send("release", 2, at: "FB002")
            for reply in [
                try await eps.send("notification", 2), try await eps.track(2),
                try await eps.send("release", 2, at: "FB002"),
                try await eps.send("notification", 2, at: "FB002"),
            ] {
                #expect(reply.status == 200 && reply.says(Self.twice), "\(reply.issue)")
            }
            #expect(try await eps.send("claim", 2).status == 400)

            #expect(try await eps.send("cancellation", 3).status == 200)
            #expect(try await eps.send("notification", 3).says("asked to cancel"))
            #expect(try await eps.track(3).says(Self.twice))

            // An item that was only owing is offered again.
            #expect(try await eps.send("release", 4, at: "FB002").says(Self.unreported))
            #expect(try await eps.send("notification", 4, at: "FB002").status == 200)

            try await point.undo(restoring: true)
            for case .setAside(let reason) in try await point.replay(isTrusted: false) {
                Issue.record("\(reason)")
            }
            #expect(try await eps.track(2).says(Self.twice))
            let again = try await eps.send("release", 1, at: "FB002")
            #expect(again.serviceResult == "400 PRESCRIPTION_DISPENSED")
        }
    }

    @Test func aPartlySuppliedIssueEnds() async throws {
        try await withServices(.shared) { admin, _, _ in
            let eps = PrescriptionClient(admin: admin)
            try await eps.hold(1)
            try await eps.hold(2, as: Self.repeats)
            try await eps.close("FA001")
            for serial in 1...2 {
                try #require(try await eps.send(Self.unfinished("0003"), serial).status == 200)
                #expect(try await eps.free(serial).says("Prescribe the rest again"))
            }
            let ended = try await eps.send("release", 1, at: "FB002")
            #expect(ended.serviceResult == "400 PRESCRIPTION_DISPENSED")
            #expect(try await eps.send("notification", 1).says(Self.twice))
            #expect(try await eps.send("release", 2, at: "FB002").says("held issue 1 until"))
            for serial in 1...2 { #expect(try await eps.send("claim", serial).status == 200) }
        }
    }

    @Test(arguments: ServiceLayout.allCases)
    func aRaceWithANotificationEndsDispensed(layout: ServiceLayout) async throws {
        try await withServices(layout) { admin, _, _ in
            let eps = PrescriptionClient(admin: admin)
            try await eps.hold(1, 2, 3, 4, 5)
            try await eps.close("FA001")
            for serial in 1...5 {
                async let freed = eps.free(serial)
                #expect(try await eps.send("notification", serial).status == 200)
                _ = try await freed
                let other = try await eps.send("release", serial, at: "FB002")
                #expect(other.serviceResult == "400 PRESCRIPTION_DISPENSED")
            }
        }
    }

    @Test func theClosureIsToldWithoutLocatingARestrictedPatient() async throws {
        try await withServices(.shared) { admin, _, _ in
            let eps = PrescriptionClient(admin: admin)
            try await eps.register(at: nil, ",'meta/security':[{'code':'R'}]")
            try await eps.hold(1)
            try await eps.close("FA001")
            let refused = try await eps.send("release", 1, at: "FB002")
            #expect(refused.says("has closed") && !refused.says("FA001"))
            let marked = try await eps.send("cancellation", 1)
            #expect(marked.says("R-0002") && marked.says("Task/$free"))
            #expect(try await eps.free(1).status == 200)
            let after = try await eps.send("release", 1, at: "FB002")
            #expect(after.serviceResult == "400 PRESCRIPTION_CANCELLED")
        }
    }

    @Test func anAdministratorForcesIt() async throws {
        try await withServices(.shared) { admin, _, _ in
            let eps = PrescriptionClient(admin: admin)
            let scope = "system/Patient.u"
            try await eps.hold(1)
            #expect(try await eps.free(1, by: scope).says("FA001 is not closed"))
            #expect(try await eps.free(1, by: "user/*.cruds", Self.force).status == 403)
            #expect(try await eps.free(1, by: scope, Self.force).status == 200)
            #expect(try await eps.download("FA001") == [])
            #expect(try await eps.send("release", 1, at: "FB002").says("Another pharmacy held"))
        }
    }
}
