import Threading

/// Throttles one side of group snapshots while the member has other work (docs/formats/group-snapshot.md, "Pace").
struct SnapshotPace: Sendable {
    /// Changes with each read that the member serves, and with each entry of its log.
    private let activity: @Sendable () -> Int
    private var seen: Int?

    init(activity: @escaping @Sendable () -> Int = { 0 }) { self.activity = activity }

    /// - Returns: the nanoseconds that it has slept.
    mutating func rest(after step: PatientStep) -> Int {
        let now: Int = activity()
        guard now != seen else { return 0 }
        seen = now
        return Int(step.rest())
    }
}
