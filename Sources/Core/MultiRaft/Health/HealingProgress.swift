/// How far the repair of created keyspaces has come. It counts the replicas that are missing, or on members that are
/// unreachable, sick or being removed.
package struct HealingProgress: Hashable, Sendable {
    package enum Reason: String, CaseIterable, Sendable {
        case noMajority = "no_majority"
        case zoneRule = "zone_rule"
        case autopilotOff = "autopilot_off"
        case noTarget = "no_target"
        case noSpace = "no_space"
        case delay
        case copyFailed = "copy_failed"

        package var explanation: String {
            switch self {
            case .noMajority:
                "no majority of the replicas is running; start their members, or restore the keyspace"
            case .zoneRule:
                "writes wait for a zone; start its members, or run spinectl zones override"
            case .autopilotOff:
                "autopilot is off; repair or remove the member, or run spinectl autopilot enable"
            case .noTarget:
                "no other healthy, undrained member can take the replica; add a storage member in its zone"
            case .noSpace:
                "the members that could take the replica lack the space; free some, or add a storage member"
            case .delay: "autopilot's delay has not passed yet"
            case .copyFailed:
                "a copy made no progress and will be tried again; see the log of the member that was to take it"
            }
        }
    }

    package struct Stall: Hashable, Sendable {
        package var reason: Reason
        /// The group of each replica that waits for this reason.
        package var keyspaces: [String]
    }

    /// Replicas rebuilt since `left` was last 0.
    package var done = 0
    /// Includes the replicas that are being copied, and the stalled ones.
    package var left = 0
    package var copying = 0
    package var bytesLeft: UInt64 = 0
    /// For the replicas that are not stalled; nil until a copy has finished.
    package var secondsLeft: UInt64?
    /// In the order of `Reason`'s cases.
    package var stalls: [Stall] = []
    /// The planner's weight of the replicas that are not stalled.
    var work = 0.0

    package init() {}
}
