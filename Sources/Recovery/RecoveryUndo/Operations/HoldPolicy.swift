import Primitives
import RecoveryAnalysis
import RecoveryRepository
import SpineClient
import WireProtocol

/// Whether a restore or revert holds the records whose protecting writes it undoes.
package struct HoldPolicy: Sendable {
    private static let risk =
        "prescriptions can be dispensed again, later opt-outs, restrictions, erasures and unmerges are not in force, records do not say that they are out of date, and after a restore a later block of NHS numbers can be assigned again and later revocations of prescribers are forgotten; see `spinectl backup impact`"

    package var placesHolds: Bool
    /// These writes get no hold.
    package var exclusions: Exclusions

    package init(placesHolds: Bool = true, excluding exclusions: Exclusions = Exclusions()) {
        (self.placesHolds, self.exclusions) = (placesHolds, exclusions)
    }

    /// Warns if they are not.
    func areWanted(_ workspace: Workspace) -> Bool {
        if !placesHolds { workspace.warn("--no-holds: \(Self.risk)") }
        return placesHolds
    }

    /// Warns if the cluster cannot enforce holds.
    ///
    /// - Parameter patience: a new cluster reaches its level moments after its first election.
    static func areSupported(
        _ count: Int, by client: SpineClient, within patience: Duration = .zero,
        _ workspace: Workspace
    ) async throws -> Bool {
        let deadline = ContinuousClock.now + patience
        while try await client.upgradeStatus().level < 4 {
            guard ContinuousClock.now < deadline else {
                workspace.warn(
                    "NO HOLDS ARE PLACED for \(count.counting("protecting write")), because the cluster is below level 4 (spinectl upgrade status): \(risk)"
                )
                return false
            }
            try await Task.sleep(for: .milliseconds(100))
        }
        return true
    }
}
