import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Threading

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

    private static let slots = Slots(RequestLimits.concurrentHashes)

    private let store: any Store
    private let context: RequestContext
    private let completion: @Sendable (Result<Answer, NodeError>) -> Void

    /// - Parameters:
    ///   - revision: nil: the newest that this node has applied.
    ///   - context: its cancellation is checked between pieces and rows.
    ///   - completion: called once, from any thread.
    static func compute(
        _ store: any Store, _ context: RequestContext, at revision: Revision?,
        completion: @escaping @Sendable (Result<Answer, NodeError>) -> Void
    ) {
        guard let slot = slots.take() else { return completion(.failure(.overloaded)) }
        let done: @Sendable (Result<Answer, NodeError>) -> Void = { result in
            completion(result)
            withExtendedLifetime(slot) {}
        }
        let hash = KeyspaceHash(store, context, completion: done)
        store.read(.serializable, context) { result in
            let export = result.flatMap { reader in
                Result { () throws(RecordReadFailure) -> RowExport in
                    var reader = reader
                    reader.isAwaited = { !context.isCancelled }
                    // Members that have come to the same revision may differ in what else they keep.
                    return try reader.exportRows(
                        through: revision,
                        hidingThrough: min(reader.compactRevision, revision ?? reader.revision))
                }
                .mapError { store.failed($0, of: reader) }
            }
            switch export {
            case .success(let export): hash.goOn(export)
            case .failure(let error): done(.failure(error))
            }
        }
    }

    private init(
        _ store: any Store, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Answer, NodeError>) -> Void
    ) {
        self.store = store
        self.context = context
        self.completion = completion
    }

    /// On a reading thread.
    private func goOn(_ paused: RowExport) {
        guard !context.isCancelled else { return completion(.failure(.readTimedOut)) }
        var export = paused
        do throws(RecordStoreError) {
            _ = try export.nextRows(maxBytes: RequestLimits.hashPieceBytes)
        } catch {
            return completion(.failure(store.failed(.store(error), of: export.reader)))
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
        store.read(.serializable, context) { [self] result in
            switch result {
            case .success: goOn(next)
            case .failure(let error): completion(.failure(error))
            }
        }
    }
}
