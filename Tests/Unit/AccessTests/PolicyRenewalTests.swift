import Testing

@testable import AccessControl

@Suite struct PolicyRenewalTests {
    @Test func aSlowQuorumIsAskedEarlier() {
        let confirmations: [UInt64] = [0, 1_000_000, 20_000_000, 100_000_000, .max]
        let ages: [UInt64] = confirmations.map { PolicyCache.renewalAge(afterConfirmationOf: $0) }
        let expected: [UInt64] = [400_000_000, 400_000_000, 340_000_000, 250_000_000, 250_000_000]
        #expect(ages == expected)
    }
}
