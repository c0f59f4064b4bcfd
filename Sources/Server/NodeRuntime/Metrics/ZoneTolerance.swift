import Primitives

/// Whether a cluster would still accept writes after losing one more availability zone.
struct ZoneTolerance: Equatable {
    /// Known zones that have a voter.
    let zones: Int
    let toleratesLoss: Bool

    /// - Parameters:
    ///   - voters: one of an unknown zone may be in any, so it is lost with each zone.
    ///   - zonesRequired: zones that a write must reach.
    init(voters: [(zone: ZoneID, isReachable: Bool)], zonesRequired: Int) {
        let known = Set(voters.map(\.zone)).subtracting([.unknown])
        zones = known.count
        toleratesLoss =
            !known.isEmpty
            && known.allSatisfy { lost in
                let left = voters.filter {
                    $0.isReachable && $0.zone != lost && $0.zone != .unknown
                }
                return left.count > voters.count / 2 && Set(left.map(\.zone)).count >= zonesRequired
            }
    }
}
