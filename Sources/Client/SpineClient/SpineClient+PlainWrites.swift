extension SpineClient {
    /// A session's write against a server that has etcd's calls alone. Sent once: without a token a
    /// repetition could be applied twice.
    func writeByTransaction(
        _ writes: [SpineWrite], checking checks: [SpineCheck]
    ) async throws(SpineError) -> SpineWriteOutcome {
        guard checks.isEmpty else {
            throw SpineError(
                code: .invalidArgument,
                message:
                    "a check, or a transaction that reads more than it writes, needs spine.v1.Records, "
                    + "but this server has only etcd's API; nothing was written")
        }
        var transaction = Transaction()
        for write in writes {
            for condition in write.conditions {
                transaction.conditions.append(try plain(condition, write.key))
            }
            // Where the record stands, before it changes.
            var keysOnly = GetOptions()
            keysOnly.keysOnly = true
            let place = Transaction.Operation.get(.key(write.key), keysOnly)
            transaction.failure.append(place)
            transaction.success.append(place)
            switch write.change {
            case .put(let value, let contentType, let terms):
                guard contentType.isEmpty, terms.isEmpty else { throw Self.plainServer }
                transaction.success.append(.put(key: write.key, value: value))
            case .delete: transaction.success.append(.delete(.key(write.key)))
            }
        }
        let result = try await self.transaction(transaction)
        var before: [KeyValue?] = []
        for case .get(let found) in result.results { before.append(found.keyValues.first) }
        guard before.count == writes.count else {
            throw SpineError(
                code: result.succeeded ? .outcomeUnknown : .protocolViolation,
                message: "the transaction's response lacks a result")
        }
        guard result.succeeded else { return .conflict(try conflict(writes, before)) }
        let receipts = zip(writes, before).map { write, old in
            let isPut = write.change != .delete
            var receipt = SpineWriteReceipt(
                existed: old != nil,
                createRevision: old?.createRevision ?? (isPut ? result.revision : 0),
                version: (old?.version ?? 0) + (isPut ? 1 : 0))
            if receipt.version > 0 { receipt.modRevision = result.revision }
            return receipt
        }
        return .written(revision: result.revision, receipts)
    }

    private func plain(
        _ condition: SpineCondition, _ key: [UInt8]
    ) throws(SpineError) -> Transaction.Condition {
        switch condition {
        case .modRevision(let revision): .modRevision(of: key, .equal, revision)
        case .version(let version): .version(of: key, .equal, version)
        case .termUnused, .termHeldByThisOnly: throw Self.plainServer
        }
    }

    private func conflict(
        _ writes: [SpineWrite], _ found: [KeyValue?]
    ) throws(SpineError) -> SpineConflict {
        for (place, write) in writes.enumerated() {
            let now = found[place]
            for (number, condition) in write.conditions.enumerated() {
                let holds =
                    switch condition {
                    case .modRevision(let revision): (now?.modRevision ?? 0) == revision
                    case .version(let version): (now?.version ?? 0) == version
                    case .termUnused, .termHeldByThisOnly: true
                    }
                if !holds {
                    return SpineConflict(
                        write: place, condition: number, modRevision: now?.modRevision ?? 0)
                }
            }
        }
        throw SpineError(
            code: .protocolViolation,
            message: "the server reported a failed transaction, although all its conditions hold")
    }

    private static let plainServer = SpineError(
        code: .refused,
        message:
            "terms and content types need spine.v1.Records, but this server has only etcd's API; "
            + "nothing was written")
}
