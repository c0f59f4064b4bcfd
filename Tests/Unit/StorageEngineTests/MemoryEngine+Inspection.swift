import Synchronization

@testable import StorageEngine

extension MemoryEngine {
    /// How many batches a crash could lose.
    var unflushedBatches: Int { state.withLock { $0.unflushed.count } }

    /// What commits and flushes throw from now on, if one has failed.
    var writeFailure: StorageError? { state.withLock { $0.failure } }

    /// Reads everything that is persisted, as a compaction in the background may at any time: any
    /// damage ends commits and flushes with its error, until the engine is opened again.
    func compact() {
        state.withLock { state in
            precondition(!state.isStopped, "compact of an engine that is stopped")
            guard state.failure == nil, verifiesChecksums else { return }
            state.failure = state.disk.image.damage
        }
    }
}
