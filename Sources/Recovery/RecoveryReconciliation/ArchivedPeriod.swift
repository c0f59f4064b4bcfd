import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

/// The manifests from a plan's clean moment to its end.
struct ArchivedPeriod {
    /// In order, and at least one. There are several only if the archive has a break.
    let spans: [(plan: RestorePlan, chain: Chain, start: UTCTime)]
    /// The first span, cut at the clean moment, and the last one, cut at the plan's end.
    let atClean, atEnd: RestorePlan
    /// The last manifest before the clean moment, and the first that reaches the plan's end.
    let first, last: Chain.Entry
    /// Those that the manifests show. A break between two spans may hide others.
    private(set) var gaps: [Account.Gap] = []

    /// Runs `body` again without a manifest whose packs it cannot read, which leaves a gap.
    static func reading<Value>(
        for task: Reconciliation, _ body: (ArchivedPeriod) async throws -> Value
    ) async throws -> Value {
        var trusted: Chain = task.chain.beforeFork()
        var all: Chain = trusted
        var problems: [(sequence: UInt64, problem: BackupProblem)] = task.chain.problems
        if trusted.trust.trustedBefore != nil || !trusted.trust.keys.distrusted.isEmpty {
            all = try await Chain(
                reading: trusted.store, trust: Trust(signers: trusted.trust.signers),
                workspace: task.workspace, ranges: trusted.ranges)
            (problems, all) = (all.problems, all.beforeFork())
        }
        while true {
            let period = try ArchivedPeriod(task.scope, trusted: trusted, all: all, problems)
            do { return try await body(period) } catch let problem as BackupProblem {
                var rest: Chain? = all.entries.first { $0.key == problem.object }.map {
                    all.omitting(manifests: [$0.sequence])
                }
                if rest == nil, !problem.object.isEmpty {
                    rest = try await all.omitting(pack: problem.object)
                }
                guard let rest, problem.kind != .wrongKey, !rest.spans.isEmpty else {
                    throw problem
                }
                let lost: Set<UInt64> = Set(all.entries.map(\.sequence))
                    .subtracting(rest.entries.map(\.sequence))
                (all, trusted) = (rest, trusted.omitting(manifests: lost))
                problems += lost.sorted().map { ($0, problem) }
            }
        }
    }

    private init(
        _ scope: Reconciliation.Scope, trusted: Chain, all: Chain,
        _ problems: [(sequence: UInt64, problem: BackupProblem)]
    ) throws {
        func route(_ chain: Chain) throws -> [(span: Chain.Span, chain: Chain)] {
            // An earlier point is from before the cluster's restore.
            let first: Chain.Span? = chain.spans.first { $0.start == scope.backupsBegin }
            var spans: [Chain.Span] = try chain.route(
                from: first?.point.covered ?? scope.clean, to: nil)
            while spans.count > 1, spans[1].start <= scope.clean, spans[0].end < scope.clean {
                spans.removeFirst()
            }
            return spans.map { ($0, chain) }
        }
        // The state at the clean moment must not come from an untrusted point.
        var found: [(span: Chain.Span, chain: Chain)] = try route(trusted)
        if all.entries.count > trusted.entries.count {
            let wider: [(span: Chain.Span, chain: Chain)] = try route(all)
            if wider[0].span.point.sha256 == found[0].span.point.sha256 { found = [] }
            found += wider
        }
        var used: [(span: Chain.Span, chain: Chain)] = [found[0]]
        for next in found.dropFirst() {
            let reached: Chain.Span = used[used.count - 1].span
            guard reached.end < scope.until, reached.end < next.span.end,
                next.span.point.cluster == reached.point.cluster
            else { continue }
            used.append(next)
        }
        spans = used.map { span, chain in
            var plan = RestorePlan(span, chain)
            (plan.keepsErased, plan.allowsPartialTransactions) = (true, true)
            return (plan, chain, span.start)
        }
        var (early, late) = (spans[0].plan, spans[spans.count - 1].plan)
        (early.cutTime, early.time) = (scope.clean, scope.clean)
        (late.cutTime, late.time) = (scope.until, scope.until)
        (atClean, atEnd, first) = (early, late, early.division.last)
        let manifests: [Chain.Entry] = [late.point] + late.segments
        last = manifests.first { $0.complete >= scope.until } ?? manifests[manifests.count - 1]

        if scope.backupsBegin ?? scope.clean < spans[0].start {
            gaps.append(
                Account.Gap(
                    from: scope.clean, to: spans[0].start,
                    reason: "no readable recovery point is early enough"))
        }
        for (name, parts) in Dictionary(
            grouping: last.parts.filter(\.isStalled), by: \.keyspaceName
        )
        .sorted(by: { $0.key < $1.key }) {
            guard let from = parts.map(\.covered).min(), from < last.covered else { continue }
            gaps.append(Account.Gap(from: from, keyspace: name, reason: "its archive had stalled"))
        }
        let end: Chain.Span = used[used.count - 1].span
        let newest: UInt64 = manifests.map(\.sequence).max() ?? 0
        // A restored cluster may continue the repository under a key that the plan does not know.
        let problem: BackupProblem? = problems.first {
            $0.sequence > newest && $0.problem.kind != .unknownSigner
        }?.problem
        if let problem = problem ?? all.lostTail, end.end <= scope.until {
            gaps.append(Account.Gap(from: end.end, reason: "\(problem)"))
        } else if let text = all.doubtfulTail, end.end <= scope.until {
            gaps.append(Account.Gap(from: end.end, reason: text))
        } else if max(end.end, end.lastCut, last.lastWrite) < scope.until {
            gaps.append(
                Account.Gap(from: end.end, to: scope.until, reason: "it ends before the plan does"))
        }
    }

    /// Whether the keyspace with this identity existed at the clean moment.
    func existedWhenClean(_ family: String) -> Bool {
        !first.parts(of: family).isEmpty
            || atClean.segments.contains { segment in
                segment.parts(of: family).contains {
                    $0.revisions.lowerBound == 1 && $0.firstWrite ?? segment.covered <= atClean.time
                }
            }
    }

    /// Whether it existed then, and had been written to or loaded.
    func hadRowsWhenClean(_ family: String) -> Bool {
        first.parts(of: family).contains { $0.revisions.upperBound > 1 }
    }
}
