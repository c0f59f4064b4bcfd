import PrescriptionKit
import SpineClient
import SpineTesting
import Testing

@Suite struct RaceTests {
    @Test(arguments: [nil, SpineFault.lostAnswer, .lostRequest, .heldRequest, .noLeader])
    func ofTwoReleasesThatReadTheSameStateOneWins(winnersFault: SpineFault?) async throws {
        try await withService(after: ["order"]) { service, spine in
            let rival = await spine.interleave(before: .writes) {
                try await service.send("rival-release")
            }
            if let winnersFault { await spine.fail(winnersFault, next: .writes) }
            #expect(try await service.refusal(of: "release") == .held(by: "FB002"))
            let won = try await rival.value
            #expect(won.prescription.holder == "FB002" && !won.isRepeat)
            await spine.deliver()
            #expect(try await service.prescription(prescriptionID) == won.prescription)
        }
    }

    @Test func aCancellationLosesToARelease() async throws {
        try await withService(after: ["order"]) { service, spine in
            let release = await spine.interleave(before: .writes) {
                try await service.send("release")
            }
            #expect(try await service.refusal(of: "cancel") == .held(by: "FA001"))
            let released = try await release.value.prescription
            #expect(try await service.prescription(prescriptionID) == released)
        }
    }

    @Test func twoCopiesOfAMessageAreAppliedOnce() async throws {
        try await withService(after: ["order", "release"]) { service, spine in
            let copy = await spine.interleave(before: .writes) {
                try await service.send("dispense")
            }
            let (slower, faster) = (try await service.send("dispense"), try await copy.value)
            #expect(slower.isRepeat && !faster.isRepeat)
        }
    }

    @Test func aWinnerWhoseServiceDiedLearnsFromAnotherInstance() async throws {
        try await withService(after: ["order"]) { survivor, spine in
            let client = try spine.makeClient()
            let doomed = try await PrescriptionService(client: client)
            // The release commits, its response is lost, and the client closes during its retry.
            await spine.fail(.lostAnswer, next: .writes)
            let death = await spine.interleave(before: .writes) { await client.close() }
            let error = await #expect(throws: SpineError.self) { try await doomed.send("release") }
            try await death.value
            #expect(error?.code == .outcomeUnknown)

            #expect(try await survivor.refusal(of: "rival-release") == .held(by: "FA001"))
            let receipt = try await survivor.send("release")
            #expect(receipt.isRepeat && receipt.prescription.holder == "FA001")
        }
    }

    @Test func ofManyPharmaciesOneWins() async throws {
        try await withService(after: ["order"]) { service, spine in
            await spine.fail(.lostAnswer, next: .writes, times: 3)
            let refusals = try await withThrowingTaskGroup(of: Refusal?.self) { group in
                for number in 1...12 {
                    group.addTask {
                        try await service.refusal(of: "release", ["FA001": "F\(number)"])
                    }
                }
                return try await group.reduce(into: [Refusal?]()) { $0.append($1) }
            }
            let holder = try #require(try await service.prescription(prescriptionID)?.holder)
            #expect(refusals.count { $0 == nil } == 1)
            #expect(refusals.count { $0 == .held(by: holder) } == 11)
        }
    }
}
