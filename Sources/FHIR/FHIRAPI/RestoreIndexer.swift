import AccessControl
import Consensus
import FHIRCore
import FHIRDatabase
import FHIRSearch
import Logging
import NIOCore
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Threading

/// Builds the search index of a base between the check of its online restore and its activation. The records cannot
/// change meanwhile, so the leader computes several steps at once.
package struct RestoreIndexer: Sendable {
    /// Steps that are computed while one is applied. More would only wait for apply.
    private static let stepsAhead = min(System.coreCount, 4)

    private let store: any Store
    private let context: RequestContext
    private let zone: LocalZone

    /// - Parameter store: without access control.
    package init(store: any Store, keyspace: KeyspaceID, zone: LocalZone) {
        self.zone = zone
        self.store = store
        context = RequestContext.system.with(keyspace)
    }

    private var ledTerm: Term? { store.status(of: context.keyspace)?.ledTerm }

    /// Until the task is cancelled.
    package func run(logger: Logger) async {
        var idleAt: LogIndex?
        var failedIn: Term?
        while true {
            await SharedPoller.background.wait { [store, keyspace = context.keyspace, idleAt] in
                guard let status = store.status(of: keyspace), status.ledTerm != nil else {
                    return false
                }
                return status.appliedIndex != idleAt && store.clusterLevel >= .three
            }
            if Task.isCancelled { return }
            // A new leader applies an entry of its term, so it does not stay idle.
            let status = store.status(of: context.keyspace)
            do {
                while ledTerm != nil, try await advance() {}
                (idleAt, failedIn) = (status?.appliedIndex, nil)
            } catch {
                if failedIn != status?.term, !Task.isCancelled {
                    logger.warning("failed to index the restored base; retrying: \(error)")
                }
                failedIn = status?.term
            }
        }
    }

    /// - Returns: false if there is nothing to index.
    private func advance() async throws -> Bool {
        // A replica that cannot be read reports that by itself, and gives up the leadership.
        guard case .success(let closed) = await store.value(.serializable, context, { $0 }),
            let reader = closed.verifiedRestore, try closed.restoredRecordsIndexed() != nil
        else { return false }
        let restoreID = closed.restoreProgress.restoreID
        // Of an index that `spinectl` sends, only the pending records are built here.
        guard let state = try reader.derivedState(), state.restoring == nil,
            let definition = try reader.derivedDefinition().flatMap(IndexDefinition.init(decoding:))
        else {
            guard
                let command = try await offload({
                    try Reindexing.nextCommand(
                        SearchView(reader), level: store.clusterLevel, zone: zone)
                })
            else { return false }
            try await submit(command, restoreID)
            return true
        }
        var (cursor, computed) = (state.cursor, [Task<[DerivedCommand], any Error>]())
        while ledTerm != nil, cursor != nil || !computed.isEmpty {
            while computed.count <= Self.stepsAhead, let from = cursor {
                let (records, next) = try await offload {
                    try Reindexing.records(of: reader, from: from)
                }
                cursor = next
                computed.append(
                    Task {
                        try await offload(isBackground: true) {
                            Reindexing.steps(
                                of: state.pass, definition, over: records,
                                .init(from: from, to: next))
                        }
                    })
            }
            for step in try await computed.removeFirst().value { try await submit(step, restoreID) }
        }
        return true
    }

    private func submit(_ command: DerivedCommand, _ restoreID: String) async throws {
        try Task.checkCancellation()
        _ = try await store.submit(.restore(.index(restoreID: restoreID, command)), context).get()
            .result.get()
    }
}
