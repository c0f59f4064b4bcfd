import ArgumentParser
import Foundation
import Primitives
import RecoveryTools

/// The command lines of a plan's steps.
struct RecoveryVerbs {
    struct Restored: Decodable {
        var name, digest: String
        var versions: Int
        var resumedRevision: UInt64
    }

    struct Reverted: Decodable {
        var plan: String
        var restored, deleted, amended, kept, unchanged, orphaned: Int
        var heldSubscriptions: [String]
        var directoryWarnings: [String]?

        var written: Int { restored + deleted + amended }
    }

    private static let keptListedMax = 100_000

    var plan: RecoveryPlan
    let directory: RecoveryDirectory
    let connection: ConnectionOptions
    let identity: [String]
    let scratchDir: String?

    var trust: [String] {
        Subcommand.repeated("identity", identity) + Subcommand.repeated("signer", plan.signers)
            + Subcommand.repeated("distrust", plan.distrusted)
            + Subcommand.options([
                "trusted-before": plan.trustedBefore?.description, "scratch-dir": scratchDir,
            ])
    }

    private var repository: [String] { ["--repository=\(plan.repository)"] + trust }

    private var cluster: [String] {
        Subcommand.options([
            "endpoints": connection.namedEndpoints, "context": connection.namedContext,
            "timeout": "\(connection.timeout)", "cacert": connection.cacert,
            "cert": connection.cert,
            "key": connection.key, "credentials": connection.credentials,
        ])
    }

    private var excluded: [String] {
        Subcommand.repeated("exclude", plan.exclusions.map(\.argument))
    }

    private var unheld: [String] {
        Subcommand.repeated("exclude", plan.unheld.rules.map(\.argument))
    }

    private var period: [String] {
        let (from, to, actors) = plan.reverted
        return ["--from=\(from)", "--to=\(to)"] + Subcommand.repeated("actor", actors)
    }

    func impact() async throws -> ImpactReport {
        let undone = plan.method == .restore ? ["--to-time=\(plan.clean)"] + excluded : period
        return try await BackupImpactCommand.parse(repository + undone).report()
    }

    func restore(adminPasswordFile: String?) async throws -> [Restored] {
        try Subcommand.decode(
            try await Subcommand.run(
                SnapshotRestoreCommand.self, trust, cluster, unheld,
                Subcommand.options([
                    "to-time": "\(plan.clean)", "holds-until": "\(plan.until)",
                    "admin-password-file": adminPasswordFile,
                ]),
                ["--", plan.repository], adjusting: { $0.acceptsFinished = true }))
    }

    /// Without `--plan`: in a busy cluster, some record always changes before the approval, and is then kept.
    func revert(isDryRun: Bool) async throws -> Reverted {
        let output = try await Subcommand.run(
            BackupRevertCommand.self, repository, cluster, period,
            plan.steps.contains(.replay) ? unheld : [],
            isDryRun ? ["--dry-run", "--limit=0"] : ["--limit=\(Self.keptListedMax)"])
        if !isDryRun { try directory.write(Bytes(output), to: .kept) }
        return try Subcommand.decode(output)
    }

    func replay() async throws -> Replay.Summary {
        try Subcommand.decode(
            try await Subcommand.run(
                BackupReplayCommand.self, repository, cluster, excluded,
                Subcommand.options([
                    "after": "\(plan.clean)", "until": "\(plan.until)", "plan": plan.replayPlan,
                    "out": directory[.review],
                ])))
    }

    func holdCount() async throws -> Int {
        struct Listed: Decodable { var total: Int }
        let listed: Listed = try Subcommand.decode(
            try await Subcommand.run(BackupHoldsCommand.List.self, cluster))
        return listed.total
    }

    func release() async throws { try await Subcommand.run(SnapshotReleaseCommand.self, cluster) }

    func enableBackups() async throws {
        try await Subcommand.run(
            BackupEnableCommand.self, cluster, Subcommand.repeated("recipient", plan.recipients),
            ["--repository=\(plan.newRepository)", "--keep=\(plan.keepSeconds)s"])
    }
}
