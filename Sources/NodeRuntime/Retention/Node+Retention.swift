import Consensus
import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// Entries by which time passes for what keyspaces keep: the end of a hold, and ages.
extension Node {
    /// Between two looks. While a keyspace is written to, a retention by age or by revisions costs an entry
    /// each time.
    private static let retentionInterval: Duration = .seconds(5)

    /// Whoever leads a keyspace looks whether anything may go. Until the task is cancelled.
    func letGoRegularly() async {
        while (try? await Task.sleep(for: Self.retentionInterval)) != nil {
            for keyspace in stores.keyspaces where keyspace != .system {
                guard board.status(of: keyspace.group)?.role == .leader else { continue }
                let now = clock.now()
                let mayGo = await read(keyspace, linearizable: false) {
                    reader throws(RecordReadFailure) in try reader.wouldLetGo(at: now)
                }
                guard case .success(true) = mayGo else { continue }
                // Two leaders, or a repetition, do no harm: what is to go follows from the entry's stamp.
                if case .failure(let error) = await submit(.retention(.advance), to: keyspace) {
                    logger.info(
                        "what is not to be kept was not let go: \(error)",
                        metadata: ["keyspace": "\(keyspace)"])
                }
            }
        }
    }
}
