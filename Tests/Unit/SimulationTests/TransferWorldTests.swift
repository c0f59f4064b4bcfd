import RecordModel
import Testing
import Transfers

@testable import Simulation

@Suite struct TransferWorldTests {
    @Test func splitsMergesAndCutoversKeepTheirPromisesUnderFaults() throws {
        let runs = try (0..<200).map { try TransferWorld.run(seed: $0) }
        let kinds: [KeyPath<TransferWorld.Counts, Int>] = [
            \.splits, \.merges, \.cutovers, \.aborts, \.lateCommands, \.repeatedTokens,
        ]
        for kind in kinds { #expect(runs.reduce(0) { $0 + $1[keyPath: kind] } >= 30, "\(kind)") }
    }

    @Test func aTargetThatAnotherCoordinatorOpenedIsNotCalledDamaged() throws {
        #expect(try TransferWorld.run(seed: 1_001_722).merges > 0)
    }

    /// The source's fence is delayed, and its release is lost.
    private final class UnreliableSource: TransferParty {
        struct Lost: Error {}
        let group: TransferGroup
        var isReliable = false
        var fence: TransferRequest?

        init(_ group: TransferGroup) { self.group = group }

        func call(_ request: TransferRequest) throws -> TransferPage {
            guard !isReliable, case .apply(let command) = request else {
                return try group.serve(request, at: 0)
            }
            if command.step == .fence { fence = request }
            throw Lost()
        }
    }

    @Test func theFenceOfAHalfAbortedMirrorCannotCloseTheSourceOfTheNext() throws {
        let worlds = try (0..<20).map { try TransferWorld(seed: $0) }
        let world = try #require(worlds.first { $0.isMirror })
        let source = UnreliableSource(try #require(world.groups[1]))
        let mirror = Mirror(source: source, target: world.shard(2), origin: "1", isEtcd: false)
        var transfer = try mirror.start(id: "first")
        try transfer.catchUp()
        var verified = try mirror.verify(&transfer)
        #expect(throws: UnreliableSource.Lost.self) { try mirror.cutOver(&transfer, &verified) }
        #expect(throws: UnreliableSource.Lost.self) { try mirror.abort() }

        source.isReliable = true
        #expect(try mirror.start(id: "second").id == "second")
        _ = try source.call(try #require(source.fence))
        #expect(source.group.isServing)
    }
}
