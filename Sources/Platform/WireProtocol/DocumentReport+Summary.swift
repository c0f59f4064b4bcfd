extension Spine_V1_DocumentReport {
    /// `damaged` may list fewer.
    package var damagedCount: Int { Int(clamping: missing &+ altered) }

    /// nil if the check has covered every base.
    package var omission: String? {
        closedBases.isEmpty
            ? nil
            : "the documents of \(closedBases.joined(separator: ", ")) were not checked, because a restore, load, mirror or move has not finished there; run `spinectl documents check` once it has"
    }

    /// For callers that may not see the keys of records.
    package var withoutList: Spine_V1_DocumentReport {
        var summary = self
        summary.damaged = []
        return summary
    }
}
