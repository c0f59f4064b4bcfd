import AccessModel
import BackupRepository
import Cryptography
import Primitives
import RecoveryReconciliation
import RecoveryRepository
import RecoveryRestore

extension RestorePlan {
    /// The users of tokens that are locked at the trusted end of the archive, and then those at its untrusted end. A lock
    /// usually follows the break-in, and a forged one only withholds.
    func lastLocks(in chain: Chain, identities: [AgeIdentity], workspace: Workspace) async throws
        -> [String]
    {
        let trusted: [String] =
            try await lastPolicy(in: chain, identities: identities)?.lockedSubjects ?? []
        do {
            let whole: Chain = try await chain.withUntrusted(workspace: workspace)
            let last: [String] =
                try await lastPolicy(in: whole, identities: identities)?.lockedSubjects ?? []
            return trusted + last.prefix(Policy.lockedSubjectsMax).filter { !trusted.contains($0) }
        } catch {
            // An intruder must not be able to stop the restore with an unreadable policy.
            try Task.checkCancellation()
            workspace.warn("the locks that were placed after the break-in cannot be read: \(error)")
            return trusted
        }
    }
}

extension RecoveryPlan {
    /// The users of tokens that an exclusion names.
    var excludedSubjects: [String] {
        Set(exclusions.compactMap(\.actor)).filter(Policy.isTokenSubject).sorted()
    }

    /// For one of `excludedSubjects` that is not locked.
    static func lockTask(of subject: String) -> String {
        "\(subject) has excluded writes and is not locked; unless its tokens are safe, run \(AdministrativeFact.command(["user", "lock", subject])) on the recovered cluster before clients return"
    }

    /// One for each of `excludedSubjects` that is not among these.
    func lockTasks(locked: [String]) -> [String] {
        excludedSubjects.filter { !locked.contains($0) }.map(Self.lockTask)
    }
}
