import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

/// The first pass of a reconciliation: a merge join of the archive's rows with the cluster's keys.
///
/// A key that has no recent version, and that the cluster has at the same revision, ends here. All evidence about the
/// others is sorted by keyspace and key, so that it meets across partitions, spans and review lists.
final class KeyJoin {
    typealias Live = (cluster: any ReconciledCluster, survey: ClusterSurvey)

    /// Records that a restore, a first load or a move has put into a keyspace after the clean moment.
    struct Load {
        var records: Int = 0
        /// The first time at which the archive has all of it.
        var archived: UTCTime
        var hasExcludedWrites: Bool = false
        /// The cluster has one of its versions.
        var isPresent: Bool = false
    }

    /// The archive's last word on a key.
    private struct Archived {
        var key: Bytes
        /// nil after a deletion.
        var revision: Revision?
        /// The key's last row, if it has not been added as evidence.
        var withheld: Bytes?
        var isLoaded: Bool
    }

    /// A range's cost in the server grows with its size whatever its limit is, so the archive's keys bound each range.
    private static let batchKeysMax: Int = 1_024
    private static let batchBytesMax: Int = 16 << 20

    let period: ArchivedPeriod
    let live: Live?
    let sorted: ExternalSorter
    private(set) var gaps: [Account.Gap]
    /// By whole keyspace.
    private(set) var loads: [KeyspaceID: Load] = [:]
    /// By group, the last revision up to the plan's end.
    private(set) var reached: [KeyspaceID: Revision] = [:]
    /// The excluded writes to the server's own keys that a revert leaves, as sentences.
    private(set) var alerts: Set<String> = []

    private let task: Reconciliation
    /// The cluster's groups that have been scanned or proved equal.
    private var visited: Set<KeyspaceID> = []
    private var keysRead: Int = 0

    init(_ task: Reconciliation, _ period: ArchivedPeriod, live: Live?) {
        (self.task, self.period, self.live, gaps) = (task, period, live, period.gaps)
        sorted = ExternalSorter(scratch: task.workspace.scratch)
    }

    func add(_ evidence: Evidence, for key: some Collection<UInt8>, in group: KeyspaceID) throws {
        try sorted.add(
            key: RecordName(group.whole, Bytes(key)).encoded[...], value: evidence.encoded[...])
    }

    func run() async throws {
        var compared: Set<KeyspaceID> = []
        // By the identities of groups and of keyspaces, how far the earlier spans have got.
        var known: [String: Revision] = [:]
        for (index, span) in period.spans.enumerated() {
            let source = try await ChainSource(
                span.plan, in: span.chain, identities: task.identities, workspace: task.workspace)
            if index > 0 {
                noteBreak(from: period.spans[index - 1].plan.time, to: span.start, source, known)
            }
            // A keyspace comes before a later one with its name.
            let keyspaces: [WholeKeyspace] = try WholeKeyspace.all(in: source)
                .filter { !$0.shards.isEmpty }.sorted { $0.shards[0].index < $1.shards[0].index }
            for keyspace in keyspaces {
                let family: String = source.parts[keyspace.shards[0].index].family
                guard isCompared(keyspace.id, family) else { continue }
                compared.insert(keyspace.id)
                try await join(
                    keyspace, family, of: source, span.plan,
                    isNewInPoint: index > 0 && known[family] == nil,
                    isAlone: period.spans.count == 1
                        && keyspaces.count(where: { $0.id == keyspace.id }) == 1)
            }
            for (part, group) in zip(source.parts, source.keyspaces) {
                known[part.identity] = group.point.revision
                known[part.family] = min(
                    known[part.family] ?? group.point.revision, group.point.revision)
            }
        }
        for group in live?.survey.groups.map(\.id) ?? []
        where compared.contains(group.whole) && !visited.contains(group) {
            try await match([], in: group, from: [0], before: nil, isAlone: false)
        }
    }

    /// A revert does not bring back a deleted keyspace. The administrative review lists it as a whole.
    private func isCompared(_ keyspace: KeyspaceID, _ family: String) -> Bool {
        guard !task.scope.unreadable.contains(keyspace.name) else { return false }
        guard task.scope.method == .revert else { return true }
        let isAtEnd: Bool = !period.last.parts(of: family).isEmpty
        guard let live else { return isAtEnd }
        return !live.survey.groups(of: keyspace).isEmpty
            && (isAtEnd || !period.last.parts.contains { $0.keyspaceName == keyspace.name })
    }

    /// The point after a break has the missing versions, unless it has compacted them.
    private func noteBreak(
        from: UTCTime, to: UTCTime, _ source: ChainSource, _ known: [String: Revision]
    ) {
        guard from < to else { return }
        var lacking: Set<String> = []
        for (part, group) in zip(source.parts, source.groups) {
            let floor: Revision = group.floorInPoint(of: .everything) ?? .none
            if floor > known[part.identity] ?? known[part.family] ?? .initial {
                lacking.insert(part.keyspaceName)
            }
        }
        let families: Set<String> = Set(source.parts.map(\.family))
        for span in period.spans where span.plan.time == from {
            let parts: [Chain.Part] = (span.plan.segments.last ?? span.plan.point).parts
            lacking.formUnion(parts.filter { !families.contains($0.family) }.map(\.keyspaceName))
        }
        gaps += lacking.sorted().map {
            Account.Gap(
                from: from, to: to, keyspace: $0,
                reason: "the archive has a break, and the next recovery point lacks that history")
        }
    }

    /// - Parameter isAlone: no other span or keyspace adds evidence under this name, so an equal key needs none.
    private func join(
        _ keyspace: WholeKeyspace, _ family: String, of source: ChainSource, _ plan: RestorePlan,
        isNewInPoint: Bool, isAlone: Bool
    ) async throws {
        let manifests: [Chain.Entry] = [plan.point] + plan.segments
        let isNew: Bool = !period.hadRowsWhenClean(family)
        let isQuiet: Bool = !manifests.contains { entry in
            entry.parts(of: family).contains {
                $0.lastWrite.map { $0 > task.attack.horizon } == true
            }
        }
        // Only the jump of its revisions shows a load that the archive first has in a point.
        let loadedInPoint: Bool =
            isNewInPoint && !period.first.parts.contains { $0.keyspaceName == keyspace.id.name }
        for part in keyspace.orderedParts {
            let groups: [RestoredKeyspace] = part.shards.map { source.keyspaces[$0.index] }
            let loaded = WholeKeyspace(
                id: part.id,
                shards: zip(part.shards, groups).map { shard, group in
                    WholeKeyspace.Shard(
                        index: shard.index, keys: shard.keys,
                        revision: loadedInPoint
                            ? group.point.skippedRevisions.end : group.restoredThrough)
                }, map: nil)
            let isLoad: Bool = isNew && loaded.shards.contains { $0.revision > .none }
            if isLoad, loads[keyspace.id] == nil {
                let holder: Chain.Entry? = manifests.first { entry in
                    let parts: [Chain.Part] = entry.parts(of: family)
                    return !parts.isEmpty
                        && parts.allSatisfy { !$0.isStalled && $0.revisions.upperBound > 1 }
                }
                loads[keyspace.id] = Load(
                    archived: min(holder?.covered ?? task.scope.until, task.scope.until))
            }
            if isAlone, isQuiet, !isLoad, live == nil || isProvedEqual(part.id, groups) {
                visited.insert(part.id)
                continue
            }
            try await join(
                part.cursor { try source.rows(at: $0) }, of: part.id, loaded: loaded,
                isLoad: isLoad, isAlone: isAlone)
        }
    }

    /// The cluster's group has had no write that the archive lacks, or holds a restore of exactly these rows.
    private func isProvedEqual(_ id: KeyspaceID, _ archived: [RestoredKeyspace]) -> Bool {
        guard archived.count == 1, let group = live?.survey.groups.first(where: { $0.id == id })
        else { return false }
        return group.revision == archived[0].point.revision
            || group.restoredDigest == archived[0].digest
    }

    private func join(
        _ cursor: RowCursor, of group: KeyspaceID, loaded: WholeKeyspace, isLoad: Bool,
        isAlone: Bool
    ) async throws {
        let isScanned: Bool =
            live?.survey.groups.contains { $0.id == group } == true
            && visited.insert(group).inserted
        var (batch, bytes, start): ([Archived], Int, Bytes) = ([], 0, [0])
        func flush(before end: Bytes?) async throws {
            try await match(
                batch, in: group, from: isScanned ? start : nil, before: end, isAlone: isAlone,
                isLoad: isLoad)
            (batch, bytes, start) = ([], 0, end ?? start)
        }
        while true {
            var (earlier, newest, lastLoaded): (RowView?, RowView?, RowView?) = (nil, nil, nil)
            var isRecent: Bool = false
            let last: RowView? = try await cursor.nextKey { row in
                let isLoaded: Bool = row.modRevision <= loaded.revision(of: row.key)
                guard !ServerKeys.contains(row.key, in: group) else {
                    return try noteServerKey(row, in: group, isLoaded: isLoaded, after: &earlier)
                }
                if isLoaded { lastLoaded = row }
                guard isLoaded || row.microseconds <= task.scope.until.microseconds else {
                    if row.isExpunge { try add(.erasedLater, for: row.key, in: group) }
                    guard group.isFHIR, task.scope.method == .revert, live != nil else { return }
                    if let base = earlier.take() {
                        try add(.base(Bytes(base.encoded), group), for: row.key, in: group)
                    }
                    return try add(.afterEnd(Bytes(row.encoded), group), for: row.key, in: group)
                }
                newest = row
                reached[group] = max(reached[group] ?? .none, row.modRevision)
                guard isRecent || !isLoaded && row.microseconds > task.attack.horizon.microseconds
                else {
                    earlier = row
                    return
                }
                if let base = earlier.take() {
                    try add(.base(Bytes(base.encoded), group), for: row.key, in: group)
                }
                isRecent = true
                try add(.version(Bytes(row.encoded), group), for: row.key, in: group)
                if isLoad, task.attack.covers(try row.decoded(), in: group) {
                    loads[group.whole]?.hasExcludedWrites = true
                }
            }
            guard last != nil else { return try await flush(before: nil) }
            keysRead += 1
            if keysRead % 4_096 == 0 {
                task.workspace.progress("comparing the keys of \(group)", keysRead, of: 0)
            }
            guard let newest else { continue }
            if isLoad, lastLoaded?.isDeletion == false { loads[group.whole]?.records += 1 }
            let key = Bytes(newest.key)
            if batch.count == Self.batchKeysMax || bytes > Self.batchBytesMax {
                try await flush(before: key)
            }
            batch.append(
                Archived(
                    key: key, revision: newest.isDeletion ? nil : newest.modRevision,
                    withheld: earlier.map { Bytes($0.encoded) }, isLoaded: lastLoaded != nil))
            bytes += key.count + (earlier?.encoded.count ?? 0)
        }
    }

    /// - Parameter base: the key's last row that is too old to be excluded, until it is added as evidence.
    private func noteServerKey(
        _ row: RowView, in group: KeyspaceID, isLoaded: Bool, after base: inout RowView?
    ) throws {
        guard task.scope.method == .revert else { return }
        let isRecent: Bool = row.microseconds > task.attack.horizon.microseconds
        if live != nil, ProtectionHistory.follows(row.key, in: group) {
            if isRecent, !isLoaded {
                if let base = base.take() {
                    try add(.base(Bytes(base.encoded), group), for: row.key, in: group)
                }
                try add(.version(Bytes(row.encoded), group), for: row.key, in: group)
            } else {
                base = row
            }
        }
        guard isRecent else { return }
        let version: RecordVersion = try row.decoded()
        guard let warning = ServerKeys.warning(of: version, in: group.whole),
            task.attack.covers(version, in: group)
        else { return }
        alerts.insert(warning)
    }

    /// - Parameter start: nil if the cluster's keys are not to be read.
    private func match(
        _ batch: [Archived], in group: KeyspaceID, from start: Bytes?, before end: Bytes?,
        isAlone: Bool, isLoad: Bool = false
    ) async throws {
        var rest: ArraySlice<Archived> = batch[...]
        func take(_ archived: Archived, at revision: Revision?) throws {
            if isLoad, archived.isLoaded, revision != nil, revision == archived.revision {
                loads[group.whole]?.isPresent = true
            }
            if let row = archived.withheld {
                if isAlone, live == nil || revision == archived.revision { return }
                // A missing load is listed as a whole.
                if isLoad, revision == nil, task.scope.method == .restore,
                    loads[group.whole]?.isPresent == false
                {
                    return
                }
                try add(.base(row, group), for: archived.key, in: group)
            }
            if let revision { try add(.live(revision, group), for: archived.key, in: group) }
        }
        var next: Bytes? = start
        while let from = next, let live {
            let page: KeyPage = try await live.cluster.keys(in: group, from: from, before: end)
            next = page.hasMore ? page.keys.last.map { $0.key + [0] } : nil
            for (key, revision) in page.keys {
                while let archived = rest.first, compareBytes(archived.key[...], key[...]) < 0 {
                    try take(rest.removeFirst(), at: nil)
                }
                if rest.first?.key == key {
                    try take(rest.removeFirst(), at: revision)
                } else if !ServerKeys.contains(key[...], in: group) {
                    try add(.live(revision, group), for: key, in: group)
                } else if let held = ServerKeys.resource(heldBy: key) {
                    try add(.held, for: held, in: group)
                }
            }
        }
        for archived in rest { try take(archived, at: nil) }
    }
}
