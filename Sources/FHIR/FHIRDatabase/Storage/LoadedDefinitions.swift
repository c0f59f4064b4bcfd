import FHIRProfiles
import Primitives
import RecordModel
import RecordStore
import Synchronization

/// Compiled profiles and terminology, with the keys of the stored resources that they came from.
///
/// `$expunge` leaves no change in the log, so each node detects it by looking for these keys.
final class LoadedDefinitions: Sendable {
    private struct State {
        var keys: Set<Bytes> = []
        /// All keys existed at this index.
        var checkedAt: LogIndex?
    }

    let cache = ProfileCache()
    private let state = Mutex(State())

    /// Call it before the definition is compiled into the cache.
    func add(_ key: Bytes) {
        state.withLock { if $0.keys.insert(key).inserted { $0.checkedAt = nil } }
    }

    func areAllStored(in reader: RecordReader) throws(RecordReadFailure) -> Bool {
        let known = state.withLock { $0 }
        guard known.checkedAt != reader.appliedIndex else { return true }
        for key in known.keys where try reader.keys(in: .key(key), limit: 1).isEmpty {
            return false
        }
        state.withLock {
            if $0.keys.count == known.keys.count { $0.checkedAt = reader.appliedIndex }
        }
        return true
    }
}
