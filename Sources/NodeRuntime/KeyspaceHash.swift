import Primitives
import RecordModel
import RecordStore

/// The digest of everything that a keyspace shows at a revision, compaction floor included: equal on
/// all members that have the same floor. It is read piece by piece on the reading threads, each piece
/// queued anew, so that other reads have their turn.
final class KeyspaceHash: Sendable {
    struct Answer: Sendable {
        var digest: LogicalDigest
        /// Of this node, as it was when the first piece was read.
        var revision: Revision
        var compactRevision: Revision
    }

    private static let slots = Slots(NodeLimits.concurrentHashes)

    private let node: Node
    private let keyspace: KeyspaceID
    private let isWanted: @Sendable () -> Bool
    private let completion: @Sendable (Result<Answer, NodeError>) -> Void

    /// - Parameters:
    ///   - revision: nil: the newest that this node has applied.
    ///   - isWanted: asked between pieces and rows; without anybody who waits, the work ends.
    ///   - completion: called once, from any thread.
    static func compute(
        _ node: Node, _ keyspace: KeyspaceID, at revision: Revision?,
        isWanted: @escaping @Sendable () -> Bool,
        completion: @escaping @Sendable (Result<Answer, NodeError>) -> Void
    ) {
        guard let slot = slots.take() else { return completion(.failure(.overloaded)) }
        let done: @Sendable (Result<Answer, NodeError>) -> Void = { result in
            completion(result)
            withExtendedLifetime(slot) {}
        }
        let hash = KeyspaceHash(node, keyspace, isWanted: isWanted, completion: done)
        node.read(keyspace, linearizable: false) { result in
            let export = result.flatMap { reader in
                Result { () throws(RecordReadFailure) -> RowExport in
                    var reader = reader
                    reader.isAwaited = isWanted
                    // Members that have come to the same revision may differ in what else they keep.
                    return try reader.exportRows(
                        through: revision,
                        hidingThrough: min(reader.compactRevision, revision ?? reader.revision))
                }
                .mapError { node.failed($0, of: reader) }
            }
            switch export {
            case .success(let export): hash.goOn(export)
            case .failure(let error): done(.failure(error))
            }
        }
    }

    private init(
        _ node: Node, _ keyspace: KeyspaceID, isWanted: @escaping @Sendable () -> Bool,
        completion: @escaping @Sendable (Result<Answer, NodeError>) -> Void
    ) {
        self.node = node
        self.keyspace = keyspace
        self.isWanted = isWanted
        self.completion = completion
    }

    /// On a reading thread.
    private func goOn(_ paused: RowExport) {
        guard isWanted() else { return completion(.failure(.readTimedOut)) }
        var export = paused
        do throws(RecordStoreError) {
            _ = try export.nextRows(maxBytes: NodeLimits.hashPieceBytes)
        } catch {
            return completion(.failure(node.failed(.store(error), of: export.reader)))
        }
        if export.isAtEnd {
            return completion(
                .success(
                    Answer(
                        digest: export.digest, revision: export.reader.revision,
                        compactRevision: export.reader.compactRevision)))
        }
        let next = export
        // What is read stays the export's own view; the queue only gives it a thread.
        node.read(keyspace, linearizable: false) { [self] result in
            switch result {
            case .success: goOn(next)
            case .failure(let error): completion(.failure(error))
            }
        }
    }
}
