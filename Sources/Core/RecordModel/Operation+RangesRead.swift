extension Operation {
    /// The ranges that every replica reads as it applies the operation, all others of its entries waiting meanwhile.
    /// Single keys are none, and what is deleted has a limit of its own (`CommandLimits`).
    ///
    /// Each range is merged with the transaction's earlier deletions, so deletions count too if there are more ranges than
    /// etcd allows without nesting.
    package var rangesRead: [KeyRange] {
        guard case .txn = self else { return ranges(withDeletions: false) }
        let all: [KeyRange] = ranges(withDeletions: true)
        return all.count > 128 ? all : all.isEmpty ? [] : ranges(withDeletions: false)
    }

    private func ranges(withDeletions: Bool) -> [KeyRange] {
        switch self {
        case .range(let request): request.range.end == .single ? [] : [request.range]
        case .deleteRange(let request) where withDeletions && request.range.end != .single:
            [request.range]
        case .put, .deleteRange: []
        case .txn(let txn):
            txn.compares.map(\.range).filter { $0.end != .single }
                + (txn.success + txn.failure).flatMap { $0.ranges(withDeletions: withDeletions) }
        }
    }
}
