import Foundation
import PrescriptionKit
import Testing

/// NHS England's examples: in `EPS_MESSAGES`, or else in `../shared/nhs/eps` from the repository.
private let folder =
    ProcessInfo.processInfo.environment["EPS_MESSAGES"].map { URL(filePath: $0) }
    ?? packageFolder.appending(path: "../../../../shared/nhs/eps").standardized

@Suite(
    .enabled(
        if: FileManager.default.fileExists(atPath: folder.path), "the published messages are absent"
    ))
struct PublishedMessageTests {
    private let order = "1-Process-Request-Send"
    private let release = "1-Task-Request-Release"
    private let dispense = "1-Process-Request-Dispense"
    private let homecareID = "A0548B-A99968-451485"
    private let homecarePatient = "9449304106"

    private func published(
        _ name: String, _ edits: [String: String] = [:], in group: String = "homecare"
    ) throws -> Message {
        let file = folder.appending(path: "\(group)/\(name)-200_OK.json")
        return try Message(Data(text(of: file, edits).utf8))
    }

    /// The status after each message.
    private func statuses(_ messages: [Message]) async throws -> [Prescription.Status] {
        var statuses: [Prescription.Status] = []
        try await withService { service, _ in
            for message in messages {
                statuses.append(try await service.handle(message).prescription.status)
                #expect(try await service.handle(message).isRepeat)
            }
        }
        return statuses
    }

    @Test func orderToClaim() async throws {
        let messages = try [order, release, dispense, "1-Claim-Request"].map { try published($0) }
        #expect(messages.map(\.sender) == ["RBA", "VNE51", "VNE51", "VNE51"])
        let found = try await statuses(messages)
        #expect(found == [.toBeDispensed, .withDispenser, .dispensed, .claimed])
    }

    // The return, withdrawal and cancellation name prescriptions that have no published order. They
    // are sent unchanged, after earlier messages that are edited to match them.

    @Test func aReturn() async throws {
        let id = "18B064-A99968-4BCAA3"
        let found = try await statuses([
            published(order, [homecareID: id, homecarePatient: "9449304289"]),
            published(release, [homecareID: id]), published("2-Task-Request-Return"),
        ])
        #expect(found == [.toBeDispensed, .withDispenser, .toBeDispensed])
    }

    @Test func aWithdrawal() async throws {
        let id = "C2782B-A99968-4E4E9Z"
        let edits = [homecareID: id, homecarePatient: "9990548609"]
        var notification = edits
        notification["a22ad970-417c-4b0d-9c18-19a54761b478"] =
            "602159ee-1678-41ec-a100-7b3dd04c1d84"
        let found = try await statuses([
            published(order, edits), published(release, [homecareID: id]),
            published(dispense, notification), published("3-Task-Request-Withdraw"),
        ])
        #expect(found == [.toBeDispensed, .withDispenser, .dispensed, .withDispenser])
    }

    @Test func aCancellation() async throws {
        let group = "primary-care-cancellation"
        let edits = [
            "5018BB-A83008-4E5885": "24F5DA-A83008-7EFE6Z", "9990548609": "9449304130",
            "299c610b-f4f1-4eac-a7d7-4fb6b0556e11": "5cb17f5a-11ac-4e18-825f-6470467238b3",
        ]
        let found = try await statuses([
            published("2-Process-Request-Send", edits, in: group),
            published("2-Process-Request-Cancel", in: group),
        ])
        #expect(found == [.toBeDispensed, .cancelled])
    }

    @Test func responsesAndTheUnsignedOrderAreInvalid() {
        #expect(throws: InvalidMessage.self) { try published("1-Prepare-Request") }
        #expect(throws: InvalidMessage.self) { try published("1-Prepare-Response") }
        #expect(throws: InvalidMessage.self) {
            try published("2-Process-Response-Cancel", in: "primary-care-cancellation")
        }
    }
}
