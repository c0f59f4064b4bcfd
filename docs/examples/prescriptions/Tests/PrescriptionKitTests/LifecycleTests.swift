import PrescriptionKit
import SpineClient
import SpineTesting
import Testing

@Suite struct LifecycleTests {
    private typealias Status = Prescription.Status

    /// The samples that lead to each status. `cancelled` also needs the first item cancelled.
    private static let routes: [Status: [String]] = [
        .toBeDispensed: ["order"],
        .withDispenser: ["order", "release"],
        .partlyDispensed: ["order", "release", "dispense"],
        .dispensed: ["order", "cancel", "release", "dispense"],
        .claimed: ["order", "cancel", "release", "dispense", "claim"],
        .cancelled: ["order", "cancel"],
    ]
    private static let legal: [Status: [Message.Kind: Status]] = [
        .toBeDispensed: [.cancel: .toBeDispensed, .release: .withDispenser],
        .withDispenser: [.return: .toBeDispensed, .dispense: .partlyDispensed],
        .partlyDispensed: [.dispense: .dispensed, .withdraw: .withDispenser],
        .dispensed: [.withdraw: .withDispenser, .claim: .claimed],
    ]

    @Test(arguments: Prescription.Status.allCases, Message.Kind.allCases)
    func everyMessageInEveryStatus(status: Prescription.Status, kind: Message.Kind) async throws {
        try await withService(after: Self.routes[status]!) { service, _ in
            if status == .cancelled {
                try await service.send("cancel", ["cancel-1": "cancel-2", "item-2": "item-1"])
            }
            let before = try #require(try await service.prescription(prescriptionID))
            #expect(before.status == status)

            var edits = ["\(kind.rawValue)-1": "new"]
            if kind == .dispense { edits["item-1"] = "item-2" }
            let refusal = try await service.refusal(of: kind.rawValue, edits)
            let after = try await service.prescription(prescriptionID)
            if let next = Self.legal[status]?[kind] {
                #expect(refusal == nil)
                #expect(after?.status == next)
            } else {
                let expected: Refusal =
                    switch kind {
                    case .order: .alreadyOrdered
                    case .cancel where before.holder != nil: .held(by: "FA001")
                    default: .illegal(kind, in: status)
                    }
                #expect(refusal == expected)
                #expect(after == before)
            }
        }
    }

    @Test func aMessageMustMatchThePrescription() async throws {
        try await withService { service, _ in
            #expect(try await service.refusal(of: "release") == .unknownPrescription)
            try await service.send("order")
            let stranger = [#""Y99999""#: #""Y88888""#]
            #expect(try await service.refusal(of: "cancel", stranger) == .notPrescriber)
            #expect(try await service.refusal(of: "cancel", ["item-2": "x"]) == .unknownItem("x"))
            try await service.send("cancel")
            try await service.send("release")
            for name in ["release", "return", "dispense", "withdraw", "claim"] {
                let refusal = try await service.refusal(of: name, ["FA001": "FB002"])
                #expect(refusal == .held(by: "FA001"))
            }
            let (patient, item) = (["9990000018": "9990000026"], ["item-1": "item-2"])
            #expect(try await service.refusal(of: "dispense", patient) == .wrongPatient)
            #expect(try await service.refusal(of: "dispense", item) == .closedItem("item-2"))
        }
    }

    @Test func notificationsAreWithdrawnNewestFirst() async throws {
        try await withService(after: ["order", "cancel", "release"]) { service, _ in
            let partial = try await service.send("dispense", [#""0001""#: #""0003""#])
            #expect(partial.prescription.status == .partlyDispensed)
            let second = ["dispense-1": "dispense-2"]
            #expect(try await service.send("dispense", second).prescription.status == .dispensed)
            #expect(try await service.refusal(of: "withdraw") == .notLatestDispense)
            let withdrawn = try await service.send("withdraw", second)
            #expect(withdrawn.prescription == partial.prescription)
        }
    }

    @Test func notificationsAreLimited() async throws {
        try await withService(after: ["order", "release"]) { service, _ in
            for number in 1...51 {
                let owing = [#""0001""#: #""0004""#, "dispense-1": "dispense-\(number)"]
                let refusal = try await service.refusal(of: "dispense", owing)
                #expect(refusal == (number <= 50 ? nil : .tooManyDispenses))
            }
        }
    }

    @Test func aRepeatChangesNothing() async throws {
        let names = ["order", "cancel", "release", "dispense", "withdraw"]
        try await withService(after: names) { service, _ in
            let before = try await service.prescription(prescriptionID)
            for name in names {
                let receipt = try await service.send(name, ["\n": "\r\n  "])
                #expect(receipt.isRepeat && receipt.prescription == before)
            }
            #expect(try await service.refusal(of: "order", ["500mg": "250mg"]) == .reusedMessageID)
            #expect(try await service.prescription(prescriptionID) == before)
        }
    }

    @Test func aLateRepeatDoesNotUndoAnotherPharmacysRelease() async throws {
        try await withService(after: ["order", "release", "return"]) { service, _ in
            try await service.send("rival-release")
            #expect(try await service.refusal(of: "release") == .returnedSinceRelease)
            #expect(try await service.send("return").prescription.holder == "FB002")
        }
    }

    @Test func theIndexFollowsTheState() async throws {
        try await withService(after: ["order", "rival-release"]) { service, _ in
            let other = "000002-Y99999-000002"
            try await service.send("order", [prescriptionID: other, "9990000018": "9990000026"])
            #expect(try await service.find().map(\.id) == [prescriptionID, other])
            #expect(try await service.find(patient: "9990000026").map(\.id) == [other])
            #expect(try await service.find(holder: "FB002").map(\.id) == [prescriptionID])
            let waiting = try await service.find(nominated: "FA001", status: .toBeDispensed)
            #expect(waiting.map(\.id) == [other])
            try await service.send("return", ["FA001": "FB002"])
            #expect(try await service.find(holder: "FB002").isEmpty)
            #expect(try await service.find(status: .toBeDispensed).count == 2)
        }
    }

    @Test func keyspacesAreSeparate() async throws {
        try await withService { service, spine in
            let client = try spine.makeClient(keyspace: "fhir")
            let elsewhere = try await PrescriptionService(client: client)
            try await elsewhere.send("order")
            #expect(try await elsewhere.find().count == 1)
            #expect(try await service.find().isEmpty)
            await client.close()
        }
    }
}
