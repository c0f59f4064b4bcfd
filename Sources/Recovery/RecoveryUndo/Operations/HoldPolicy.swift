import RecoveryAnalysis
import RecoveryRepository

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
}
