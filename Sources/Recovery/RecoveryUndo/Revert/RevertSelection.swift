import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository

/// The versions that a revert undoes.
struct RevertSelection {
    let period: ClosedRange<UTCTime>
    private let exclusions: Exclusions
    /// By actor, the start of the first rule that names the actor.
    private var suspected: [ArraySlice<UInt8>: UTCTime] = [:]

    /// - Parameter exclusions: nil selects everything that `actors` wrote in the period.
    init(_ period: ClosedRange<UTCTime>, actors: ActorFilter, excluding exclusions: Exclusions?)
        throws
    {
        try exclusions?.requireResolved()
        self.period = period
        var rules: [Exclusions.Rule] = []
        for var rule in (exclusions ?? actors.exclusions(in: period)).rules {
            let from: UTCTime = max(rule.from ?? period.lowerBound, period.lowerBound)
            if let name = rule.actor.map({ ArraySlice($0.utf8) }) {
                suspected[name] = min(suspected[name] ?? from, from)
            }
            (rule.from, rule.to) = (from, min(rule.to ?? period.upperBound, period.upperBound))
            rules.append(rule)
        }
        self.exclusions = Exclusions(rules)
    }

    func includes(_ row: RowView, in group: KeyspaceID) throws -> Bool {
        try row.microseconds >= period.lowerBound.microseconds
            && exclusions.excludes(row.decoded(), in: group)
    }

    func includes(_ transaction: ArchivedTransaction) -> Bool { exclusions.excludes(transaction) }

    /// Whether only a revert's mark keeps the row from being selected.
    func spares(_ version: RecordVersion) -> Bool {
        version.authorship.kind == .revert
            && exclusions.excludes(
                actor: version.authorship.author, at: Authorship.Origin(version).time)
    }

    /// A named actor's writes stay suspect after the period.
    func suspects(_ row: RowView) -> Bool {
        suspected[row.actor ?? []].map { $0.microseconds <= row.microseconds } == true
    }
}
