extension Prescription {
    /// The time from which its retention counts; nil if it must be kept.
    ///
    /// It is kept throughout its validity, so that no earlier version that a recovery brings back can be released. It is
    /// also kept while a pharmacy holds an issue, or has yet to claim for one.
    package func finishTime(at now: Int64) -> Int64? {
        let statuses = Set((1...issueCount).map { issue($0, at: now).status })
        guard now >= validity.upperBound,
            statuses.isSubset(of: [.claimed, .noClaim, .notDispensed, .cancelled, .expired])
        else { return nil }
        return max(
            steps[steps.count - 1].time, statuses.contains(.expired) ? validity.upperBound : 0)
    }
}
