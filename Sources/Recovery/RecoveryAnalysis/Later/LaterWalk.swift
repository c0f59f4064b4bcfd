import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

/// Collects the versions that follow a restore: first from the trusted manifests, then from the others. An untrusted
/// manifest can therefore add versions, but cannot change or hide trusted ones.
final class LaterWalk {
    private(set) var sorted: TransactionSorter
    /// `sorted` is an earlier walk's, and has transactions up to this time that are not this walk's.
    private(set) var surplusEnd: UTCTime?
    private(set) var gaps: [LaterTransactions.Gap] = []
    private(set) var end: UTCTime

    private let walk: ArchiveWalk
    private let plan: RestorePlan
    private let planChain: Chain
    private let keyspaces: [KeyspaceID]?
    private let identities: [AgeIdentity]
    private let workspace: Workspace
    /// Every group has been read through this time.
    private(set) var complete: UTCTime
    /// The newest manifest that has been read.
    private var last: Chain.Entry
    /// By `Chain.Part.identity`, the last revision in the plan's manifests and in those that have been read.
    private var revisions: [String: Int64] = [:]
    /// By `ArchiveWalk.Part.identity`, how far the plan's manifests reach; nil until it is needed.
    private var restored: [String: WholeKeyspace]?
    /// The names of the keyspaces of which the restore may leave out rows before its target.
    private let trimmed: Set<String>
    /// Those rows, by `RestoredKeyspace.family`. Set with `restored`.
    private var omissions: [String: Omission] = [:]
    private var hasReadSpan = false
    /// The cause of the next gap.
    private var damage: String?
    /// Some manifest was skipped, or a point's history stood in for segments.
    private var hasSkipped = false
    /// As far as the archive was read, with the untrusted ones.
    private var manifests: [Chain.Entry] = []

    init(
        after plan: RestorePlan, in chain: Chain, only keyspaces: [KeyspaceID]?,
        _ identities: [AgeIdentity], _ workspace: Workspace
    ) {
        (self.plan, planChain, self.keyspaces) = (plan, chain, keyspaces)
        (self.identities, self.workspace) = (identities, workspace)
        walk = ArchiveWalk(keepsRows: false, identities, workspace)
        sorted = TransactionSorter(scratch: workspace.scratch)
        (end, complete) = (plan.time, max(plan.time, plan.point.covered))
        last = plan.manifests.last ?? plan.point
        revisions = plan.lastRevisions
        trimmed = Set(
            Dictionary(grouping: plan.keyspaces.filter(\.isShard), by: \.family).filter {
                plan.ending(of: $0.key) != nil
            }.map(\.value[0].keyspaceName))
    }

    var replacedKeyspaces: (deleted: [KeyspaceID], recreated: [KeyspaceID]) {
        guard last.origin.isCurrent else { return ([], []) }
        let gone = names(of: plan.keyspaces.filter { isAbsent($0, from: last) })
            .compactMap { KeyspaceID(name: $0) }
        let present = Set(last.parts.map(\.keyspaceName))
        return (
            gone.filter { !present.contains($0.name) }, gone.filter { present.contains($0.name) }
        )
    }

    func run() async throws {
        var chain = planChain
        if let range = chain.ranges?.last, range.upperBound < .max {
            chain = try await rest(trusting: chain.trust)
        }
        try await follow(chain, isTrusted: true)
        if chain.trust.trustedBefore != nil || !chain.trust.keys.distrusted.isEmpty {
            // An untrusted catalogue must not choose the manifests.
            chain = try await Chain(
                reading: chain.store, trust: Trust(signers: chain.trust.signers),
                workspace: workspace, ranges: chain.ranges)
            try await follow(chain, isTrusted: false)
        }
        noteUnreadEnd(of: chain)
        manifests = chain.entries
    }

    /// Takes the result of an earlier walk, if that provably has what `run` would find.
    ///
    /// - Parameter horizon: the caller ignores later transactions; nil if it needs all.
    func adopt(_ other: LaterWalk, through horizon: UTCTime?) async throws -> Bool {
        let known: UInt64 = other.manifests.last?.sequence ?? 0
        let added: [Chain.Entry] = planChain.entries.filter { $0.sequence > known }
        guard plan.point.sha256 == other.plan.point.sha256,
            plan.allowsPartialTransactions == other.plan.allowsPartialTransactions,
            plan.cutTime == plan.time, other.plan.cutTime == other.plan.time,
            plan.cutRevision == nil, other.plan.cutRevision == nil,
            added.isEmpty
                || horizon.map({ $0 <= other.complete && !Self.has(added, writesThrough: $0) })
                    == true
        else { return false }
        let isSameStart: Bool =
            plan.time == other.plan.time
            && plan.segments.last?.sha256 == other.plan.segments.last?.sha256
        if !isSameStart || keyspaces != other.keyspaces {
            guard other.keyspaces == nil, other.gaps.isEmpty, other.damage == nil,
                !other.hasSkipped,
                other.plan.time <= plan.time, plan.time <= other.complete
            else { return false }
        }
        if !isSameStart {
            // The time alone must tell the restored versions from the later ones.
            let next: UInt64 =
                plan.segments.last.map { $0.sequence + 1 } ?? plan.point.archiveFrom ?? 0
            guard
                !Self.has(other.manifests.filter { $0.sequence >= next }, writesThrough: plan.time),
                other.sorted.firstUntrusted.map({ $0 > plan.time }) ?? true
            else { return false }
            if !trimmed.isEmpty { _ = try await restoredReach() }
            guard omissions.isEmpty else { return false }
            surplusEnd = plan.time
        }
        (sorted, gaps, last) = (other.sorted, other.gaps, other.last)
        (end, complete) = (other.end, other.complete)
        return true
    }

    private static func has(_ entries: [Chain.Entry], writesThrough time: UTCTime) -> Bool {
        entries.contains { $0.kind == .segment && $0.firstWrite.map { $0 <= time } == true }
    }

    private func rest(trusting trust: Trust) async throws -> Chain {
        try await Chain.read(
            planChain.store, for: Chain.Period(from: complete.adding(microseconds: 1), to: nil),
            trust: trust, workspace: workspace)
    }

    private func follow(_ whole: Chain, isTrusted: Bool) async throws {
        var chain = whole.beforeFork().focused(on: keyspaces)
        chain = chain.omitting(
            manifests: Set(
                chain.entries.filter { $0.cluster != plan.point.cluster }.map(\.sequence)))
        while !chain.spans.isEmpty {
            do {
                try await walk.follow(try chain.route(from: complete, to: nil), of: chain) { leg in
                    let changed = changedKeyspaces(in: leg.plan)
                    return Set(
                        leg.plan.keyspacesEver.filter { changed.contains($0.keyspaceName) }
                            .map(\.name))
                } visit: { leg, keyspaces in
                    try await read(leg, keyspaces.flatMap(\.parts), isTrusted: isTrusted)
                }
                return
            } catch let problem as BackupProblem {
                damage = damage ?? "\(problem)"
                if let entry = chain.entries.first(where: { $0.key == problem.object }) {
                    chain = chain.omitting(manifests: [entry.sequence])
                } else if let rest = try await chain.omitting(pack: problem.object) {
                    chain = rest
                } else if problem.kind == .malformed || !isTrusted {
                    return
                } else {
                    // Not the repository's fault: a full scratch disk, for example.
                    throw problem
                }
            } catch let failure as DecodingFailure {
                damage = "a pack has a malformed row: \(failure)"
                return
            }
        }
    }

    private func read(_ leg: ArchiveWalk.Leg, _ parts: [ArchiveWalk.Part], isTrusted: Bool)
        async throws
    {
        let (span, whole) = (leg.span, leg.plan)
        let hasGap = complete < span.start
        var lost: [String: String] = [:]
        if hasGap {
            hasSkipped = true
            for name in names(of: last.parts.filter { isAbsent($0, from: span.point) }) {
                lost[name] = "the next recovery point lacks the keyspace"
            }
        }
        for part in parts {
            let first = try await restoredReach()[part.identity]
            if hasGap, !part.continues(part.earlier ?? first, hasGap: true) {
                lost[part.rows.layout.id.whole.name] =
                    "the next recovery point has compacted their history"
            }
            try await collect(part.rows, after: first, part.earlier, isTrusted: isTrusted)
        }
        for (name, reason) in lost.sorted(by: { $0.key < $1.key }) {
            gaps.append(
                .init(
                    from: complete, to: span.start, keyspace: name,
                    reason: "\(damage ?? "they are not in the archive"), and \(reason)"))
        }
        if hasGap, let damage {
            workspace.warn(
                "\(damage); the history in point \(span.point.sequence) was read instead")
            self.damage = nil
        }
        revisions.merge(whole.lastRevisions, uniquingKeysWith: max)
        hasReadSpan = hasReadSpan || span.end >= complete
        (complete, end) = (max(complete, span.end), max(end, span.end))
        if let newest = whole.manifests.last, newest.covered >= last.covered { last = newest }
    }

    /// The names of the keyspaces whose packs are worth reading.
    private func changedKeyspaces(in whole: RestorePlan) -> Set<String> {
        var changed: Set<String> = []
        for entry in [whole.point] + whole.segments {
            let isLate = entry.lastWrite > plan.time
            for part in entry.parts
            where part.revisions.lowerBound < part.revisions.upperBound && isSelected(part) {
                let isNew =
                    revisions[part.identity].map { part.revisions.upperBound > $0 } ?? isLate
                let isCut =
                    plan.cutTime != nil && !hasReadSpan && isLate
                    && (entry.kind == .segment || entry.sequence == plan.point.sequence)
                if isNew || isCut || !hasReadSpan && trimmed.contains(part.keyspaceName) {
                    changed.insert(part.keyspaceName)
                }
            }
        }
        return changed
    }

    /// - Parameters:
    ///   - restored: nil if the plan's manifests lack the keyspace.
    ///   - collected: nil if no span has had the keyspace yet.
    private func collect(
        _ rows: KeyspaceRows, after restored: WholeKeyspace?,
        _ collected: WholeKeyspace?, isTrusted: Bool
    ) async throws {
        let cut = (restored == nil ? plan.time : plan.cutTime)?.microseconds ?? .max
        let (part, filled, cursor) = (rows.layout, rows.restoredThrough, rows.cursor())
        let omission = part.map.flatMap { omissions[$0.identity] }
        var (previous, done): (RowView?, Int) = (nil, 0)
        while let row = try await cursor.next() {
            defer { previous = row }
            done += 1
            if done % 4_096 == 0 {
                workspace.progress("looking for later writes in \(part.id)", done, of: 0)
            }
            guard
                row.microseconds > cut || omission?.contains(row) == true
                    || row.modRevision > restored?.revision(of: row.key) ?? row.modRevision,
                row.modRevision > max(filled(row.key), collected?.revision(of: row.key) ?? .none)
            else { continue }
            try sorted.add(
                row, after: previous?.key == row.key ? previous : nil, in: part.id,
                isTrusted: isTrusted)
            end = max(end, TransactionSorter.time(of: row))
        }
    }

    /// Manifests give each group's revision, but only the sealed shard maps say which keys it has.
    private func restoredReach() async throws -> [String: WholeKeyspace] {
        if let restored { return restored }
        var (found, shards): ([String: WholeKeyspace], Set<String>) = ([:], [])
        let revisions = plan.lastRevisions
        for part in plan.keyspacesEver where isSelected(part) {
            let id = try RestoredKeyspace.id(named: part.name, replicas: part.replicas)
            if id.orderedPart != id || trimmed.contains(part.keyspaceName) {
                shards.insert(part.name)
            }
            let revision = Revision(revisions[part.identity] ?? 1)
            found[part.identity] = WholeKeyspace(
                id: id, shards: [.init(index: 0, keys: .everything, revision: revision)], map: nil)
        }
        if !shards.isEmpty {
            var examined = plan
            examined.keepsErased = true
            let source = try await ChainSource(
                examined, in: planChain, share: shards, identities: identities, workspace: workspace
            )
            for group in source.keyspaces where group.omission != nil {
                omissions[group.family] = group.omission
            }
            for part in try WholeKeyspace.all(in: source) {
                found[ArchiveWalk.identity(of: part, in: source)] = part
            }
        }
        restored = found
        return found
    }

    private func noteUnreadEnd(of chain: Chain) {
        let behind = last.parts.filter { $0.isStalled && $0.covered < last.covered }
        for name in names(of: behind) {
            let from = behind.filter { $0.keyspaceName == name }.map(\.covered).min() ?? complete
            gaps.append(.init(from: from, keyspace: name, reason: "its archive had stalled"))
        }
        let unread = chain.entries.filter { $0.covered > max(last.covered, complete) }
        let problem = chain.problems.first {
            $0.sequence > last.sequence || $0.problem.kind == .fork
        }
        if let reason = (problem?.problem ?? chain.lostTail).map({ "\($0)" })
            ?? (unread.isEmpty && hasReadSpan ? nil : damage)
        {
            gaps.append(.init(from: complete, reason: reason))
        } else if let next = unread.first {
            gaps.append(
                .init(
                    from: complete, to: unread.map(\.covered).max(),
                    reason: next.cluster == plan.point.cluster
                        ? "\(next.key) does not continue the archive"
                        : "\(next.key) is from another cluster"))
        } else {
            if let reason = chain.doubtfulTail {
                gaps.append(.init(from: complete, reason: reason))
            }
            if let damage {
                workspace.warn("\(damage); the later writes were read from other manifests")
            }
        }
    }

    private func isSelected(_ part: Chain.Part) -> Bool {
        keyspaces?.contains { $0.name == part.keyspaceName } ?? true
    }

    private func isAbsent(_ part: Chain.Part, from entry: Chain.Entry) -> Bool {
        entry.part(part.identity) == nil && entry.parts(of: part.family).isEmpty
    }

    private func names(of parts: [Chain.Part]) -> [String] {
        Set(parts.filter(isSelected).map(\.keyspaceName)).sorted()
    }
}

extension RestorePlan {
    /// By `Chain.Part.identity`. The restore has no later revision, but its `cutTime` may leave out earlier ones.
    fileprivate var lastRevisions: [String: Int64] {
        var revisions: [String: Int64] = [:]
        for entry in [point] + segments {
            for part in entry.parts {
                revisions[part.identity] = max(
                    revisions[part.identity] ?? 1, part.revisions.upperBound)
            }
        }
        if let (keyspace, revision) = cutRevision,
            let part = keyspaces.first(where: { $0.name == keyspace.name })
        {
            revisions[part.identity] = revision.rawValue
        }
        return revisions
    }
}
