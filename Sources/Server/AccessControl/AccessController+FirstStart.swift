import AccessModel
import Cryptography
import Logging
import RecordModel
import StoreAPI
import WireProtocol

extension AccessController {
    private static let retryInterval: Duration = .milliseconds(200)

    /// Creates the user `root` and enables authentication, unless the cluster has ever stored a policy. One
    /// compare-and-swap does both, so founders may race and crash. It waits for a quorum.
    ///
    /// - Returns: false if `mayWait` returned false first. Clients must then not be served.
    package func secureNewCluster(rootPassword: String, mayWait: () -> Bool) async -> Bool {
        var warnAt: ContinuousClock.Instant = .now + .seconds(5)
        while cache.snapshot.modRevision == .none {
            guard mayWait() else { return false }
            do {
                // Without a leader, a read would delay a stop until its timeout.
                guard store.status(of: .system)?.leader != nil else { throw NodeError.noLeader }
                guard try await cache.confirm().get().modRevision == .none else { break }
                let (root, role) = (Policy.rootUser, BuiltInRole.root.rawValue)
                let changes: [PolicyChange] = [
                    .addUser(root, passwordHash: try await passwords.hash(rootPassword)),
                    .grantRole(user: root, role: role),
                    .enable(tokenKey: try Crypto.randomBytes(32)),
                ]
                try await apply(changes, named: "Auth/AuthEnable", .system)
            } catch {
                if .now >= warnAt {
                    warnAt = .now + .seconds(30)
                    logger.warning(
                        "clients are not served until root has been created (--initial-root-password-file); retrying",
                        metadata: ["cause": "\(EtcdError(policy: error).message)"])
                }
                try? await Task.sleep(for: Self.retryInterval)
            }
        }
        if !isEnabled {
            logger.warning(
                "--initial-root-password-file has no effect, because this cluster's users or roles have been set before; run spinectl auth enable"
            )
        }
        return true
    }
}
