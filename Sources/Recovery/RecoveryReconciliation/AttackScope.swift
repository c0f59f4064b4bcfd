import Primitives
import RecordModel
import RecoveryRepository

/// The reconciliation's own reading of a plan's exclusion rules.
struct AttackScope {
    /// How long before its period an excluded actor's write is doubtful. It also covers the difference between the time of
    /// a commit and that of its audit entry.
    static let marginSeconds: Int64 = 5

    private struct Period {
        /// Empty for writes without an author; nil for everybody's.
        var author: Bytes?
        var times: ClosedRange<UTCTime>

        func includes(_ name: Bytes, _ time: UTCTime) -> Bool {
            author ?? name == name && times.contains(time)
        }
    }

    /// Earlier versions matter only as the state that later ones replace.
    let horizon: UTCTime
    private var periods: [Period] = []
    /// The rules for single moments, of which a plan may have thousands.
    private var moments: [UTCTime: [ExclusionRule]] = [:]
    private var names: Set<Bytes> = []

    init(_ rules: [ExclusionRule], after clean: UTCTime) {
        horizon = rules.compactMap(\.from).reduce(clean, min).adding(seconds: -Self.marginSeconds)
        for rule in rules {
            let author: Bytes? = rule.actor.map { Bytes($0.utf8) }
            let from: UTCTime = rule.from ?? clean.adding(microseconds: 1)
            let to: UTCTime = rule.to ?? UTCTime(microseconds: .max)
            if let author, !author.isEmpty { names.insert(author) }
            if from == to {
                moments[from, default: []].append(rule)
            } else if from < to {
                periods.append(Period(author: author, times: from...to))
            }
        }
    }

    /// A replayed version stands for its original. A revert's version is covered only by a rule that names its author or
    /// its transaction.
    func covers(_ version: RecordVersion, in group: KeyspaceID) -> Bool {
        let authorship: Authorship = version.authorship
        let author = Bytes((authorship.author ?? "").utf8)
        let own = Authorship.Origin(version)
        let written: Authorship.Origin = authorship.first ?? own
        let needsName: Bool = authorship.kind == .revert
        func names(_ origin: Authorship.Origin, _ rule: ExclusionRule) -> Bool {
            guard rule.actor?.utf8.elementsEqual(author) != false else { return false }
            guard let revision = rule.revision else {
                return origin == written && (rule.actor != nil || !needsName)
            }
            let named: KeyspaceID? = rule.keyspace.flatMap { KeyspaceID(nameOrShard: $0) }
            guard named?.whole == group.whole else { return false }
            // The parts of a transaction across groups share only their time.
            return version.transaction != nil || origin.revision == .none
                || origin.revision.rawValue == revision && (named == group || origin != own)
        }
        return periods.contains {
            $0.includes(author, written.time) && ($0.author != nil || !needsName)
        }
            || [own, written].contains { origin in
                moments[origin.time]?.contains { names(origin, $0) } == true
            }
    }

    /// Whether a period of this author starts within the margin after the time.
    func startsSoon(after time: UTCTime, for author: String?) -> Bool {
        guard let name = author.map({ Bytes($0.utf8) }), names.contains(name) else { return false }
        let end: UTCTime = time.adding(seconds: Self.marginSeconds)
        return periods.contains {
            $0.author == name && time < $0.times.lowerBound && $0.times.lowerBound <= end
        }
    }

    /// For an entry of the audit log. Only a period with the actor's name counts.
    func covers(actor: String, at time: UTCTime) -> Bool {
        let name = Bytes(actor.utf8)
        let earlier: UTCTime = time.adding(seconds: -Self.marginSeconds)
        return periods.contains {
            $0.author == name && ($0.times.contains(time) || $0.times.contains(earlier))
        }
    }

    /// Whether everybody's writes at that time are excluded.
    func coversEverybody(at time: UTCTime) -> Bool {
        periods.contains { $0.author == nil && $0.times.contains(time) }
    }

    /// Whether some rule names the actor, whatever its period is.
    func names(_ actor: String?) -> Bool { actor.map { names.contains(Bytes($0.utf8)) } == true }
}
