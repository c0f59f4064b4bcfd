import ArgumentParser
import BackupRepository
import ObjectStorage
import Primitives
import RecoveryRepository

struct BackupPinCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "pin",
        abstract: "Keep backups from being pruned, until they are unpinned.",
        discussion: "It needs no cluster and no key. `backup list` shows the pins.",
        examples: ["spinectl backup pin incident-7 --repository s3://backups/prod"])

    @Argument(help: "A name for the pin: letters, digits, '.', '_' and '-'.")
    var name: String

    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var output: OutputOptions

    @Option(
        help: ArgumentHelp("The first moment to keep. (default: the oldest)", valueName: "time"),
        transform: UTCTime.argument)
    var from: UTCTime?

    @Option(
        help: ArgumentHelp(
            "The last moment to keep. (default: future backups too)", valueName: "time"),
        transform: UTCTime.argument)
    var to: UTCTime?

    @Option(help: ArgumentHelp("Why they are kept. It is stored in clear text.", valueName: "text"))
    var reason = ""

    func validate() throws { try repository.refuseKeyspace(for: "backup pin") }

    func run() async throws {
        try await reportingFailures {
            let pin = try Pin(name: name, from: from, to: to, reason: reason)
            try await pin.place(in: try await repository.location().open(reportingTo: complain))
            try output.print(columns: [], rows: [["\(pin)"]], json: pin, inSnakeCase: true)
        }
    }
}

struct BackupUnpinCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "unpin",
        abstract: "Remove a pin, so that its backups can be pruned.",
        discussion: "Run it with the pruning role.",
        examples: ["spinectl backup unpin incident-7 --repository s3://backups/prod"])

    @Argument(help: "The pin's name, from `backup list`.")
    var name: String

    @OptionGroup var repository: RepositoryOptions
    @OptionGroup var output: OutputOptions

    func validate() throws { try repository.refuseKeyspace(for: "backup unpin") }

    func run() async throws {
        try await reportingFailures {
            let store = try await repository.location().open(reportingTo: complain)
            guard try await Pin.remove(named: name, from: store) else {
                throw BackupProblem(
                    .missing, "\(store) has no pin \(name); see `spinectl backup list`")
            }
            try output.print(
                columns: [], rows: [["removed pin \(name)"]], json: ["removed": name],
                inSnakeCase: true)
        }
    }
}
