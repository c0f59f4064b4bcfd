import ArgumentParser
import BackupRepository
import Cryptography
import Foundation
import Primitives
import ProductVersion
import RecordModel
import RecoveryRepository
import RecoveryRestore
import SpineClient

/// RPC: `spine.v1.Recovery/CreateSnapshot`. Writes a recovery point of keyspaces `default` and `fhir`, each cut at one
/// revision while writes go on, and prints the manifest's SHA-256.
struct BackupCreateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Write one recovery point from this machine.",
        discussion: """
            With --recipient, the point is sealed, signed and added to a repository: a directory or \
            s3://BUCKET/PREFIX. Without it, the point is clear text, in a directory that must be new, empty, or left \
            by an interrupted run. If a node fails, the stream starts over from another endpoint. With a schedule, \
            `backup now` lets the cluster write the point.
            """,
        examples: [
            "spinectl backup create dir",
            #"""
            spinectl backup create s3://backups/prod \
            --recipient "$(age-keygen -y identity.txt)"
            """#,
        ])

    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions
    @OptionGroup var sealing: SealingOptions

    @Option(
        help: ArgumentHelp(
            "Sign with this Ed25519 key in PEM instead of the cluster's.", valueName: "file"))
    var signingKey: String?

    @Flag(help: "After the loss of a quorum: copy what one running member has applied.")
    var stale = false

    @Option(
        help: ArgumentHelp(
            "After the loss of a quorum: copy a stopped node's data directory.", valueName: "dir"))
    var dataDir: String?

    @OptionGroup var encryption: EncryptionKeyOptions

    @Flag(help: "Write a clear-text point although the cluster is encrypted at rest.")
    var allowUnencrypted = false

    @Argument(help: ArgumentHelp("Where the recovery point goes.", valueName: "dest"))
    var directory: String

    private struct Keyspace: Encodable {
        var name: String
        var revision: Int64
        var versions: UInt64
        var digest: String
    }

    private struct Answer: Encodable {
        var directory: String
        var manifestSha256: String
        var keyspaces: [Keyspace]
        var sequence: UInt64?
        var signer: String?
        var mayBeMissing: String?
    }

    private var isSealed: Bool { !sealing.recipient.isEmpty }
    private var workspace: Workspace { Workspace(say: complain) }

    mutating func validate() throws {
        connection.ignoreKeyspace(for: "backup create")
        try encryption.check(hasDataDirectory: dataDir != nil)
        guard !(stale && dataDir != nil) else {
            throw ValidationError("give only one of --stale and --data-dir")
        }
        guard
            isSealed
                || signingKey == nil && sealing.keep == nil && sealing.locking.objectLock == nil
        else {
            throw ValidationError("--signing-key, --keep and --object-lock need --recipient")
        }
        guard isSealed || !directory.contains("://") else {
            throw ValidationError("only sealed points go to a URL: give --recipient")
        }
        guard isSealed || !FileManager.default.fileExists(atPath: "\(directory)/manifests") else {
            throw ValidationError("\(directory) is a repository of sealed points: give --recipient")
        }
    }

    func run() async throws {
        try await reportingFailures {
            guard let dataDir else {
                return try await connection.run { client in
                    let sink = try makeSink(
                        stale ? .stale : .manual, signedBy: stale ? nil : client)
                    var creator = PointCreator(sink: sink, workspace: workspace)
                    creator.allowsUnencrypted = allowUnencrypted
                    do {
                        try await creator.copy(
                            from: client, isStale: stale, isConfirmed: isSealed && !stale)
                    } catch let error as SpineError
                        where error.code == .unavailable && error.grpcStatus == 14
                    {
                        if error.cause == .noLeader || error.cause == .timedOut {
                            complain(
                                stale
                                    ? "with authentication on, --stale needs a quorum too: stop a member and use --data-dir"
                                    : "if the quorum is lost for good, add --stale")
                        }
                        throw error
                    }
                    try await finish(sink, creator, missing: stale ? Self.missing(creator) : nil)
                }
            }
            let keys = try await encryption.settings()
            let sink = try makeSink(.dataDirectory, signedBy: nil)
            var creator = PointCreator(sink: sink, workspace: workspace)
            creator.allowsUnencrypted = allowUnencrypted
            let unconfirmed = try await creator.copy(fromStoppedNode: dataDir, encryption: keys)
            let extra =
                unconfirmed == 0
                ? ""
                : "; its last \(unconfirmed) log entries are included, although it did not know them to be committed"
            try await finish(sink, creator, missing: Self.missing(creator) + extra)
        }
    }

    private static func missing(_ creator: PointCreator) -> String {
        "this is one member's state, and writes that it had not received may be missing: "
            + creator.keyspaces.map { "in \($0.name) after revision \($0.revision) (\($0.newest))" }
            .joined(separator: ", ")
    }

    private func makeSink(_ origin: ChainManifest.Origin, signedBy cluster: SpineClient?) throws
        -> any PointSink
    {
        guard isSealed else {
            return DirectorySink(
                path: directory, productVersion: "spinectl \(ProductVersion.number)",
                workspace: workspace)
        }
        let location = try RepositoryLocation(parsing: directory)
        let given = try signingKey.map {
            try readFile($0, for: "--signing-key") { try SigningKey.parse(file: $0) }
        }
        let oneTime = try SigningKey.generate()
        return RepositorySink(
            location, policy: try sealing.policy(for: location), origin: origin,
            workspace: workspace
        ) {
            content in
            if let given { return try await given.signing(content) }
            if let signed = try await cluster?.sign(manifest: content),
                let signer = Signer(parsing: signed.signer)
            {
                return (signer, signed.signature, try KeySuccession(decoding: signed.succession))
            }
            complain("warning: signing with a one-time key; note the signer, or give --signing-key")
            return try await oneTime.signing(content)
        }
    }

    private func finish(_ sink: any PointSink, _ creator: PointCreator, missing: String?)
        async throws
    {
        let manifest = try await sink.finish(policy: creator.policy, settings: creator.settings)
        let stored = (sink as? RepositorySink)?.stored
        if let missing { workspace.warn(missing) }
        let keyspaces = creator.keyspaces.map {
            Keyspace(
                name: $0.name, revision: $0.revision.rawValue, versions: $0.versions,
                digest: "\($0.digest)")
        }
        try output.print(
            columns: ["KEYSPACE", "REVISION", "VERSIONS"],
            rows: keyspaces.map { [$0.name, "\($0.revision)", "\($0.versions)"] }
                + (stored.map { [["point \($0.manifest.sequence)"], ["signer \($0.signer)"]] } ?? [])
                + [["manifest sha256 \(manifest)"]],
            json: Answer(
                directory: directory, manifestSha256: manifest, keyspaces: keyspaces,
                sequence: stored?.manifest.sequence,
                signer: stored?.signer.description, mayBeMissing: missing), inSnakeCase: true)
    }
}
