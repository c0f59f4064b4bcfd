extension Spine_V1_DocumentReport {
    /// `damaged` may list fewer.
    package var damagedCount: Int { Int(clamping: missing &+ altered) }

    /// For callers that may not see the keys of records.
    package var withoutList: Spine_V1_DocumentReport {
        var summary = self
        summary.damaged = []
        return summary
    }
}
