import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecordStore
import RecoveryRepository
import SpineClient
import WireProtocol

/// Brings a standby to the state that a restore has just before it opens its keyspaces.
extension Standby {
    /// Without progress for so long, the promotion stops waiting for a search index.
    private static let indexPatience: Duration = .seconds(5)

    /// The target of a promotion that has begun.
    package var begunTarget: RestoreTarget? {
        guard !position.promotion.isEmpty else { return nil }
        return position.promotionUs > 0
            ? .time(UTCTime(microseconds: position.promotionUs))
            : .manifest(position.promotionSequence)
    }

    /// Stops the follower, and rolls the groups forward as far as the plan allows. The plan learns what they have.
    ///
    /// - Parameters:
    ///   - contents: names the plan together with its holds.
    ///   - needsRows: the restore will read the rows of groups that it does not load.
    /// - Returns: the manifests whose documents the standby may lack.
    package func beginPromotion(
        to plan: inout RestorePlan, in chain: Chain, contents: String, needsRows: Bool,
        identities: [AgeIdentity]
    ) async throws -> [Chain.Entry] {
        try requireSource(plan.point.cluster)
        let applied: UInt64 = position.lastSequence
        let end: UInt64 = plan.segments.last?.sequence ?? plan.point.sequence
        let tail: Chain? = try await trustedTail(through: end, in: chain)
        try await seal(for: plan, end: end)
        var limits: [String: UInt64] = [:]
        var isRagged: Bool = false
        for family in Set(plan.keyspaces.map(\.family)) {
            var limit: UInt64 = plan.cutTime?.microseconds ?? .max
            switch plan.ending(of: family) {
            case .moment(let time): limit = min(limit, time.microseconds)
            case .ragged(let check): (limit, isRagged) = (min(limit, check.after), true)
            case nil: break
            }
            limits[family] = limit
        }
        var broken: Set<String> = Set(groups.keys)
        if let tail {
            let segments: [Chain.Entry] = tail.entries.filter {
                $0.kind == .segment && $0.sequence <= end
            }
            if let last = segments.last, last.sequence > applied {
                (position.lastSequence, position.lastSha256) = (last.sequence, last.sha256)
                try await save()
            }
            broken = try await roll(segments, in: tail, identities: identities) { limits[$0] ?? 0 }
                .broken
        }
        var stale: [String] = []
        for part in plan.keyspaces {
            let stated: [Int64] = ([plan.point] + plan.segments).compactMap {
                $0.part(part.identity)?.revisions.upperBound
            }
            // The changes that the restore reads begin after the point's, and after a new shard's first part.
            let lowest: Int64 =
                plan.point.part(part.identity)?.revisions.upperBound
                ?? (part.isShard ? stated.first : nil) ?? 1
            guard let group = groups[part.name], !group.isActive else { continue }
            let fits: Bool =
                group.cursor.finished.isEmpty && !broken.contains(part.name)
                && group.newest <= limits[part.family] ?? 0
                && lowest <= group.revision.rawValue && group.revision.rawValue <= stated.max() ?? 0
            if group.has(part), fits || tail != nil && group.cursor.finished == contents {
                plan.loaded[part.identity] =
                    group.cursor.finished.isEmpty ? group.revision : Revision.none
                continue
            }
            stale.append(part.name)
        }
        // That includes a later keyspace, which a recovery may want empty.
        let usable: Set<String> = Set(
            plan.keyspaces.filter { plan.loaded[$0.identity] != nil }.map(\.name))
        for (name, group) in groups where group.state.isStandby && !usable.contains(name) {
            try await step(name) { ($0.identity, $0.finished) = ("", "") }
        }
        if !stale.isEmpty {
            workspace.warn(
                "these are restored in full, because the standby's copies are incomplete, untrusted or past the target: \(stale.joined(separator: ", "))"
            )
        }
        let loadsAny: Bool = plan.keyspaces.contains { plan.loaded[$0.identity] == nil }
        plan.skipsLoaded = !needsRows && !loadsAny && !isRagged
        // An earlier run may have applied segments without their documents.
        return loadsAny
            ? plan.manifestsToRestore
            : (tail?.entries ?? []).filter { $0.kind == .segment && $0.sequence <= end }
    }

    /// The manifests from the standby's position on; nil if it has applied one that this chain does not trust.
    private func trustedTail(through end: UInt64, in chain: Chain) async throws -> Chain? {
        guard position.firstSequence > 0 else { return nil }
        do {
            let tail = try await Chain(
                reading: chain.store, trust: chain.trust, workspace: workspace,
                ranges: [
                    position.firstSequence...max(end, position.lastSequence, position.firstSequence)
                ])
            return tail.entries.contains { $0.sha256 == position.lastSha256 } ? tail : nil
        } catch let problem as BackupProblem where problem.kind == .missing {
            return nil
        }
    }

    /// A new cursor in each group makes the follower's next step there fail.
    private func seal(for plan: RestorePlan, end: UInt64) async throws {
        let target: String = plan.cutTime.map { "\($0)" } ?? "manifest \(end)"
        if groups.values.contains(where: \.isActive), position.promotion != target {
            throw BackupProblem(
                .refused,
                "some keyspaces already serve the state of \(position.promotion); finish that promotion with `spinectl standby promote`"
            )
        }
        // The follower may win a few times, but it stops once it has read the first seal.
        for attempt in 1... {
            do {
                (position.promotion, position.promotionSequence) = (target, end)
                position.promotionUs = plan.cutTime?.microseconds ?? 0
                try await save()
                for (name, group) in groups where group.state.isStandby {
                    try await step(name) { _ in }
                }
                break
            } catch let error as SpineError where error.code == .refused && attempt < 20 {
                try await read()
            }
        }
        try await read()
    }

    /// Adds the last changes and the holds, and empties the groups that the restore must fill.
    ///
    /// - Returns: the source for `OnlineRestore`, which does the rest.
    package func finishPromotion(of source: any RestoreSource, contents: String) async throws
        -> any RestoreSource
    {
        let result = StandbySource(source, id: id)
        let scope = try RestoreScope(source, dropsEncryption: false)
        if groups[KeyspaceID.default.name]?.state.isStandby == true {
            try await keepOnly(Set(scope.keyspaces.map(\.id.whole.name)))
            try await shape(scope.keyspaces)
        }
        let restore: OnlineRestore = restore(of: source)
        for (index, keyspace) in source.keyspaces.enumerated() where !keyspace.isClosed {
            let name: String = keyspace.id.name
            guard let group = groups[name],
                group.isActive || group.state.phase == "verified" && !group.cursor.identity.isEmpty
            else {
                try await begin(keyspace, with: restore)
                continue
            }
            if !group.isActive, group.cursor.finished.isEmpty {
                try await finish(keyspace, after: group.revision, from: source, contents: contents)
            }
            let state: RestoreState = groups[name]?.state ?? group.state
            result.keyspaces[index].rowCount = state.rowCount
            result.keyspaces[index].digest = LogicalDigest(bytes: state.digest) ?? LogicalDigest()
        }
        for group in scope.closed where groups[group.name]?.state.isStandby == true {
            try await client.leaveUnrestored(group.name)
        }
        for keyspace in scope.keyspaces where keyspace.id.isFHIR {
            try await awaitIndex(of: keyspace.id)
        }
        return result
    }

    private func finish(
        _ keyspace: RestoredKeyspace, after revision: Revision, from source: any RestoreSource,
        contents: String
    )
        async throws
    {
        let (changes, sorter) = (
            RowCursor(try source.changes(of: keyspace.id, after: revision)),
            ExternalSorter(scratch: workspace.scratch)
        )
        while let row = try await changes.next() {
            let position: Bytes =
                ExternalSorter.ordered(UInt64(row.modRevision.rawValue))
                + ExternalSorter.ordered(UInt64(row.subRevision))
            try sorter.add(key: position[...], value: row.encoded)
        }
        // The group still has every change up to its revision, and suits a promotion to another target too.
        guard sorter.count > 0 || keyspace.point.revision > revision else { return }
        var point: RestoreCommand.Point = keyspace.point
        point.historyFloor = point.floor(in: keyspace.id)
        let sorted: ExternalSorter.Cursor = try sorter.cursor()
        try await send(to: keyspace.id.name, reaching: point, finished: contents) {
            guard var encoded = try sorted.next()?.value else { return nil }
            return try RowView(taking: &encoded)
        }
    }

    /// Searches are refused while many records await the index.
    private func awaitIndex(of group: KeyspaceID) async throws {
        var (seen, since) = (UInt64(0), ContinuousClock.now)
        while case let now = try await client.restoreState(keyspace: group.name).indexingAt, now > 0
        {
            if now != seen { (seen, since) = (now, .now) }
            guard .now - since < Self.indexPatience else {
                return workspace.warn(
                    "the search index of \(group) is not complete; see `spinectl doctor`")
            }
            try await Task.sleep(for: .milliseconds(50))
        }
    }
}

extension SpineClient {
    /// Warns of each user that the caller may not lock, or that it is itself.
    func lock(users names: [String], _ workspace: Workspace) async throws {
        for name in Set(names).sorted() {
            do throws(SpineError) { try await lock(otherUser: name) } catch {
                guard error.code == .refused else { throw error }
                workspace.warn(
                    "\(name.debugDescription) is NOT locked; change its password before clients return: \(error)"
                )
            }
        }
    }
}
