import ArgumentParser
import RecoveryTools

/// The later writes that the operator attributes to an attack.
struct ExclusionOptions: ParsableArguments {
    @Option(
        help: ArgumentHelp(
            "Treat all later writes by this user as the attack's. Repeatable.", valueName: "name"))
    var excludeActor: [String] = []

    @Option(
        help: ArgumentHelp(
            "Treat the writes of this period, or one user's in it, as the attack's. One time may be left out. Repeatable.",
            valueName: "[name@]from..to"), transform: { try Exclusions.Rule(parsing: $0) })
    var exclude: [Exclusions.Rule] = []

    var exclusions: Exclusions { Exclusions(excludeActor.map { .init(actor: $0) } + exclude) }
    var isEmpty: Bool { excludeActor.isEmpty && exclude.isEmpty }

    func validate() throws {
        guard !excludeActor.contains("") else {
            throw ValidationError(
                "--exclude-actor needs a name; choose writes without an author by their time, with --exclude"
            )
        }
    }
}
