import ArgumentParser
import Cryptography
import RecoveryAnalysis
import RecoveryRepository

/// The later writes that the operator attributes to an attack.
struct ExclusionOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Treat all later writes by this user as the attack's. Repeatable.", valueName: "name"))
    var excludeActor: [String] = []

    @Option(
        help: ArgumentHelp(
            "Treat the writes of this period, or one user's in it, as the attack's. One time may be left out. `recover plan` also takes /TYPE or /TYPE.ELEMENT after it. Repeatable.",
            valueName: "[name@]from..to"), transform: { try Exclusions.Rule(parsing: $0) })
    var exclude: [Exclusions.Rule] = []

    @Option(
        help: ArgumentHelp(
            "Treat this transaction as the attack's, in all groups that it wrote to. Repeatable.",
            valueName: "keyspace@revision"), transform: { try Exclusions.Rule(transaction: $0) })
    var excludeTransaction: [Exclusions.Rule] = []

    @Option(
        help: ArgumentHelp(
            "Treat the writes of this entry of `audit search` as the attack's. Repeatable.",
            valueName: "actor@time"), transform: { try Exclusions.Entry(parsing: $0) })
    var excludeEntry: [Exclusions.Entry] = []

    @Option(
        help: ArgumentHelp(
            "A file with a KEYSPACE@REVISION or an ACTOR@TIME on each line. Repeatable.",
            valueName: "file"),
        transform: { path in
            try readFile(path, for: "--exclude-file", limit: 16 << 20) {
                try Exclusions(list: KeyText.decoded($0))
            }
        })
    var excludeFile: [Exclusions] = []

    /// As given. `Exclusions.resolved` looks up the transactions and the audit entries.
    var exclusions: Exclusions {
        let actors: [Exclusions.Rule] = excludeActor.map { .init(actor: $0) }
        return Exclusions(
            actors + exclude + excludeTransaction + excludeFile.flatMap(\.rules),
            entries: excludeEntry + excludeFile.flatMap(\.entries))
    }

    var isEmpty: Bool { exclusions.rules.isEmpty && exclusions.entries.isEmpty }

    /// For the commands that take or leave whole transactions.
    func requireWhole() throws {
        guard exclude.contains(where: { $0.element != nil }) else { return }
        throw ValidationError("only `spinectl recover plan` can exclude by type or element")
    }

    func validate() throws {
        guard !excludeActor.contains("") else {
            throw ValidationError(
                "--exclude-actor needs a name; choose writes without an author by their time, with --exclude"
            )
        }
    }
}
