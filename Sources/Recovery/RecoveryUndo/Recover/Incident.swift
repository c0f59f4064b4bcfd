import BackupRepository
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository

/// The last clean moment and the attack's writes, from the operator's options and the timeline's outliers.
package struct Incident: Sendable {
    /// The parts of a `Timeline` that decide.
    package struct Evidence: Sendable {
        /// In the order of their onsets, each with the end of its interval.
        var outliers: [(outlier: Outlier, end: UTCTime)]
        var lastClean: UTCTime?
        /// The changes of the whole timeline.
        var authors: [ActorTally.Share] = []
        /// The changes from the interval of the first outlier's onset on; all of them without an outlier.
        var recent: [ActorTally.Share] = []
        var expunges: [Expunges] = []
    }

    /// One author's expunges in one keyspace. Those of retention and of a replay are not counted.
    package struct Expunges: Codable, Hashable, Sendable {
        /// nil if the archive names no author.
        package var actor: String?
        package var keyspace: String
        package var count: Int
        package var first: UTCTime
        package var last: UTCTime
    }

    package let clean: UTCTime
    /// Each rule starts after `clean`.
    package private(set) var exclusions: Exclusions
    package let damage: [String]
    package private(set) var warnings: [String] = []
    /// All that the timeline has, whether excluded or not. Within a keyspace, the highest count is first.
    package let expunges: [Expunges]

    /// The last clean moment, if the operator's options settle it.
    package static func statedMoment(_ time: UTCTime?, _ given: Exclusions) -> UTCTime? {
        let starts = given.rules.compactMap(\.from)
        return time
            ?? (starts.count == given.rules.count ? starts.min()?.adding(microseconds: -1) : nil)
    }

    /// - Parameters:
    ///   - given: replaces the exclusions that the outliers suggest, unless it is empty.
    ///   - trustedEnd: the last moment that trusted manifests can restore.
    package init(_ evidence: Evidence, time: UTCTime?, given: Exclusions, trustedEnd: UTCTime)
        throws(BackupProblem)
    {
        let stated = Self.statedMoment(time, given)
        guard stated != nil || given.rules.isEmpty || !evidence.outliers.isEmpty else {
            throw BackupProblem(
                .refused,
                "the timeline has no outlier that dates the attack; give --to-time, or --exclude NAME@FROM.."
            )
        }
        guard let found = stated ?? evidence.lastClean else {
            throw BackupProblem(
                .unreachable,
                "no moment that can be restored is known to be clean; see `spinectl backup timeline`, and give --to-time"
            )
        }
        let starts = given.rules.compactMap { $0.from?.adding(microseconds: -1) }
        let clean = time ?? starts.reduce(min(found, trustedEnd), min)
        if let early = given.rules.first(where: { ($0.from ?? $0.to).map { $0 <= clean } ?? false })
        {
            throw BackupProblem(
                .refused,
                "--exclude \(early.argument.debugDescription) includes writes up to \(clean), which would stay; give an earlier --to-time"
            )
        }
        let start = clean.adding(microseconds: 1)
        (self.clean, expunges) = (clean, evidence.expunges)
        exclusions = Exclusions(
            given.rules.map {
                var rule = $0
                rule.from = rule.from ?? start
                return rule
            }, entries: given.entries)
        let undone: [ActorTally.Share] = evidence.authors.filter { $0.undone.count > 0 }
        damage =
            Self.listed(evidence.outliers.map(\.outlier))
            + Timeline.listed(undone, "authors of undone changes") {
                "undone by an earlier revert: \($0.undone.count.counting("harmful change")) by \($0.author), first at \(UTCTime(microseconds: $0.undone.first))"
            }
        // A replay repeats neither of these, so they need no exclusion.
        let writes = evidence.outliers.filter {
            ![.keyspaceDeletion, .retention].contains($0.outlier.kind)
        }
        if given.rules.isEmpty { suggest(from: start, writes) }
        let missed: [Outlier] = writes.compactMap { outlier, _ in
            var rest = outlier
            rest.suspects.removeAll { excludes($0, at: max(outlier.onset, start)) }
            let isCovered =
                outlier.suspects.isEmpty
                ? excludes("", at: max(outlier.onset, start)) : rest.suspects.isEmpty
            return isCovered ? nil : rest
        }
        let state: String =
            given.rules.contains { $0.element != nil }
            ? "it stays in force, apart from the selected types and elements"
            : "not excluded, so it stays in force"
        warnings += Self.listed(missed).map { "\(state): \($0)" }
        // The records that a reverted attack created can make another's deletions look like a queue's.
        let hasRevert: Bool = evidence.authors.contains { $0.recovery == .revert }
        if !writes.isEmpty || !given.rules.isEmpty || hasRevert {
            warnOfLesserAuthors(evidence.recent, besides: Set(missed.flatMap(\.suspects)))
        }
        warnOfMarks(evidence.authors)
    }

    /// - Parameter name: empty for no author.
    private func excludes(_ name: String, at time: UTCTime) -> Bool {
        exclusions.excludes(actor: name.isEmpty ? nil : name, at: time)
    }

    /// Names the authors who have at least half of the harmful changes that an outlier takes, and are not excluded.
    private mutating func warnOfLesserAuthors(_ shares: [ActorTally.Share], besides: Set<String>) {
        let close = shares.filter { share in
            let rare = share[.ciphertext].count + share[.expunge].count
            let last = UTCTime(microseconds: share.harms.values.map(\.last).max() ?? 0)
            return (2 * share.harmful >= Outlier.countMin || 2 * rare >= Outlier.rareMin)
                && !share.name.isEmpty && !besides.contains(share.name)
                && !excludes(share.name, at: last)
        }
        let rules: [Exclusions.Rule] = exclusions.rules
        warnings += Timeline.listed(close, "users with harmful changes are not excluded") { share in
            let counts = share.harms.map { "\($0.key.changes): \($0.value.count)" }.sorted()
            let isNamed: Bool = rules.contains { $0.names(share.name) }
            let state: String = isNamed ? "is excluded only in part, and" : "is not excluded, but"
            return
                "\(share.author) \(state) made changes like an attack's (\(counts.joined(separator: ", "))); check them with `spinectl backup timeline --actor`"
        }
    }

    /// Marked writes are never an outlier, and a stolen user with the role `recovery` can set the mark.
    private mutating func warnOfMarks(_ shares: [ActorTally.Share]) {
        for mark in [ActorTally.Mark.revert, .replay] {
            let marked = shares.filter { $0.recovery == mark }
                .sorted { ($0.deletes, $0.writes) > ($1.deletes, $1.writes) }
            warnings += Timeline.listed(marked, "authors have writes marked as a \(mark)") {
                "marked as a \(mark), and not checked for damage: writes: \($0.writes), deletions: \($0.deletes), by \($0.author), "
                    + "from \(UTCTime(microseconds: $0.period.first)) to \(UTCTime(microseconds: $0.period.last)); check that your team ran this \(mark)"
            }
        }
        let start: UInt64 = exclusions.rules.compactMap(\.from?.microseconds).min() ?? .max
        if shares.contains(where: { $0.recovery == .revert && start < $0.period.last }) {
            warnings.append(
                "an earlier revert ran after the excluded writes began, and could not undo a forgery that they had replaced or deleted; add its exclusions to this plan, or that forgery returns"
            )
        }
        let time = clean.microseconds
        if shares.contains(where: { $0.undone.first <= time && time < $0.undone.last }) {
            warnings.append(
                "the last clean moment has damage that a later revert undid; after a restore, check that the replay has repeated that revert"
            )
        }
    }

    private mutating func suggest(from start: UTCTime, _ writes: [(outlier: Outlier, end: UTCTime)])
    {
        let authors = Set(writes.flatMap(\.outlier.suspects)).subtracting([""]).sorted()
        exclusions.rules = authors.map { .init(actor: $0, from: start) }
        let anonymous = writes.filter {
            $0.outlier.actors.isEmpty || $0.outlier.suspects.contains("")
        }
        if let first = anonymous.first, let end = anonymous.map(\.end).max() {
            exclusions.rules.append(
                .init(from: max(first.outlier.onset, start), to: max(end, start)))
            warnings.append(
                "the damage has no author, so its whole period is excluded, with any honest writes in it"
            )
        }
        if !writes.isEmpty {
            warnings.append(
                "the exclusions come from the timeline, which misses small or plausible changes; check the audit log for earlier writes and other users"
            )
        }
    }

    private static func listed(_ outliers: [Outlier]) -> [String] {
        Timeline.listed(outliers, "outliers") { outlier in
            let names = outlier.suspects.filter { !$0.isEmpty }
            return "\(outlier)" + (names.isEmpty ? "" : " by \(names.joined(separator: ", "))")
        }
    }
}

extension Outlier.Kind {
    /// The name of its single changes.
    fileprivate var changes: String {
        switch self {
        case .massDeletion: "deletions"
        case .overwrite: "destructive overwrites"
        case .expunge: "expunges"
        case .ciphertext, .leased, .keyspaceDeletion, .retention: rawValue
        }
    }
}

extension Incident.Evidence {
    package init(_ timeline: Timeline) {
        outliers = timeline.outliers.map {
            ($0, min(timeline.start(ofInterval: $0.interval + 1), timeline.to))
        }
        lastClean = timeline.lastBeforeOutliers
        authors = timeline.actors(since: 0).all
        let onset = timeline.outliers.first.map { timeline.interval(of: $0.onset) }
        recent = timeline.actors(since: onset ?? 0).shares(by: \.harmful)
        for total in timeline.totals
        where total.cells.values.contains(where: { $0[.expunge].count > 0 }) {
            let tally = timeline.actors(since: 0, in: total.keyspace)
            expunges += tally.shares { $0[.expunge].count }.map {
                Incident.Expunges(
                    actor: $0.name.isEmpty ? nil : $0.name, keyspace: total.keyspace.name,
                    count: $0[.expunge].count, first: UTCTime(microseconds: $0[.expunge].first),
                    last: UTCTime(microseconds: $0[.expunge].last))
            }
        }
    }
}

extension Exclusions.Rule {
    /// As `--exclude` takes it.
    package var argument: String {
        let times: [String] = [from, to].map { $0?.description ?? "" }
        return (actor.map { "\($0)@" } ?? "") + times.joined(separator: "..")
            + (element.map { "/\($0)" } ?? "")
    }
}
