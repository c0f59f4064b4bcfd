import ArgumentParser
import BackupRepository
import Primitives
import RecoveryUndo

struct RecoverPlanCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "plan",
        abstract: "Check keys and rights, pin the backups, find the damage and write a plan.",
        discussion: """
            If the cluster is the source of the backups, the plan reverts the damage in place. If it is empty, the plan \
            restores into it and replays the later writes. Without exclusions, those of the timeline's outliers are \
            left out. An exclusion that ends with /TYPE or /TYPE.ELEMENT undoes only those changes, and keeps later \
            ones. The cluster is not changed.
            """,
        examples: [
            #"""
            spinectl recover plan incident --endpoints db:2379 \
            --identity identity.txt --signer signer.txt
            """#,
            #"""
            spinectl recover plan incident --endpoints new:2379 \
            --identity identity.txt --signer signer.txt \
            --repository s3://backups/prod --new-repository s3://backups/prod-2 \
            --trusted-before 2026-03-01T09:30:00Z
            """#,
            #"""
            spinectl recover plan incident --context old \
            --exclude registry@2026-03-01T09:30:00Z../Patient.birthDate
            """#,
        ])

    @OptionGroup var place: RecoveryDirectoryArgument
    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var trust: TrustOptions
    @OptionGroup var exclusions: ExclusionOptions
    @OptionGroup var output: OutputOptions

    @Option(
        help: ArgumentHelp(
            "The last clean moment. (default: just before the first exclusion or outlier)",
            valueName: "time"),
        transform: UTCTime.argument)
    var toTime: UTCTime?

    @Option(
        help: ArgumentHelp(
            "Where backups go afterwards, if the cluster has none enabled. A restored cluster needs its own.",
            valueName: "url"))
    var newRepository: String?

    @Flag(help: "Restore the backups of an encrypted cluster into one without encryption.")
    var allowUnencrypted = false

    func validate() throws {
        try repository.connection.validateForRecovery()
    }

    func run() async throws {
        try await reportingFailures {
            guard try !trust.signerKeys().isEmpty else {
                throw ValidationError(
                    "give --signer: without it, anybody could have written the backups")
            }
            _ = try trust.identities()
            let directory = place.directory
            try directory.create()
            try await place.exclusively {
                var planner = RecoveryPlanner(
                    from: try await trust.reader(at: repository.location), on: repository.connection
                )
                (planner.toTime, planner.exclusions) = (toTime, exclusions.exclusions)
                (planner.newRepository, planner.allowsUnencrypted) = (
                    newRepository, allowUnencrypted
                )
                planner.options = repository.connection.arguments(identities: trust.identity)
                try await planner.writePlan(into: directory)
                try RecoverCommand.show(directory, output)
                complain(
                    "next, a second person reads \(directory[.planPage]) and runs `spinectl recover approve \(directory.path)`"
                )
            }
        }
    }
}

extension ConnectionOptions {
    func validateForRecovery() throws {
        guard namedKeyspace == nil else {
            throw ValidationError(
                "`recover` covers all keyspaces, so it takes no --keyspace; for one, use `backup restore` or `backup revert`"
            )
        }
        try requireNamedCluster()
    }
}
