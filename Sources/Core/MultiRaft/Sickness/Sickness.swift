import Primitives

/// Why a member that responds to its peers cannot be relied on (docs/operations/health.md, "Sick members"). The raw
/// values are those of the peer protocol.
package enum Sickness: UInt8, Sendable, CaseIterable {
    case full = 1
    case hung
    case looping
    case slow

    /// The reports that count. Crashes that most voters share, as in repeated power cuts, single out no member.
    package static func counted(_ reported: [NodeID: Sickness], voters: [NodeID]) -> [NodeID:
        Sickness]
    {
        let looping = voters.count { reported[$0] == .looping }
        return 2 * looping < voters.count ? reported : reported.filter { $0.value != .looping }
    }

    package var name: String {
        switch self {
        case .full: "full"
        case .hung: "hung"
        case .looping: "looping"
        case .slow: "slow"
        }
    }

    package var explanation: String {
        switch self {
        case .full: "its disk is full"
        case .hung: "its disk does not respond"
        case .looping: "it keeps crashing"
        case .slow: "its disk is much slower than the other members'"
        }
    }
}
