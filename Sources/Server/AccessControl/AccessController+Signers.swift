import AccessModel
import Consensus
import Cryptography
import Logging
import Primitives
import RecordModel
import StoreAPI
import Synchronization
import Threading
import WireProtocol

/// The rotation of the cluster's signing keys.
extension AccessController {
    /// A key that has never been used does not exist, and stays so.
    func rotate(_ kind: ClusterKey, onlyIfExposed: Bool = false) async throws {
        while let old = try await kind.read(.linearizable, from: store),
            old.isExposed || !onlyIfExposed
        {
            let new = try old.key().successor(at: now)
            guard try await store.write(kind.replacing(old, with: new), .system) else { continue }
            logger.notice(
                "rotated a signing key", metadata: ["key": "\(kind)", "signer": "\(new.signer)"])
            record(decision: "RotateSigner", in: .system, "\(kind): \(new.signer)")
            // The entry stays queued if the log is slow.
            _ = await audit.flush(within: .seconds(2))
            return
        }
    }

    func rotateExposedKeys() async throws {
        guard isEnabled else { return }
        for kind in ClusterKey.allCases { try await rotate(kind, onlyIfExposed: true) }
    }

    /// Until the task is cancelled. The leader completes what enabling authentication could not.
    func watchExposedKeys() async {
        let loop = LeaderLoop(every: .seconds(1)) { [store] in store.status(of: .system)?.ledTerm }
        await loop.run(remembering: UInt64?.none) { settledAt in
            let changes: UInt64 = store.changes.count
            guard isEnabled, changes != settledAt else { return }
            var count = 0
            for kind in ClusterKey.allCases
            where try await kind.read(.probe(linearizable: false), from: store)?.isExposed == true {
                count += 1
            }
            exposedKeys.store(count, ordering: .relaxed)
            if count == 0 { settledAt = changes } else { try await rotateExposedKeys() }
        } whileFollowing: {
            exposedKeys.store(0, ordering: .relaxed)
        } logFailure: {
            logger.warning(
                "failed to check or rotate the signing keys; retrying", metadata: ["cause": "\($0)"]
            )
            return true
        }
    }
}
