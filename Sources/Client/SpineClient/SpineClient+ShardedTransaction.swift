import Primitives
import RecordModel
import WireProtocol

extension SpineClient {
    /// As `transaction(_:)`, but the keys may be in several shards. The client then evaluates it, and commits if nothing
    /// that it read has changed. The result's revision is 0.
    package func transaction(acrossShards transaction: Transaction) async throws
        -> TransactionResult
    {
        do { return try await self.transaction(transaction) } catch {
            guard error.code == .refused, error.cause == .acrossShards else {
                throw error
            }
        }
        for operations in [transaction.success, transaction.failure] {
            try Self.validate(operations)
        }
        let session = try await openSession()
        do {
            var (result, receipts) = try await session.transactWithReceipts {
                try await $0.run(transaction)
            }
            await session.close()
            result.results = result.results.map { $0.completed(with: receipts) }
            return result
        } catch {
            await session.close()
            throw error
        }
    }

    /// etcd's rule, so that a split does not change which transactions are valid.
    private static func validate(_ operations: [Transaction.Operation]) throws(SpineError) {
        var (puts, deletions): ([[UInt8]], [KeyRange]) = ([], [])
        for operation in operations {
            switch operation {
            case .put(let key, _, _): puts.append(key)
            case .delete(let keys):
                deletions.append(KeyRange(key: keys.key, rangeEnd: keys.rangeEnd))
            case .get, .transaction: break
            }
        }
        guard Set(puts).count == puts.count,
            !deletions.contains(where: { puts.contains(where: $0.contains) })
        else { throw SpineError(code: .refused, message: EtcdError.duplicateKey.message) }
    }
}

extension SpineSession.Scope {
    fileprivate mutating func run(_ transaction: Transaction) async throws(SpineError)
        -> TransactionResult
    {
        var result = TransactionResult(succeeded: true, revision: 0, results: [])
        for condition in transaction.conditions where result.succeeded {
            result.succeeded = condition.holds(for: try await range(.key(condition.key)).first)
        }
        for operation in result.succeeded ? transaction.success : transaction.failure {
            switch operation {
            case .get(let keys, let options) where options == GetOptions():
                let found = try await range(keys)
                result.results.append(
                    .get(
                        GetResult(
                            keyValues: found, count: Int64(found.count), more: false, revision: 0)))
            case .put(let key, let value, lease: 0):
                put(key, value)
                result.results.append(.put(PutResult(revision: 0, previous: nil)))
            case .delete(let keys):
                let found = try await range(keys)
                for record in found { delete(record.key) }
                result.results.append(
                    .delete(DeleteResult(revision: 0, deleted: Int64(found.count), previous: [])))
            case .get, .put, .transaction:
                throw SpineError(
                    code: .invalidArgument,
                    message:
                        "a transaction across shards cannot use a lease, options of a get, or another transaction"
                )
            }
        }
        return result
    }
}

extension TransactionResult.OperationResult {
    /// A get sees the transaction's own puts before they have revisions.
    fileprivate func completed(with receipts: SpineSession.Receipts) -> Self {
        guard case .get(var found) = self else { return self }
        for (index, record) in found.keyValues.enumerated() where record.version == 0 {
            guard let receipt = receipts[record.key] else { continue }
            found.keyValues[index] = KeyValue(
                key: record.key, value: record.value, createRevision: receipt.createRevision,
                modRevision: receipt.modRevision, version: receipt.version)
        }
        return .get(found)
    }
}

extension Transaction.Condition {
    /// As in etcd, no condition on the value of a missing key holds.
    fileprivate func holds(for record: KeyValue?) -> Bool {
        let (found, wanted): (Int64, Int64)
        switch target {
        case .version(let number): (found, wanted) = (record?.version ?? 0, number)
        case .createRevision(let number): (found, wanted) = (record?.createRevision ?? 0, number)
        case .modRevision(let number): (found, wanted) = (record?.modRevision ?? 0, number)
        case .lease(let number): (found, wanted) = (record?.lease ?? 0, number)
        case .value(let bytes):
            guard let value = record?.value else { return false }
            (found, wanted) = (
                value == bytes ? 0 : value.lexicographicallyPrecedes(bytes) ? -1 : 1, 0
            )
        }
        return switch relation {
        case .equal: found == wanted
        case .notEqual: found != wanted
        case .less: found < wanted
        case .greater: found > wanted
        }
    }
}
