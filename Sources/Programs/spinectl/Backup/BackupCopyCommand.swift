import ArgumentParser
import BackupRepository
import Foundation
import ObjectStorage
import OutgoingHTTP
import Primitives
import RecoveryRepository

/// How new or copied objects are locked.
struct LockOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "compliance, governance or none. (default: compliance in S3, none in a directory)",
            valueName: "mode"))
    var objectLock: String?

    func validate() throws {
        guard objectLock.map({ $0 == "none" || ObjectLock.Mode(rawValue: $0) != nil }) ?? true
        else {
            throw ValidationError("--object-lock is compliance, governance or none")
        }
    }

    func mode(in target: RepositoryLocation) -> ObjectLock.Mode? {
        objectLock.map(ObjectLock.Mode.init(rawValue:)) ?? (target.isDirectory ? nil : .compliance)
    }
}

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

    @OptionGroup var locking: LockOptions

    @Flag(help: "Go through all backups again, and add the objects that the copy lacks.")
    var repair = false

    private struct Result: Encodable {
        var manifests: Int
        var packs: Int
        var documents: Int
        var bytes: Int
        var lastManifest: UInt64
    }

    func validate() throws {
        try repository.refuseKeyspace(for: "backup copy")
        guard trust.identity.isEmpty else {
            throw ValidationError("`backup copy` opens no backup; omit --identity")
        }
    }

    func run() async throws {
        try await reportingFailures {
            let (source, target) = (
                try await repository.location(), try RepositoryLocation(parsing: to)
            )
            let names = [source, target].map {
                $0.isDirectory
                    ? URL(fileURLWithPath: "\($0)").resolvingSymlinksInPath().path : "\($0)"
            }
            guard source != target, !source.isDirectory || names[0] != names[1] else {
                throw ValidationError("--to is the repository itself")
            }
            let mode = locking.mode(in: target)
            let workspace = trust.workspace
            let original = try source.open(reportingTo: workspace.warn)
            let copy = try await RepositoryCopy(
                from: original,
                to: try await ChainWriter.prepare(
                    target, locking: mode != nil, retries: .patient.reporting(to: workspace.warn)),
                trust: try trust.trust(), lockMode: mode, now: .now, repairs: repair,
                workspace: workspace)
            await Pin.warnOfUncopied(in: original, workspace)
            try output.print(
                columns: [],
                rows: [
                    [
                        "copied \(copy.manifests.counting("manifest")) and \(copy.packs.counting("pack"))"
                            + (copy.documents > 0
                                ? ", and \(copy.documents.counting("document"))" : "")
                            + " (\(copy.bytes) bytes); the copy ends with manifest \(copy.last)"
                    ]
                ],
                json: Result(
                    manifests: copy.manifests, packs: copy.packs, documents: copy.documents,
                    bytes: copy.bytes,
                    lastManifest: copy.last), inSnakeCase: true)
            guard !copy.problems.isEmpty else { return }
            complain(
                "the copy is incomplete; once the source is whole again, run this command with --repair"
            )
            throw ExitCode(1)
        }
    }
}
