import ArgumentParser
import RecoveryAnalysis

/// `--actor`, for the commands that examine or undo damage.
struct ActorOptions: ParsableArguments {
    @Option(
        name: .customLong("actor"),
        help: ArgumentHelp(
            "Only changes by this user, or by no user if it is ''. Repeatable.", valueName: "name"))
    var names: [String] = []

    var filter: ActorFilter { ActorFilter(names) }
}

/// The first few of a list of actors, safe to print in a table.
func display(actors: [String]) -> String {
    let shown = actors.prefix(3).map { printable($0) }
    let more = actors.count > shown.count ? ["and \(actors.count - shown.count) more"] : []
    return (shown + more).joined(separator: ", ")
}
