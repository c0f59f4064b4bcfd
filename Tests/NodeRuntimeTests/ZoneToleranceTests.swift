import Primitives
import Testing

@testable import NodeRuntime

@Suite struct ZoneToleranceTests {
    /// A digit is a reachable voter in that zone, 0 being unknown. The unreachable voters follow the dash.
    @Test(arguments: [
        ("123", 0, 3, true), ("12-3", 0, 3, false), ("112", 0, 2, false), ("111", 0, 1, false),
        ("11223", 0, 3, true), ("1122-3", 0, 3, false), ("1234-5", 0, 5, true),
        ("1123", 0, 3, false), ("123", 2, 3, true), ("123", 3, 3, false), ("120", 0, 2, false),
        ("000", 0, 0, false),
    ])
    func aQuorumMustSurviveTheLossOfAnyZone(
        layout: String, required: Int, zones: Int, isTolerated: Bool
    ) {
        let voters = layout.split(separator: "-").enumerated().flatMap { part, digits in
            digits.utf8.map {
                (zone: ZoneID(UInt64($0 - UInt8(ascii: "0"))), isReachable: part == 0)
            }
        }
        let tolerance = ZoneTolerance(voters: voters, zonesRequired: required)
        #expect(tolerance.zones == zones)
        #expect(tolerance.toleratesLoss == isTolerated)
    }
}
