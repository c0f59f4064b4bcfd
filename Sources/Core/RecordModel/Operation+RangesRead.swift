extension Operation {
    /// The ranges that every replica reads as it applies the operation, all others of its entries waiting meanwhile.
    /// Single keys are none, and what is deleted has a limit of its own (`CommandLimits`).
    package var rangesRead: [KeyRange] {
        switch self {
        case .range(let request): request.range.end == .single ? [] : [request.range]
        case .put, .deleteRange: []
        case .txn(let txn):
            txn.compares.map(\.range).filter { $0.end != .single }
                + (txn.success + txn.failure).flatMap(\.rangesRead)
        }
    }
}
