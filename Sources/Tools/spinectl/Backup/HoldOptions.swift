import Primitives
import ArgumentParser
import RecoveryTools
import SpineClient
import WireProtocol

/// Whether a restore or revert holds the records whose protecting writes it undoes.
struct HoldOptions: ParsableArguments {
    private static let risk =
        "prescriptions can be dispensed again, and later opt-outs, restrictions and erasures are not in force; see `spinectl backup impact`"

    @Flag(
        help: "Do not hold the records whose dispensing, opt-out, restriction or erasure is undone."
    )
    var noHolds = false

    @OptionGroup var excluded: ExclusionOptions

    func validate() throws {
        guard !noHolds || excluded.isEmpty else {
            throw ValidationError(
                "--exclude and --exclude-actor choose the holds, so omit them or --no-holds")
        }
    }

    /// Warns if they are not.
    func areWanted(_ workspace: Workspace) -> Bool {
        if noHolds { workspace.warn("--no-holds: \(Self.risk)") }
        return !noHolds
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

    static func note(_ count: Int) -> String? {
        count == 0
            ? nil
            : "\(count.counting("hold")) for undone writes that protect; `spinectl backup replay` lifts holds, and `spinectl backup holds list` shows them"
    }
}
