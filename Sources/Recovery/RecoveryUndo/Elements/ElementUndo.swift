import BackupRepository
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryReconciliation
import RecoveryRepository
import SpineClient
import WireProtocol

/// Undoes the changes that a plan selects by type or element, after its revert or its replay (docs/reference/recovery.md,
/// "Elements").
///
/// Each write is conditional on the version that was merged, and a corrected resource has nothing left to undo. So it can
/// run while clients write, and can be repeated.
final class ElementUndo {
    struct Result {
        /// By this call.
        var corrected: Int = 0
        var conflicts: Int = 0
        /// The records in conflict, and those that refer to a deleted one.
        var listed: ListedKeys
        /// For the patients of the conflicts.
        var marks: StandingForgeries
    }

    private static let batchMax: Int = 128
    private static let batchBytesMax: Int = 16 << 20
    /// Of a resource's versions in the cluster. Any further ones since the plan's end count as one change.
    private static let depthMax: Int = 64
    /// Corrections that wait for unique values to become free. Further ones wait for the next pass.
    private static let blockedMax: Int = 1_000
    /// Passes in a row without progress, after which the undo fails.
    private static let idlePassesMax: Int = 20

    let rules: ElementRules
    private(set) var bases: Set<KeyspaceID> = []
    private let workspace: Workspace
    /// By resource, in the order of time: the group, a version and its predecessor.
    private let changes: ExternalSorter

    /// - Throws: if a type or an element of the plan has no selected change.
    init(_ plan: RecoveryPlan, among later: LaterTransactions, workspace: Workspace) async throws {
        rules = ElementRules(plan.corrections ?? [], besides: plan.exclusions)
        (self.workspace, changes) = (workspace, ExternalSorter(scratch: workspace.scratch))
        var (followed, matched) = (BloomFilter(), Set<String>())
        try await later.forEach { transaction in
            guard transaction.keyspace.isFHIR, transaction.time <= plan.until else { return }
            for change in transaction.changes {
                guard let type = ResourceKey(change.after.key)?.type else { continue }
                let group: KeyspaceID = change.group ?? transaction.keyspace
                let place: Bytes = LaterHolds.place(group.whole, change.after.key)
                for name in rules.names(for: change.after, in: group) {
                    let changed: [String] = ElementTrail.changes(
                        from: ElementHistory.tree(change.before),
                        to: ElementHistory.tree(change.after),
                        in: ElementSelection([name], of: type))
                    guard !changed.isEmpty || name == type && change.after.isExpunge else {
                        continue
                    }
                    followed.insert(place)
                    matched.insert(name)
                    bases.insert(group.whole)
                }
                guard followed.mayContain(place) else { continue }
                var writer = ByteWriter()
                writer.writeLengthPrefixed(Bytes(group.name.utf8))
                for version in [change.after, change.before].compactMap(\.self) {
                    writer.writeRaw(VersionRow.encode(version))
                }
                try changes.add(key: place[...], value: writer.bytes[...])
            }
        }
        if let rule = plan.corrections?.first(where: { !matched.contains($0.element ?? "") }) {
            throw BackupProblem(
                .refused,
                "no archived write matches \(CSV.escaped(rule.argument)); check the name, the times and the element, and that no other exclusion has those writes"
            )
        }
    }

    /// By base and key, in batches.
    func forEach(_ body: ([ElementHistory]) async throws -> Void) async throws {
        let cursor: ExternalSorter.Cursor = try changes.cursor()
        var (batch, bytes, done): ([ElementHistory], Int, Int) = ([], 0, 0)
        var last: ArraySlice<UInt8> = []
        while let (place, value) = try cursor.next() {
            var reader = ByteReader(value)
            let name = String(decoding: try reader.readLengthPrefixed("group"), as: UTF8.self)
            let rows: [RecordVersion] = try VersionRow.decodeAll(
                Bytes(value.suffix(reader.remaining)))
            guard let group = KeyspaceID(nameOrShard: name), let version = rows.first,
                let key = ResourceKey(version.key)
            else {
                throw BackupProblem(.malformed, "a change in the scratch file cannot be decoded")
            }
            if place != last {
                if batch.count == Self.batchMax || bytes > Self.batchBytesMax {
                    try await body(batch)
                    (batch, bytes) = ([], 0)
                }
                batch.append(
                    ElementHistory(
                        key: key, group: group, base: rows.dropFirst().first, versions: [])
                )
            }
            batch[batch.count - 1].versions.append(version)
            (last, bytes, done) = (place, bytes + value.count, done + 1)
            workspace.progress("merging elements", done, of: changes.count)
        }
        try await body(batch)
    }

    /// - Parameter clients: one for each of `bases`, and for each of their partitions.
    func apply(reading cluster: any ReconciledCluster, clients: [KeyspaceID: any RecoveryRecords])
        async throws -> Result
    {
        let (writer, scratch) = (RevertWriter(clients), workspace.scratch)
        let groups: [KeyspaceID] = try await cluster.survey().groups.map(\.id)
        var (corrected, idle): (Int, Int) = (0, 0)
        while true {
            var result = Result(
                listed: ListedKeys(scratch: scratch), marks: StandingForgeries(scratch: scratch))
            let removed = ListedKeys(scratch: scratch)
            var (blocked, isOverfull): ([RevertPlan.Step], Bool) = ([], false)
            var changing: RevertPlan.Step?
            var outcomes: [Bytes: ElementHistory.Outcome] = [:]
            func finish(_ step: RevertPlan.Step) throws {
                guard var outcome = outcomes.removeValue(forKey: step.sortKey) else { return }
                switch step.action {
                case .none: break
                case .restore, .delete: result.corrected += 1
                case .keepDuplicate:
                    outcome.conflicts[""] = "another resource now has its earlier unique value"
                default: changing = step
                }
                if outcome.selected.contains(""),
                    step.action == .delete
                        || step.action == .none && outcome.current?.content == nil
                {
                    try removed.add(step.key, in: step.keyspace, reason: "")
                }
                try list(outcome, of: step, in: &result)
            }
            try await forEach { batch in
                var steps: ArraySlice<RevertPlan.Step> = []
                for (history, group, live) in try await Self.read(batch, from: cluster, groups) {
                    let outcome: ElementHistory.Outcome = history.outcome(rules, live: live)
                    let earlier: Record? = outcome.correction?.content
                    let step = RevertPlan.Step(
                        keyspace: group, key: history.versions[0].key,
                        action: outcome.correction == nil
                            ? .none : earlier == nil ? .delete : .restore,
                        expected: outcome.current?.content?.modRevision.rawValue ?? 0,
                        earlier: earlier)
                    outcomes[step.sortKey] = outcome
                    steps.append(step)
                }
                try await RevertPlan.process {
                    steps.popFirst()
                } with: {
                    try await writer.write($0, nil)
                } then: { planned, step in
                    guard step.action == .keepDuplicate else { return try finish(step) }
                    guard blocked.count == Self.blockedMax else { return blocked.append(planned) }
                    isOverfull = true
                    try finish(step)
                }
            }
            for (_, own) in Dictionary(grouping: blocked, by: \.keyspace.whole) {
                try await writer.unblock(own).forEach(finish)
            }
            corrected += result.corrected
            idle = result.corrected > 0 ? 0 : idle + 1
            if let changing, idle == Self.idlePassesMax {
                throw BackupProblem(
                    .refused,
                    "\(String(decoding: changing.key, as: UTF8.self)) in \(changing.keyspace.whole) keeps changing; stop its writer first"
                )
            }
            guard changing == nil, !isOverfull || result.corrected == 0 else { continue }
            try await listReferrers(of: removed, writer, in: result.listed)
            result.corrected = corrected
            return result
        }
    }

    private func list(
        _ outcome: ElementHistory.Outcome, of step: RevertPlan.Step, in result: inout Result
    ) throws {
        guard !outcome.conflicts.isEmpty else { return }
        result.conflicts += 1
        let reasons: [String] = outcome.conflicts.sorted { $0.key < $1.key }.map {
            $0.key.isEmpty ? $0.value : "\($0.key): \($0.value)"
        }
        try result.listed.add(
            step.key, in: step.keyspace,
            reason: ReviewList.conflictPrefix + reasons.joined(separator: "; "))
        guard let excluded = outcome.excluded else { return }
        for other in [outcome.before, outcome.current] {
            try result.marks.add(
                RecoveryHold.marks(before: other, after: excluded), in: step.keyspace.whole)
        }
    }

    private func listReferrers(
        of removed: ListedKeys, _ writer: RevertWriter, in listed: ListedKeys
    )
        async throws
    {
        let next: () throws -> ListedKeys.Entry? = try removed.reader()
        do {
            try await RevertPlan.process {
                try next().map {
                    RevertPlan.Step(
                        keyspace: $0.keyspace, key: $0.key, action: .delete, expected: 0)
                }
            } with: {
                try await writer.call($0, checkOnly: true).referrers.map { Bytes($0) }
            } then: { step, referrers in
                for key in referrers {
                    try listed.add(
                        key, in: step.keyspace,
                        reason: ReviewList.conflictPrefix
                            + "it refers to \(String(decoding: step.key, as: UTF8.self)), which an excluded write created"
                    )
                }
            }
        } catch let error as SpineError {
            // A recovery cannot wait for the search index.
            workspace.warn("the list of orphans is incomplete: \(error.message)")
        }
    }

    /// A replay may have put a resource into another partition than the archive has. A base that the cluster lacks is
    /// left to the reconciliation.
    private static func read(
        _ batch: [ElementHistory], from cluster: any ReconciledCluster, _ groups: [KeyspaceID]
    ) async throws -> [(ElementHistory, KeyspaceID, KeyHistory)] {
        var found: [(ElementHistory, KeyspaceID, KeyHistory)] = []
        for (likeliest, own) in Dictionary(grouping: batch, by: \.group) {
            let all: [KeyspaceID] = groups.filter { $0.whole == likeliest.whole }
            var open: [(history: ElementHistory, first: KeyHistory?)] = own.map { ($0, nil) }
            let order: [KeyspaceID] =
                all.filter { $0 == likeliest } + all.filter { $0 != likeliest }
            for group in order where !open.isEmpty {
                let live: [KeyHistory] = try await cluster.histories(
                    of: open.map { $0.history.versions[0].key }, in: group, limit: depthMax)
                let pairs = Array(zip(open, live))
                found += pairs.filter { !$0.1.versions.isEmpty }.map { ($0.0.history, group, $0.1) }
                open = pairs.filter(\.1.versions.isEmpty).map { ($0.0.history, $0.0.first ?? $0.1) }
            }
            for case (let history, let first?) in open { found.append((history, order[0], first)) }
        }
        return found
    }
}
