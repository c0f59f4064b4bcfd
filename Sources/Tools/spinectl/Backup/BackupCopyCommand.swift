import ArgumentParser
import BackupRepository
import ObjectStorage
import Primitives
import RecoveryTools

struct BackupCopyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "copy",
        abstract: "Bring a verified second repository up to date.",
        discussion: "It needs no identity. Run it again to copy what has been added since.",
        examples: [
            #"""
            spinectl backup copy --repository s3://backups/prod --to s3://vault/prod \
            --signer signer.txt
            """#
        ])

    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var output: OutputOptions

    @Option(help: ArgumentHelp("The copy: a directory or s3://BUCKET/PREFIX.", valueName: "url"))
    var to: String

    @Option(
        help: ArgumentHelp(
            "compliance, governance or none. (default: compliance in S3, none in a directory)",
            valueName: "mode"))
    var objectLock: String?

    private struct Result: Encodable {
        var manifests: Int
        var packs: Int
        var bytes: Int
        var lastManifest: UInt64
    }

    func validate() throws {
        try repository.connection.rejectKeyspace(for: "backup copy")
        guard objectLock.map({ $0 == "none" || ObjectLock.Mode(rawValue: $0) != nil }) ?? true
        else {
            throw ValidationError("--object-lock is compliance, governance or none")
        }
        guard trust.identity.isEmpty else {
            throw ValidationError("`backup copy` opens no backup; omit --identity")
        }
    }

    func run() async throws {
        try await reportingFailures {
            let (source, target) = (
                try await repository.location(), try RepositoryLocation(parsing: to)
            )
            guard source != target else { throw ValidationError("--to is the repository itself") }
            let mode =
                objectLock.map(ObjectLock.Mode.init(rawValue:))
                ?? (target.isDirectory ? nil : .compliance)
            let workspace = trust.workspace
            let copy = try await RepositoryCopy(
                from: try source.open(reportingTo: workspace.warn),
                to: try await ChainWriter.prepare(
                    target, locking: mode != nil, retries: .patient.reporting(to: workspace.warn)),
                trust: try trust.trust(), lockMode: mode, now: .now, workspace: workspace)
            try output.print(
                columns: [],
                rows: [
                    [
                        "copied \(copy.manifests.counting("manifest")) and \(copy.packs.counting("pack")) (\(copy.bytes) bytes); the copy ends with manifest \(copy.last)"
                    ]
                ],
                json: Result(
                    manifests: copy.manifests, packs: copy.packs, bytes: copy.bytes,
                    lastManifest: copy.last), inSnakeCase: true)
            if !copy.problems.isEmpty { throw ExitCode(1) }
        }
    }
}
