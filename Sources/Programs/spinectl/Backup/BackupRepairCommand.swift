import ArgumentParser
import BackupRepository
import ObjectStorage
import OutgoingHTTP
import Primitives
import RecoveryRepository

struct BackupRepairCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "repair",
        abstract: "Replace missing and damaged objects with those of a copy.",
        discussion:
            "It reads every pack, and needs no identity. The exit code is 1 if damage remains.",
        examples: [
            #"""
            spinectl backup repair --repository s3://backups/prod \
            --from s3://vault/prod --signer signer.txt
            """#
        ])

    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var output: OutputOptions

    @Option(help: ArgumentHelp("The copy, as `backup copy` made it.", valueName: "url"))
    var from: String

    @OptionGroup var locking: LockOptions

    func validate() throws {
        try repository.refuseKeyspace(for: "backup repair")
        guard trust.identity.isEmpty else {
            throw ValidationError("`backup repair` opens no backup; omit --identity")
        }
    }

    func run() async throws {
        try await reportingFailures {
            let (target, source) = (
                try await repository.location(), try RepositoryLocation(parsing: from)
            )
            guard source != target else { throw ValidationError("--from is the repository itself") }
            let (mode, workspace) = (locking.mode(in: target), trust.workspace)
            // Fails for a mistyped directory, which `prepare` would create.
            _ = try await target.open().size(of: ChainManifest.key(1))
            let writer = try await ChainWriter.prepare(
                target, locking: mode != nil, retries: .patient.reporting(to: workspace.warn))
            let repair = try await RepositoryRepair(
                of: writer.store, from: try source.open(reportingTo: workspace.warn),
                trust: try trust.trust(), lockMode: mode, now: .now, workspace: workspace)
            let summary =
                "repaired \(repair.manifests.counting("manifest")), \(repair.packs.counting("pack")) and \(repair.otherObjects.counting("other object"))"
            try output.print(
                columns: [], rows: [[summary]] + repair.problems.map { ["PROBLEM \($0)"] },
                json: repair, inSnakeCase: true)
            if repair.manifests > 0 {
                workspace.note(
                    "the repaired manifests count as stored now; with an earlier --trusted-before, restore from the copy"
                )
            }
            if !repair.problems.isEmpty { throw ExitCode(1) }
        }
    }
}
