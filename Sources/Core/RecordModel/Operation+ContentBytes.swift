extension Operation {
    /// Keys and values that the operation would write into the log, in bytes.
    package var contentBytes: Int {
        switch self {
        case .range(let request): request.range.contentBytes
        case .put(let request): request.key.count + request.value.count
        case .deleteRange(let request): request.range.contentBytes
        case .txn(let txn):
            txn.compares.reduce(0) { $0 + $1.contentBytes }
                + txn.success.reduce(0) { $0 + $1.contentBytes }
                + txn.failure.reduce(0) { $0 + $1.contentBytes }
        }
    }
}

extension Compare {
    fileprivate var contentBytes: Int {
        guard case .value(let value) = target else { return range.contentBytes }
        return range.contentBytes + value.count
    }
}

extension KeyRange {
    fileprivate var contentBytes: Int {
        guard case .before(let upper) = end else { return lower.count }
        return lower.count + upper.count
    }
}
