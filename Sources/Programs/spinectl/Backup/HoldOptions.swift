import Primitives
import ArgumentParser
import RecoveryUndo

/// Whether a restore or revert holds the records whose protecting writes it undoes.
struct HoldOptions: ParsableArguments {
    @Flag(
        help: "Do not hold the records whose dispensing, opt-out, restriction or erasure is undone."
    )
    var noHolds = false

    @OptionGroup var excluded: ExclusionOptions

    func validate() throws {
        try excluded.requireWhole()
        guard !noHolds || excluded.isEmpty else {
            throw ValidationError(
                "--exclude and --exclude-actor choose the holds, so omit them or --no-holds")
        }
    }

    var policy: HoldPolicy { HoldPolicy(placesHolds: !noHolds, excluding: excluded.exclusions) }

    static func note(marks count: Int) -> String? {
        count == 0
            ? nil
            : "\(count.counting("mark")) for undone writes, whose patients' records say that they are out of date until `spinectl backup replay` or `spinectl backup holds clear --marks`"
    }

    static func note(_ count: Int) -> String? {
        count == 0
            ? nil
            : "\(count.counting("hold")) for undone writes that protect; `spinectl backup replay` lifts holds, and `spinectl backup holds list` shows them"
    }
}
