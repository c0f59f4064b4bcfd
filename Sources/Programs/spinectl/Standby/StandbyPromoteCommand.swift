import ArgumentParser
import BackupRepository
import Primitives
import RecoveryRepository
import RecoveryRestore
import RecoveryUndo
import SpineClient
import WireProtocol

/// What `promote` and `switchover` share.
struct PromotionOptions: ParsableArguments {
    @Option(help: ArgumentHelp("Where the promoted cluster's backups go.", valueName: "url"))
    var newRepository: String
    @Option(
        help: ArgumentHelp("Read the archive here. (default: the standby's copy)", valueName: "url")
    )
    var repository: String?
    @OptionGroup var locking: LockOptions
    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var output: OutputOptions

    private struct Promoted: Encodable {
        var time: UTCTime?
        var holds: Int
        var marks: Int
        var signer: String
        var pauseSeconds: Double?
    }

    mutating func validate() throws {
        connection.ignoreKeyspace(for: "standby")
        try connection.requireNamedCluster()
    }

    func operation() async throws -> PromoteOperation {
        let stored: String = try await PromoteOperation.position(of: connection, trust.workspace)
            .position.copy
        let copy = try RepositoryLocation(absolute: repository ?? stored)
        var operation = PromoteOperation(
            from: try await trust.signedReader(at: copy), on: connection,
            newRepository: try RepositoryLocation(absolute: newRepository))
        operation.lockMode = locking.mode(in: copy)
        return operation
    }

    func report(_ done: PromoteOperation.Result, pause: Duration? = nil) throws {
        let groups: [RestoredKeyspace] = done.restored.source.keyspaces
        let promoted = Promoted(
            time: done.restored.time, holds: groups.reduce(0) { $0 + $1.holds.count },
            marks: groups.reduce(0) { $0 + $1.holds.marks }, signer: done.signer,
            pauseSeconds: pause.map { $0 / .seconds(1) })
        let lines: [String?] = [
            promoted.pauseSeconds.map {
                "promoted with every write, after a pause of \(spoken($0)); the old primary is a standby"
            }
                ?? promoted.time.map {
                    "promoted as of \($0); clients must send their later writes again"
                },
            HoldOptions.note(promoted.holds), HoldOptions.note(marks: promoted.marks),
            done.restored.source.policy.map { _ in
                "the primary's users that this cluster lacked are locked until `spinectl user passwd` or `user unlock`"
            },
            "PDS creates no patients until it has a fresh block of NHS numbers",
            "the backups go to \(newRepository), with the signer \(done.signer)",
        ]
        try output.print(
            columns: [], rows: lines.compactMap { $0.map { [$0] } }, json: promoted,
            inSnakeCase: true)
        guard done.restored.lostDocuments.isEmpty else {
            throw BackupProblem(
                .missing,
                "the cluster serves, but no backup has the documents of \(done.restored.lostDocuments.resources)"
            )
        }
    }
}

struct StandbyPromoteCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "promote", abstract: "Make a standby serve, after the loss of its primary.",
        discussion:
            "It refuses while the primary's archive grows. Run the same command again after an interruption. After an attack, use `spinectl recover`.",
        examples: ["spinectl standby promote --context b --new-repository s3://b/own"])

    @Option(
        help: ArgumentHelp(
            "Every write up to this time. (default: the end of the archive)", valueName: "time"),
        transform: UTCTime.argument)
    var toTime: UTCTime?
    @Flag(help: "Promote although the primary still runs, and no client will write to both.")
    var rehearsal: Bool = false
    @OptionGroup var holding: HoldOptions
    @OptionGroup var options: PromotionOptions

    func run() async throws {
        try await reportingFailures {
            var operation: PromoteOperation = try await options.operation()
            (operation.restore.holding, operation.allowsRunningPrimary) = (
                holding.policy, rehearsal
            )
            try options.report(try await operation.failOver(to: toTime))
        }
    }
}

struct StandbySwitchoverCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "switchover",
        abstract: "Stop the primary, and promote its standby without losing a write.",
        discussion:
            "The old primary becomes a standby. Run the same command again after an interruption.",
        examples: [
            #"""
            spinectl standby switchover --context standby --from-context primary \
            --new-repository s3://standby/own
            """#
        ])

    @Option(
        help: ArgumentHelp(
            "A context that names the primary, with its own credentials.", valueName: "name"))
    var fromContext: String
    @OptionGroup var options: PromotionOptions

    func run() async throws {
        try await reportingFailures {
            var operation: PromoteOperation = try await options.operation()
            let primary: SpineClient = try options.connection.client(ofContext: fromContext)
            let (done, pause) = try await primary.closing {
                try await operation.switchOver(from: $0)
            }
            try options.report(done, pause: pause)
        }
    }
}

struct StandbyResumeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "resume",
        abstract: "Let a primary serve again after an interrupted switchover.",
        discussion:
            "It refuses if the standby's promotion has begun, since both would take writes.",
        examples: ["spinectl standby resume --context primary --standby-context standby"])

    @Option(
        help: ArgumentHelp(
            "A context that names the standby, with its own credentials.", valueName: "name"))
    var standbyContext: String?
    @Flag(help: "The standby cannot be asked, and will never start again.") var standbyIsLost:
        Bool = false
    @OptionGroup var connection: ConnectionOptions
    @OptionGroup var output: OutputOptions

    mutating func validate() throws {
        connection.ignoreKeyspace(for: "standby")
        try connection.requireNamedCluster()
        guard (standbyContext == nil) == standbyIsLost else {
            throw ValidationError("give either --standby-context or --standby-is-lost")
        }
    }

    func run() async throws {
        try await connection.runOnCluster { client in
            guard try await !Standby(client, Workspace(say: complain)).isClosed else {
                throw refusal(
                    "the cluster has become a standby, and serves only after a promotion; nothing was done"
                )
            }
            if let standbyContext {
                let isWaiting: Bool = try await connection.client(ofContext: standbyContext).closing
                {
                    let standby = try await Standby($0, Workspace(say: complain))
                    return standby.isClosed && standby.begunTarget == nil
                }
                guard isWaiting else {
                    throw refusal(
                        "\(standbyContext) is not a standby that awaits its promotion; run the switchover again to finish it; nothing was done"
                    )
                }
            }
            try await StepDown(client).permit()
            try await StepDown(client).release()
            try output.print(columns: [], rows: [["OK"]], json: ["resumed": true])
        }
    }
}
