import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

/// Follows each keyspace through a chain's spans, across new recovery points, gaps, splits, merges and incarnations,
/// and hands out its rows. The timeline, the later transactions and the revert read the archive through it.
package final class ArchiveWalk {
    /// One span of the route.
    struct Leg {
        let span: Chain.Span
        /// Includes deleted keyspaces, expunged versions and partial transactions.
        let plan: RestorePlan
        let previous: Chain.Span?
        /// Pruning has removed the manifests between `previous` and `span`.
        let followsPruning: Bool
    }

    /// One incarnation of a keyspace in one leg.
    package struct Keyspace {
        let whole: WholeKeyspace
        let identity: String
        let source: ChainSource
        /// One for each of `WholeKeyspace.orderedParts`.
        let parts: [Part]
    }

    struct Part {
        /// As `ArchiveWalk.identity(of:in:)` gives it.
        let identity: String
        let rows: KeyspaceRows
        /// How far the earlier legs have reached; nil if none had the part.
        let earlier: WholeKeyspace?
        /// The rows of the last leg that had the part, if the walk keeps them.
        let earlierRows: KeyspaceRows?
        fileprivate let source: ChainSource

        /// Whether the leg has every change since `start`, or since the keyspace's creation if that is nil.
        func continues(_ start: WholeKeyspace?, hasGap: Bool) -> Bool {
            let reached: [WholeKeyspace.Shard] =
                start?.shards ?? [.init(index: 0, keys: .everything, revision: .initial)]
            return rows.layout.shards.allSatisfy { shard in
                let group: GroupHistory = source.groups[shard.index]
                return reached.allSatisfy { old in
                    guard let keys = old.keys.intersection(shard.keys),
                        let floor = group.floorInPoint(of: keys)
                    else { return true }
                    return old.revision <= shard.revision && (!hasGap || floor <= old.revision)
                }
            }
        }
    }

    private let keepsRows: Bool
    private let identities: [AgeIdentity]
    private let workspace: Workspace
    private var previous: Chain.Span?
    /// By `Part.identity`.
    private var reached: [String: (layout: WholeKeyspace, rows: KeyspaceRows?)] = [:]

    /// - Parameter keepsRows: provides `Part.earlierRows`, at the cost of keeping their scratch files.
    init(keepsRows: Bool, _ identities: [AgeIdentity], _ workspace: Workspace) {
        (self.keepsRows, self.identities, self.workspace) = (keepsRows, identities, workspace)
    }

    /// A leg counts as read only if `visit` returns. After an error, the walk may go on with another chain.
    ///
    /// - Parameters:
    ///   - route: from `Chain.route`.
    ///   - groups: the names of the groups to read in a leg; nil for all.
    func follow(
        _ route: [Chain.Span], of chain: Chain, groups: (Leg) -> Set<String>? = { _ in nil },
        visit: (Leg, [Keyspace]) async throws -> Void
    ) async throws {
        for span in route {
            var plan: RestorePlan = RestorePlan(span, chain)
            (plan.keepsErased, plan.allowsPartialTransactions) = (true, true)
            let leg: Leg = Leg(
                span: span, plan: plan, previous: previous,
                followsPruning: previous.map { chain.isPruned(between: $0.point, and: span.point) }
                    ?? false)
            let share: Set<String>? = groups(leg)
            var found: [Keyspace] = []
            if share?.isEmpty != true {
                found = try keyspaces(
                    in: try await ChainSource(
                        plan, in: chain, share: share, identities: identities, workspace: workspace)
                )
            }
            try await visit(leg, found)
            for part in found.flatMap(\.parts) {
                reached[part.identity] = (part.rows.layout, keepsRows ? part.rows : nil)
            }
            previous = span
        }
    }

    /// The walk of a revert, which has one leg: a revert needs each key's whole history in the period, so it cannot
    /// cross a gap. `KeyspaceRows` reads the source.
    ///
    /// - Parameter keyspace: the one to revert; nil for all.
    package static func open(
        covering period: ClosedRange<UTCTime>, of keyspace: KeyspaceID? = nil, in chain: Chain,
        _ identities: [AgeIdentity],
        _ workspace: Workspace
    ) async throws -> (plan: RestorePlan, source: ChainSource) {
        let first: Chain.Span? = try await chain.restoredSpan(after: period.lowerBound)
        let from: UTCTime = first?.start.adding(microseconds: 1) ?? period.lowerBound
        let plan: RestorePlan = try await RestorePlan.avoidingDamage(in: chain) {
            try RestorePlan(covering: from...max(from, period.upperBound), in: $0)
        }
        let source: ChainSource = try await ChainSource(
            plan, in: chain, identities: identities, workspace: workspace)
        if first != nil { try await source.requireHistory(since: period.lowerBound, of: keyspace) }
        return (plan, source)
    }

    private func keyspaces(in source: ChainSource) throws -> [Keyspace] {
        try WholeKeyspace.all(in: source).map { whole in
            let parts: [Part] = whole.orderedParts.map { layout in
                let identity: String = Self.identity(of: layout, in: source)
                return Part(
                    identity: identity, rows: KeyspaceRows(layout, in: source),
                    earlier: reached[identity]?.layout, earlierRows: reached[identity]?.rows,
                    source: source)
            }
            return Keyspace(
                whole: whole, identity: whole.identity(in: source), source: source, parts: parts)
        }
    }

    /// - Parameter part: one of `WholeKeyspace.orderedParts`.
    static func identity(of part: WholeKeyspace, in source: ChainSource) -> String {
        part.id.isShard ? source.parts[part.shards[0].index].identity : part.identity(in: source)
    }
}

/// The versions of one of `WholeKeyspace.orderedParts`, in key order across its shards.
package struct KeyspaceRows {
    let layout: WholeKeyspace
    /// `RestoredKeyspace.restoredThrough` of the shard that has a key.
    package let restoredThrough: (ArraySlice<UInt8>) -> Revision
    private let open: (Int) throws -> any RowStream

    /// Reads shards by index, because a source with deleted keyspaces may have one name twice.
    fileprivate init(_ layout: WholeKeyspace, in source: ChainSource) {
        (self.layout, restoredThrough) = (layout, source.restoredThrough(in: layout))
        open = { try source.rows(at: $0) }
    }

    /// Without rows if the source lacks the keyspace.
    ///
    /// - Parameter id: a `KeyspaceID.orderedPart`.
    package init(_ id: KeyspaceID, of source: any RestoreSource) throws {
        layout = try WholeKeyspace.part(id, of: source) ?? .init(id: id, shards: [], map: nil)
        restoredThrough = source.restoredThrough(in: layout)
        open = { try source.rows(of: source.keyspaces[$0].id, skippingThrough: nil) }
    }

    package func cursor() -> RowCursor { layout.cursor(open) }
}

extension RestorePlan {
    /// Everything that the archive knows, from a point that was cut before the period.
    fileprivate init(covering period: ClosedRange<UTCTime>, in chain: Chain) throws(BackupProblem) {
        try chain.requireNoFork()
        let (spans, from, to) = (chain.spans, period.lowerBound, period.upperBound)
        guard !spans.isEmpty else {
            throw chain.problems.first?.problem
                ?? BackupProblem(.unreachable, "the repository has no complete recovery point")
        }
        let reaching = spans.filter { $0.end >= to }
        guard let earliest = reaching.first else { throw chain.unreachable(to, spans) }
        // A point that was cut after `from` has the state of that time only if no keyspace was deleted in between.
        func start(of span: Chain.Span) -> UTCTime {
            let lacksKeyspace = chain.entries.contains { entry in
                from <= entry.covered && entry.covered < span.point.covered
                    && entry.parts.contains { span.point.part($0.identity) == nil }
            }
            return lacksKeyspace ? span.point.covered : span.start
        }
        guard let fitting = reaching.last(where: { $0.start < from && start(of: $0) < from }) else {
            let before = spans.filter { $0.start < from && from <= $0.end }.map(\.end).max()
            throw BackupProblem(
                .unreachable,
                "the archive does not lead from \(from) to \(to); the earliest reachable start is \(start(of: earliest).adding(microseconds: 1))"
                    + (before.map { ", and the latest reachable end is \($0)" } ?? ""))
        }
        self.init(fitting, chain)
    }
}
