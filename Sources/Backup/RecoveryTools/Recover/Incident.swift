import BackupRepository
import Primitives

/// The last clean moment and the attack's writes, from the operator's options and the timeline's outliers.
package struct Incident: Sendable {
    /// The parts of a `Timeline` that decide.
    package struct Evidence: Sendable {
        /// In the order of their onsets, each with the end of its interval.
        var outliers: [(outlier: Outlier, end: UTCTime)]
        var lastClean: UTCTime?
    }

    private static let listedMax = 10

    package let clean: UTCTime
    /// Each rule starts after `clean`.
    package private(set) var exclusions: Exclusions
    package let damage: [String]
    package private(set) var warnings: [String] = []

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
        self.clean = clean
        exclusions = Exclusions(
            given.rules.map { .init(actor: $0.actor, from: $0.from ?? start, to: $0.to) })
        damage = Self.listed(evidence.outliers.map(\.outlier))
        // A replay repeats neither of these, so they need no exclusion.
        let writes = evidence.outliers.filter {
            ![.keyspaceDeletion, .retention].contains($0.outlier.kind)
        }
        if given.rules.isEmpty { suggest(from: start, writes) }
        let missed = writes.map(\.outlier).filter {
            !exclusions.excludes(actor: Self.author($0), at: max($0.onset, start))
        }
        warnings += Self.listed(missed).map { "not excluded, so it stays in force: \($0)" }
    }

    private mutating func suggest(from start: UTCTime, _ writes: [(outlier: Outlier, end: UTCTime)])
    {
        let authors = Set(writes.compactMap { Self.author($0.outlier) }).sorted()
        exclusions.rules = authors.map { .init(actor: $0, from: start) }
        let anonymous = writes.filter { Self.author($0.outlier) == nil }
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

    /// Only the main author: an ordinary deletion may share the interval.
    private static func author(_ outlier: Outlier) -> String? {
        outlier.actors.first.flatMap { $0.isEmpty ? nil : $0 }
    }

    private static func listed(_ outliers: [Outlier]) -> [String] {
        outliers.prefix(listedMax).map { "\($0)" + (author($0).map { " by \($0)" } ?? "") }
            + (outliers.count > listedMax ? ["\(outliers.count - listedMax) more outliers"] : [])
    }
}

extension Incident.Evidence {
    package init(_ timeline: Timeline) {
        outliers = timeline.outliers.map {
            ($0, min(timeline.start(ofInterval: $0.interval + 1), timeline.to))
        }
        lastClean = timeline.lastClean
    }
}

extension Exclusions.Rule {
    /// As `--exclude` takes it.
    package var argument: String {
        let times: [String] = [from, to].map { $0?.description ?? "" }
        return (actor.map { "\($0)@" } ?? "") + times.joined(separator: "..")
    }
}
