import ArgumentParser
import BackupRepository
import Foundation
import ObjectStorage
import Primitives
import RecoveryRepository
import RecoveryRestore
import SpineClient
import WireProtocol

struct StandbyCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "standby", abstract: "Keep a second cluster ready to take over.",
        examples: ["spinectl standby promote --context b --new-repository s3://b/own"],
        subcommands: [
            StandbyFollowCommand.self, StandbyPromoteCommand.self, StandbySwitchoverCommand.self,
            StandbyResumeCommand.self, StandbyRejoinCommand.self,
        ])
}

struct StandbyFollowCommand: AsyncParsableCommand {
    private static let pollInterval: Duration = .milliseconds(500)
    private static let retryInterval: Duration = .seconds(2)

    static let configuration = CommandConfiguration(
        commandName: "follow",
        abstract: "Apply a primary's archive to an empty cluster or a standby, continuously.",
        discussion:
            "It retries every failure, and waits while the cluster serves. The cluster serves no records until it is promoted.",
        examples: [
            #"""
            spinectl standby follow s3://backups/prod --copy s3://standby/prod \
            --endpoints standby:2379 --identity standby.txt --signer signer.txt
            """#
        ])

    @Argument(
        help: ArgumentHelp("The primary's repository, which is only read.", valueName: "repository")
    )
    var source: String
    @Option(
        help: ArgumentHelp(
            "The standby's own copy of it: a directory or s3://BUCKET/PREFIX.", valueName: "url"))
    var copy: String
    @Option(help: "Stay this far behind, such as 24h. The copy stays current.")
    var delay: TimeSpan?
    @Flag(help: "Apply what is due, and exit.")
    var once = false
    @Flag(help: "With --once: replace all records, also by those of another primary.")
    var startOver = false
    @Flag(help: "Follow an encrypted cluster without encryption.")
    var allowUnencrypted = false
    @OptionGroup var locking: LockOptions
    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var output: OutputOptions

    mutating func validate() throws {
        connection.ignoreKeyspace(for: "standby")
        try connection.requireNamedCluster()
        guard once || !startOver else {
            throw ValidationError(
                "--start-over needs --once, or every restart would load the standby again")
        }
        guard trust.trustedBefore == nil else {
            throw ValidationError(
                "a follower takes no --trusted-before; give it to `spinectl recover plan`")
        }
    }

    func run() async throws {
        try await reportingFailures {
            let (source, copy) = (
                try RepositoryLocation(absolute: source), try RepositoryLocation(absolute: copy)
            )
            guard source != copy else {
                throw ValidationError("--copy is the primary's repository itself")
            }
            let reader: BackupReader = try await trust.signedReader(at: copy)
            try await connection.runOnCluster { client in
                let follower = StandbyFollower(from: source, through: reader, into: client)
                (follower.delaySeconds, follower.lockMode) = (
                    delay?.seconds ?? 0, locking.mode(in: copy)
                )
                follower.allowsUnencrypted = allowUnencrypted
                if startOver { try await follower.startOver() }
                guard once else { return try await follow(follower) }
                let state = StandbyState(try await follower.catchUp(), at: .now)
                try output.print(
                    columns: [], rows: [[state.description]], json: state, inSnakeCase: true)
            }
        }
    }

    private func follow(_ follower: StandbyFollower) async throws {
        var failure: String? = ""
        while true {
            do {
                let position: Spine_V1_StandbyPosition = try await TaskScope.run {
                    try await follower.catchUp()
                }
                if exchange(&failure, with: nil) != nil {
                    complain(StandbyState(position, at: .now).description)
                }
            } catch {
                try Task.checkCancellation()
                let cause: String = (error as? SpineError)?.explained ?? "\(error)"
                if exchange(&failure, with: cause) != cause {
                    complain("not following, and retrying: \(cause)")
                }
            }
            try await Task.sleep(for: failure == nil ? Self.pollInterval : Self.retryInterval)
        }
    }
}

/// A standby's position, as `status` and the follower print it.
struct StandbyState: Encodable, CustomStringConvertible {
    var source: String
    var copy: String
    var appliedThrough: UTCTime?
    var copiedThrough: UTCTime?
    var lagSeconds: Double?
    var delaySeconds: Int64
    var failure: String?

    init(_ wire: Spine_V1_StandbyPosition, at now: UTCTime) {
        (source, copy, delaySeconds) = (wire.source, wire.copy, wire.delaySeconds)
        appliedThrough = wire.throughUs == 0 ? nil : UTCTime(microseconds: wire.throughUs)
        copiedThrough = wire.fetchedUs == 0 ? nil : UTCTime(microseconds: wire.fetchedUs)
        lagSeconds = appliedThrough.map { max(0, now.seconds(since: $0)) }
        failure = wire.failure.isEmpty ? nil : wire.failure
    }

    var description: String {
        var text: String = "standby: not loaded yet"
        if let appliedThrough, let lagSeconds {
            text = "standby: applied through \(appliedThrough), \(spoken(lagSeconds)) behind"
        }
        if delaySeconds > 0, let copiedThrough {
            text +=
                " with a delay of \(TimeSpan(duration: .seconds(delaySeconds))); copied through \(copiedThrough)"
        }
        return escaped(text + (failure.map { "; the follower has failed: \($0)" } ?? ""))
    }
}

extension RepositoryLocation {
    /// A standby stores it for commands that run in other directories.
    init(absolute text: String) throws {
        try self.init(parsing: text)
        if isDirectory { self = .directory(URL(fileURLWithPath: description).standardized.path) }
    }
}

extension TrustOptions {
    /// For the verbs of a standby, which nobody watches while they trust the archive.
    func signedReader(at location: RepositoryLocation) async throws -> BackupReader {
        guard try !signerKeys().isEmpty else {
            throw ValidationError("give --signer, with the key that signs the backups")
        }
        return BackupReader(
            location, trust: try trust(), identities: try identities(),
            workspace: workspace.withoutRepeats())
    }
}
