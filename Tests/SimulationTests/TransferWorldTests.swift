import Simulation
import Testing

@Suite struct TransferWorldTests {
    @Test func splitsMergesAndCutoversKeepTheirPromisesUnderFaults() throws {
        let runs = try (0..<200).map { try TransferWorld.run(seed: $0) }
        let kinds: [KeyPath<TransferWorld.Counts, Int>] = [
            \.splits, \.merges, \.cutovers, \.aborts, \.lateCommands, \.repeatedTokens,
        ]
        for kind in kinds { #expect(runs.reduce(0) { $0 + $1[keyPath: kind] } >= 30, "\(kind)") }
    }
}
