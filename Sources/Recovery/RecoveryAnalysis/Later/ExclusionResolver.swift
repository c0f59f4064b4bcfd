import AccessModel
import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository

/// Matches exclusions with the archive and the audit log. It keeps only the excluded actors' writes near the given times.
struct ExclusionResolver {
    typealias Rule = Exclusions.Rule
    typealias AuditSearch = (AuditFilter, _ visit: @escaping (AuditEntry) -> Void) async throws ->
        Void

    /// A transaction without its contents.
    private struct Commit {
        var time: UTCTime
        var keyspace: KeyspaceID
        var writes: [(key: Bytes, revision: Int64)]
        /// One for each group that it wrote to.
        var rules: [Rule]

        init(_ transaction: ArchivedTransaction) {
            let time: UTCTime = transaction.time
            (self.time, keyspace) = (time, transaction.keyspace.whole)
            writes = transaction.changes.prefix(keysMax).map {
                ($0.after.key, $0.after.modRevision.rawValue)
            }
            var seen: Set<Rule> = []
            rules = transaction.changes.map {
                Rule(
                    actor: transaction.actor, from: time, to: time,
                    keyspace: ($0.group ?? transaction.keyspace).name,
                    revision: $0.after.modRevision.rawValue)
            }.filter { seen.insert($0).inserted }
        }

        var name: String { "\(rules[0].keyspace ?? "")@\(rules[0].revision ?? 0)" }
    }

    /// The longest time between a commit and its audit entry that is recognised.
    private static let delaySecondsMax: Int64 = 30
    /// A transaction without an audit entry gets a warning if it precedes a period by less.
    private static let nearSeconds: Int64 = 2
    private static let namedMax = 10
    /// Of one transaction, by which its audit entry is found.
    private static let keysMax = 64

    private let given: Exclusions
    private let workspace: Workspace
    private let unresolved: [Rule]
    private let periods: [Rule]
    /// By actor, the given times that may have come from the audit log.
    private var anchors: [String: [UTCTime]] = [:]

    init(_ given: Exclusions, workspace: Workspace) {
        (self.given, self.workspace) = (given, workspace)
        unresolved = given.rules.filter { !$0.isResolved }
        periods = given.rules.filter { $0.actor != nil && $0.revision == nil }
        for rule in periods {
            for time in [rule.from, rule.to].compactMap(\.self) {
                anchors[rule.actor ?? "", default: []].append(time)
            }
        }
        for entry in given.entries { anchors[entry.actor, default: []].append(entry.time) }
    }

    /// The moment after which the archive is needed; nil if there is nothing to look up.
    func start(in chain: Chain) -> UTCTime? {
        var times: [UTCTime] = anchors.values.compactMap { $0.min() }
        for (name, rules) in Dictionary(grouping: unresolved, by: { $0.keyspace ?? "" }) {
            let whole: String = KeyspaceID(nameOrShard: name)?.whole.name ?? name
            let revision: Int64 = rules.compactMap(\.revision).min() ?? 0
            // No group of the keyspace had reached the revision when this manifest was cut.
            let before: Chain.Entry? = chain.entries.prefix { entry in
                !entry.parts.contains {
                    $0.keyspaceName == whole && $0.revisions.upperBound >= revision
                }
            }.last
            times.append(before?.covered ?? UTCTime(microseconds: 0))
        }
        let spans: [Chain.Span] = chain.spans
        guard let first = times.min(),
            let span = spans.first(where: { first <= $0.end }) ?? spans.last
        else { return nil }
        return min(max(Self.earliest(before: first), span.start), span.end)
    }

    func resolve(among transactions: MergeReview.Transactions, audit: AuditSearch) async throws
        -> Exclusions
    {
        let near: [String: Set<UInt64>] = anchors.mapValues { times in
            Set(times.map(Self.window).flatMap { [$0 &- 1, $0, $0 + 1] })
        }
        let (wanted, givenTimes) = (Set(unresolved), Set(anchors.values.joined()))
        var (named, commits): ([Rule: [Commit]], [String: [Commit]]) = ([:], [:])
        var exact: Set<UTCTime> = []
        try await transactions { transaction in
            // The moment after a commit is how a user says "everything after that transaction".
            exact.formUnion(
                [transaction.time, transaction.time.adding(microseconds: 1)].filter(
                    givenTimes.contains))
            if let actor = transaction.actor,
                near[actor]?.contains(Self.window(transaction.time)) == true
            {
                commits[actor, default: []].append(Commit(transaction))
            }
            guard !wanted.isEmpty else { return }
            let commit = Commit(transaction)
            for part in commit.rules {
                for name in Set([part.keyspace, commit.keyspace.name]) {
                    let rule = Rule(keyspace: name, revision: part.revision)
                    if wanted.contains(rule) { named[rule, default: []].append(commit) }
                }
            }
        }
        var added: [Rule] = try unresolved.flatMap { try Self.rules(for: $0, named[$0] ?? []) }
        var extended: Set<Rule> = []
        for (actor, times) in anchors.sorted(by: { $0.key < $1.key }) {
            let entries: [Exclusions.Entry] = given.entries.filter { $0.actor == actor }
            let outside: [(period: Rule, commit: Commit)] = periods.filter { $0.actor == actor }
                .flatMap { period in
                    commits[actor, default: []].filter {
                        Self.isJustOutside($0.time, period, exact: exact)
                    }.map { (period, $0) }
                }
            guard !entries.isEmpty || !outside.isEmpty else { continue }
            let log: Log = await Log(of: actor, around: times, in: near[actor] ?? [], audit)
            if !entries.isEmpty {
                let byEntry = Dictionary(grouping: commits[actor] ?? [], by: log.entryTime)
                for entry in entries {
                    guard let found = byEntry[entry.time] else { throw log.failure(for: entry) }
                    added += found.flatMap(\.rules)
                }
            }
            added += cover(outside, of: actor, log, extending: &extended)
        }
        var seen: Set<Rule> = []
        var resolved = Exclusions(
            given.rules.filter(\.isResolved) + added.filter { seen.insert($0).inserted })
        resolved.extended = extended
        return resolved
    }

    /// The rules for the commits whose entries lie in their period. It warns of those that may have such an entry.
    private func cover(
        _ outside: [(period: Rule, commit: Commit)], of actor: String, _ log: Log,
        extending periods: inout Set<Rule>
    ) -> [Rule] {
        var (covered, unknown): ([Commit], [Commit]) = ([], [])
        for (period, commit) in outside where !given.excludes(actor: actor, at: commit.time) {
            if let time = log.entryTime(of: commit) {
                guard Exclusions([period.widened]).excludes(actor: actor, at: time) else {
                    continue
                }
                var commit: Commit = commit
                for index in commit.rules.indices { commit.rules[index].element = period.element }
                covered.append(commit)
                periods.insert(period)
            } else if let from = period.from, commit.time < from,
                from <= commit.time.adding(seconds: Self.nearSeconds)
            {
                unknown.append(commit)
            }
        }
        if !covered.isEmpty {
            workspace.note(
                "also excluded, because their audit entries lie in the period of \(actor.debugDescription): "
                    + covered.suffix(Self.namedMax).map(\.name).joined(separator: ", ")
                    + (covered.count > Self.namedMax ? " and earlier ones" : ""))
        }
        if !unknown.isEmpty {
            let flags: [String] = unknown.suffix(Self.namedMax).map {
                "--exclude-transaction \($0.name) (\($0.time))"
            }
            workspace.warn(
                "\(actor.debugDescription) committed \(unknown.count.counting("transaction")) just before the excluded period, and \(log.problem ?? "the audit log has no entry for them"). "
                    + "An audit entry's time follows its commit, so if the period is from the audit log, check the last of these: \(flags.joined(separator: ", "))"
            )
        }
        return covered.flatMap(\.rules)
    }

    private static func rules(for rule: Rule, _ commits: [Commit]) throws(BackupProblem) -> [Rule] {
        let name: String = "\(rule.keyspace ?? "")@\(rule.revision ?? 0)"
        let times: [UTCTime] = Set(commits.map(\.time)).sorted()
        guard times.count == 1 else {
            throw BackupProblem(
                .refused,
                times.isEmpty
                    ? "the archive has no transaction \(name); check the keyspace and the revision, or wait until it is archived"
                    : "\(name) names \(times.count) transactions, in different shards or partitions, at \(times.prefix(namedMax).map(\.description).joined(separator: ", ")); exclude one with --exclude NAME@TIME..TIME"
            )
        }
        return commits.flatMap(\.rules)
    }

    /// The members' clocks differ, so an entry may also precede its commit.
    private static func isJustOutside(_ time: UTCTime, _ period: Rule, exact: Set<UTCTime>) -> Bool
    {
        if let from = period.from, time < from {
            return !exact.contains(from) && earliest(before: from) <= time
        }
        guard let to = period.to, to < time else { return false }
        return !exact.contains(to) && time <= to.adding(seconds: nearSeconds)
    }

    private static func window(_ time: UTCTime) -> UInt64 {
        time.microseconds / UInt64(delaySecondsMax * 1_000_000)
    }

    private static func earliest(before time: UTCTime) -> UTCTime {
        window(time) == 0 ? UTCTime(microseconds: 0) : time.adding(seconds: -delaySecondsMax)
    }
}

extension ExclusionResolver {
    /// One actor's audit entries of writes.
    private struct Log {
        private var byKey: [Bytes: [AuditEntry]] = [:]
        private var ofRanges: [AuditEntry] = []
        private var times: Set<UTCTime> = []
        private(set) var problem: String?

        init(
            of actor: String, around anchors: [UTCTime], in windows: Set<UInt64>,
            _ search: AuditSearch
        ) async {
            var filter = AuditFilter()
            (filter.actor, filter.kinds) = (actor, [.write])
            filter.since = anchors.min().map { earliest(before: earliest(before: $0)) }
            filter.until = anchors.max()?.adding(seconds: 2 * delaySecondsMax)
            var found: [AuditEntry] = []
            do {
                try await search(filter) {
                    if windows.contains(window($0.time)) { found.append($0) }
                }
            } catch {
                problem = "the audit log cannot be read (\(error))"
            }
            for entry in found {
                times.insert(entry.time)
                if entry.keys.contains(where: { $0.end != .single }) { ofRanges.append(entry) }
                for range in entry.keys where range.end == .single {
                    byKey[range.lower, default: []].append(entry)
                }
            }
        }

        /// The first entry that names the commit's revision, or else the first after it that wrote one of its keys.
        /// A later one is another request's: a failed condition reports the current revision too.
        func entryTime(of commit: Commit) -> UTCTime? {
            var (certain, likely): ([UTCTime], [UTCTime]) = ([], [])
            for (key, revision) in commit.writes {
                for entry in byKey[key, default: []] + ofRanges
                where entry.keyspace.whole == commit.keyspace
                    && entry.keys.contains(where: { $0.contains(key) })
                {
                    let use: RecordUse? = entry.uses[key]
                    if let versions = use?.versions {
                        if versions.contains(revision) { certain.append(entry.time) }
                    } else if entry.outcome.hasPrefix("revision ") {
                        if entry.outcome == "revision \(revision)" { certain.append(entry.time) }
                    } else if entry.outcome != "refused", use?.actions != [.attempt],
                        commit.time <= entry.time
                    {
                        likely.append(entry.time)
                    }
                }
                if !certain.isEmpty { break }
            }
            return certain.min() ?? likely.min()
        }

        func failure(for entry: Exclusions.Entry) -> BackupProblem {
            let name: String = "\(entry.actor)@\(entry.time)".debugDescription
            let cause: String =
                times.contains(entry.time)
                ? "the archive has no transaction for it; it changed nothing, or is not archived yet"
                : problem
                    ?? "the audit log has no write with exactly that actor and time, or its copy in the repository lacks it yet"
            return BackupProblem(.refused, "cannot exclude the audit entry \(name): \(cause)")
        }
    }
}
