import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import Threading

/// The manifests that lead to a target, and where their changes are cut.
package struct RestorePlan: Sendable {
    package var point: Chain.Entry
    /// The full point of a differential `point`.
    var fullPoint: Chain.Entry?
    package var segments: [Chain.Entry] = []
    /// Later changes are left out; nil for none.
    package var cutTime: UTCTime?
    /// Replaces `cutTime` in one keyspace.
    package var cutRevision: (keyspace: KeyspaceID, revision: Revision)?
    /// The moment whose state is restored.
    package var time: UTCTime
    package var warnings: [String] = []
    /// Includes deleted keyspaces and expunged versions. Such a plan can be examined, but not restored.
    package var keepsErased = false
    /// Includes every archived version, also of transactions across groups that are archived only in part.
    package var allowsPartialTransactions = false
    /// By `Chain.Part.identity`, the revisions that a standby has. Those groups are not counted.
    var loaded: [String: Revision] = [:]
    /// Nothing needs the rows of the `loaded` groups but their later changes.
    var skipsLoaded: Bool = false

    func skips(_ part: ChainManifest.Keyspace) -> Bool {
        skipsLoaded && loaded[part.identity].map { Revision(part.revision) <= $0 } == true
    }

    /// Its last manifest, if some groups are archived beyond `time` there, because another group's archive has stalled.
    package var stalledManifest: Chain.Entry? { segments.last.flatMap { $0.lag == nil ? nil : $0 } }

    /// All whose rows it may restore.
    package var manifestsToRestore: [Chain.Entry] {
        (fullPoint.map { [$0] } ?? []) + [point] + segments
    }

    /// The whole span.
    package init(_ span: Chain.Span, _ chain: Chain) {
        (point, segments, time) = (span.point, chain.segments(of: span), span.end)
        fullPoint = chain.base(of: span.point)
    }

    /// - Parameter base: the sequence number of the point to start from; nil for the newest that fits and is undamaged.
    package init(
        _ target: RestoreTarget, in chain: Chain, base: UInt64? = nil, identities: [AgeIdentity]
    ) async throws {
        if base != nil {
            try await self.init(assumingIntact: chain, target, base: base, identities)
        } else {
            self = try await Self.avoidingDamage(in: chain) {
                try await RestorePlan(assumingIntact: $0, target, base: nil, identities)
            }
        }
        checkInvariants(for: target)
    }

    /// A plan that broke one of these would restore another history, or another moment.
    private func checkInvariants(for target: RestoreTarget) {
        precondition(point.kind == .point, "\(point.key) is not a recovery point")
        precondition(
            point.base?.sequence == fullPoint?.sequence,
            "\(point.key) lacks the full point that it builds on")
        for (earlier, later) in zip(segments, segments.dropFirst()) {
            precondition(earlier.sequence < later.sequence, "\(later.key) follows \(earlier.key)")
        }
        for segment in segments {
            precondition(
                segment.cluster == point.cluster,
                "\(segment.key) is not of the cluster of \(point.key)")
        }
        if case .time(let wanted) = target {
            precondition(
                time == wanted && cutTime == wanted, "a restore to \(wanted) would end at \(time)")
        }
    }

    private init(
        assumingIntact chain: Chain, _ target: RestoreTarget, base: UInt64?,
        _ identities: [AgeIdentity]
    ) async throws {
        try chain.requireNoFork()
        let spans = chain.spans.filter { $0.point.sequence == base ?? $0.point.sequence }
        guard let newest = spans.last else {
            throw chain.problems.first?.problem
                ?? BackupProblem(
                    .unreachable,
                    base.map {
                        "manifest \($0) is not a recovery point, or its full point is missing"
                    }
                        ?? "the repository has no complete recovery point")
        }
        switch target {
        case .only:
            guard base != nil || chain.entries.count == 1 else {
                throw BackupProblem(
                    .refused,
                    "the repository holds \(chain.entries.count) manifests, from \(chain.entries[0].covered) to "
                        + "\(spans.map(\.end).max() ?? newest.end); choose --to-time, --to-revision or --latest"
                )
            }
            if base == nil, let problem = chain.problems.first?.problem { throw problem }
            self.init(newest, chain)
            (segments, time) = ([], max(point.covered, point.lastWrite))
        case .latest:
            let span =
                spans.reversed().max { ($0.end, $0.lastCut) < ($1.end, $1.lastCut) } ?? newest
            self.init(span, chain)
            let last = max(point.sequence, segments.last?.sequence ?? 0)
            guard !chain.problems.contains(where: { $0.sequence > last }),
                chain.entries.allSatisfy({ $0.covered <= max(span.end, span.lastCut) })
            else {
                throw chain.unreachable(
                    "the latest state", after: last,
                    nearest: "the latest reachable time is \(span.end)")
            }
            if span.end < span.lastCut, let lag = segments.last?.lag { warnings.append(lag) }
            if base == nil, let lacking = unreached(in: chain).first {
                throw BackupProblem(
                    .refused,
                    "point \(point.sequence) has the latest time, but lacks keyspace \(lacking); choose with --point"
                )
            }
            if let ahead = spans.last(where: { other in
                other.revisions.contains { $1 > span.revisions[$0] ?? .max }
            }) {
                throw BackupProblem(
                    .refused,
                    "point \(span.point.sequence) has the latest time, but point \(ahead.point.sequence) leads to "
                        + "higher revisions, so it lacks writes or is from another cluster; choose with --point"
                )
            }
        case .time(let target):
            // A point that was cut later may have lost history, holds or leases since.
            let fitting = spans.filter { $0.start <= target && target <= $0.end }
            guard let span = fitting.last(where: { $0.point.covered <= target }) ?? fitting.first
            else { throw chain.unreachable(target, spans) }
            self.init(span, chain)
            cut(at: target)
        case .revision(let keyspace, let revision):
            self = try await Self.plan(ofOnly: keyspace, having: revision, in: chain) {
                try await Self.plan(to: revision, of: keyspace, $0, spans, chain, identities)
            }
        case .manifest(let sequence):
            guard let entry = chain.entries.first(where: { $0.sequence == sequence }),
                let span = spans.last(where: {
                    $0.point.sequence == sequence
                        || chain.segments(of: $0).contains { $0.sequence == sequence }
                            && $0.start <= entry.covered
                })
            else {
                throw chain.unreachable(
                    "manifest \(sequence)", after: 0, nearest: "see `spinectl backup list`")
            }
            self.init(span, chain)
            segments.removeAll { entry.kind == .point || $0.sequence > sequence }
            time = entry.kind == .point ? max(entry.covered, entry.lastWrite) : entry.complete
            if let lag = entry.lag { warnings.append(lag) }
        }
    }

    /// A write can have an earlier timestamp than a segment's `covered` and be committed after it.
    private mutating func cut(at target: UTCTime, keeping needed: Int = 0) {
        if point.covered > target {
            warnings.append(
                "point \(point.sequence) was cut at \(point.covered); its retained history, holds and leases are "
                    + "those of that time")
        }
        (cutTime, time) = (target, target)
        var count =
            point.covered >= target
            ? 0 : (segments.firstIndex { $0.complete >= target } ?? segments.count - 1) + 1
        count = max(count, needed)
        // A slow commit can be several segments late, but precedes the first that is settled beyond the target.
        for index in count..<max(count, segments.count) {
            let before = index > 0 ? segments[index - 1] : segments[index]
            guard let settled = before.settled, settled < target || before.complete < before.covered
            else { break }
            if segments[index].firstWrite.map({ $0 <= target }) == true { count = index + 1 }
        }
        while count < segments.count,
            segments[count].complete < target
                || segments[count].firstWrite.map({ $0 <= target }) == true
        {
            count += 1
        }
        segments = Array(segments.prefix(countWithLateFinishes(through: target, after: count)))
    }

    private static func plan(
        to revision: Revision, of keyspace: KeyspaceID, _ identity: String, _ spans: [Chain.Span],
        _ chain: Chain, _ identities: [AgeIdentity]
    ) async throws -> RestorePlan {
        let number = revision.rawValue
        func reach(_ span: Chain.Span) -> ClosedRange<Int64>? {
            span.revisions[identity].map {
                (span.point.part(identity)?.revisions.upperBound ?? 1)...$0
            }
        }
        let fitting = spans.filter { reach($0)?.contains(number) == true }
        var fromLaterPoint: RestorePlan?
        for span in fitting.reversed() {
            var plan = RestorePlan(span, chain)
            let isInPoint = span.point.part(identity)?.revisions.upperBound == number
            let holder =
                isInPoint
                ? nil
                : plan.segments.firstIndex {
                    $0.part(identity)?.revisions.upperBound ?? 0 >= number
                }
            let manifest = try await chain.manifest(
                of: holder.map { plan.segments[$0] } ?? span.point)
            guard let stated = manifest.keyspaces.first(where: { $0.identity == identity }) else {
                continue
            }
            if stated.isRestored == true, let gap = stated.point?.skippedRevisions.gaps.last,
                revision <= gap.resumed
            {
                throw BackupProblem(
                    .unreachable,
                    "keyspace \(keyspace) was restored at revision \(gap.resumed); choose a later one, or use --to-time"
                )
            }
            let time =
                isInPoint
                ? stated.lastWrite : try await timestamp(of: revision, stated, chain, identities)
            // The point must not hold later writes to the other keyspaces.
            guard span.start <= time else { continue }
            plan.cut(at: time, keeping: holder.map { $0 + 1 } ?? 0)
            plan.cutRevision = (keyspace, revision)
            if time > span.end {
                plan.warnings.append(
                    "revision \(revision) is from \(time), but the other keyspaces are complete only through \(span.end)"
                )
            }
            if span.point.covered <= time { return plan }
            fromLaterPoint = plan
        }
        if let fromLaterPoint { return fromLaterPoint }
        let bounds = spans.compactMap(reach).flatMap { [$0.lowerBound, $0.upperBound] }
        var nearest = [bounds.filter { $0 < number }.max(), bounds.filter { $0 > number }.min()]
            .compactMap { $0.map { "--to-revision \(keyspace)=\($0)" } }
        if let span = fitting.first {
            nearest = [
                "--to-time \(span.start), which has this revision and later writes to other keyspaces"
            ]
        }
        throw chain.unreachable(
            "revision \(revision) of keyspace \(keyspace)", after: 0,
            nearest: "nearest reachable: " + nearest.joined(separator: " and "))
    }

    private static func timestamp(
        of revision: Revision, _ keyspace: ChainManifest.Keyspace, _ chain: Chain,
        _ identities: [AgeIdentity]
    ) async throws -> UTCTime {
        for pack in keyspace.packs {
            let file = try await pack.fetch(from: chain.store)
            var rest = try await offload { try pack.open(file, with: identities) }[...]
            while !rest.isEmpty {
                let row = try RowView(taking: &rest)
                if row.modRevision == revision { return UTCTime(microseconds: row.microseconds) }
            }
        }
        throw BackupProblem(
            .unreachable,
            "keyspace \(keyspace.name) never had revision \(revision), or its changes were expunged before they were archived"
        )
    }
}
