import Primitives

// A put replaces its record's terms, so one without terms would remove the record from every query. The APIs mark such
// puts with `guardsTerms`, and apply refuses them where the record has terms.

extension Command.Body {
    var needsLevelSix: Bool {
        if case .transfer(let command) = self { return command.step == .discard }
        if case .lease(let command) = self, case .inSteps = command { return true }
        if case .restore(.follow) = self { return true }
        if case .restore(.demote) = self { return true }
        return guardsTerms || hasUnion
    }

    var guardsTerms: Bool {
        switch self {
        case .operation(let operation): operation.guardsTerms
        case .write(let batch, _): batch.writes.contains { $0.guardsTerms }
        case .transaction(let command): command.part?.body.guardsTerms ?? false
        default: false
        }
    }

    /// Whether one of its guards `isUnion`.
    var hasUnion: Bool {
        switch self {
        case .derived(.txn(_, _, _, let guards)): guards.contains(where: \.isUnion)
        case .transaction(let command): command.part?.body.hasUnion ?? false
        default: false
        }
    }
}

extension Operation {
    fileprivate var guardsTerms: Bool {
        switch self {
        case .range, .deleteRange: false
        case .put(let put): put.guardsTerms
        case .txn(let txn):
            txn.success.contains { $0.guardsTerms } || txn.failure.contains { $0.guardsTerms }
        }
    }

    /// Returns the operation with `guardsTerms` set on each of its puts.
    package func guardingTerms() -> Operation {
        switch self {
        case .range, .deleteRange: return self
        case .put(var put):
            put.guardsTerms = true
            return .put(put)
        case .txn(var txn):
            txn.success = txn.success.map { $0.guardingTerms() }
            txn.failure = txn.failure.map { $0.guardingTerms() }
            return .txn(txn)
        }
    }
}

extension CommandRefusal {
    package static func dropsTerms(of key: Bytes) -> CommandRefusal {
        .malformed(
            "record \(String(decoding: key.prefix(256), as: UTF8.self)) has index terms, and a put without terms would "
                + "remove it from every query; nothing was written. Give its terms (spinectl put --term NAME=VALUE), or "
                + "remove them (spinectl put --remove-terms, or remove_terms in spine.v1.Records)")
    }
}
