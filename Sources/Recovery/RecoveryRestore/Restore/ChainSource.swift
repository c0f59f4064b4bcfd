import AccessModel
import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import StoreAPI

/// A recovery point merged with the archived changes up to a target.
///
/// The changes are read, checked against their digests and sorted by key when the source is made. The point's packs
/// are read while the rows are consumed. Versions that were expunged before the target are left out.
package final class ChainSource: RestoreSource {
    /// A larger segment is read one pack at a time.
    private static let prefetchedBytesMax = 96 << 20

    private struct Opened: Sendable {
        var entry: Chain.Entry
        var manifest: ChainManifest
        /// By identity.
        var stated: [String: GroupHistory.Stated]
        /// By the pack's key.
        var prefetched: [String: Bytes] = [:]

        init(_ entry: Chain.Entry, _ chain: Chain, _ identities: [AgeIdentity]) async throws {
            self.entry = entry
            manifest = try await chain.manifest(of: entry)
            let details = try SealedDetails(opening: manifest, with: identities)
            stated = try Dictionary(
                zip(manifest.keyspaces, details.keyspaces).map { ($0.identity, ($0, $1)) }
            ) { _, _ in
                throw BackupProblem(.malformed, object: entry.key, "it has a keyspace twice")
            }
        }
    }

    /// The groups of one keyspace while the segments are applied.
    private struct Family {
        var name: String
        /// The generation of the shards to restore.
        var target: Int
        var generation = 0
        var groups: [GroupHistory] = []
    }

    package private(set) var id: String
    package let cluster: ClusterID?
    package let policy: Policy?
    package let settings: ClusterSettings?
    package private(set) var keyspaces: [RestoredKeyspace] = []

    /// What the manifests state of each of `keyspaces`.
    package let parts: [Chain.Part]
    /// Of each of `keyspaces`.
    package private(set) var groups: [GroupHistory] = []

    /// - Parameter selection: nil for all keyspaces.
    /// - Parameter share: the names of the groups to read; nil for all that are selected.
    package init(
        _ plan: RestorePlan, in chain: Chain, only selection: KeyspaceSelection? = nil,
        share: Set<String>? = nil,
        identities: [AgeIdentity], workspace: Workspace
    ) async throws {
        let all = plan.keepsErased ? plan.keyspacesEver : plan.keyspaces
        let parts = all.filter {
            selection?.includes($0.keyspaceName) != false && share?.contains($0.name) != false
        }
        let endings = Dictionary(grouping: parts.filter(\.isShard), by: \.family).compactMapValues {
            plan.ending(of: $0[0].family)
        }
        let leftOut = Set(all.map(\.identity)).subtracting(parts.map(\.identity))
        let checked = all.filter { if case .ragged = endings[$0.family] { true } else { false } }
        // A shard that is none of these has been replaced, perhaps by a wanted one.
        let unwanted = leftOut.subtracting(checked.map(\.identity))
        let names = Set(parts.map(\.keyspaceName))
        self.parts = parts
        if !plan.keepsErased {
            (plan.warnings + plan.keyspaceWarnings(keeping: all, in: chain))
                .forEach(workspace.warn)
        }
        if let selection {
            selection.warn(of: try selection.check(among: all.map(\.name)), workspace)
        }
        let point = try await Opened(plan.point, chain, identities)
        policy = try await plan.policy(in: chain, identities: identities)
        let last = plan.division.last
        let stating =
            last.sequence == plan.point.sequence
            ? point.manifest : try await chain.manifest(of: last)
        var settings = try plan.settings(of: stating, in: chain)
        settings.leaveOut(all.filter { leftOut.contains($0.identity) }.map(\.name))
        self.settings = settings
        id = try selection?.restoreID(of: plan.point.sha256) ?? plan.point.sha256
        cluster = ClusterID(plan.point.cluster)
        func makeGroup(_ part: Chain.Part) throws -> GroupHistory {
            try GroupHistory(part, in: chain, identities: identities, scratch: workspace.scratch)
        }
        var base: Opened?
        if let entry = plan.fullPoint {
            base = try await Opened(entry, chain, identities)
        }
        var families: [Family] = []
        for (name, own) in Dictionary(grouping: parts, by: \.family) {
            var groups = try await Self.groups(
                of: name, in: point, on: base, without: unwanted, plan, makeGroup
            ) {
                try await $0.rows(from: chain, with: identities)
            }
            if groups.isEmpty, !own[0].isShard { groups = [try makeGroup(own[0])] }
            families.append(
                Family(
                    name: name, target: all.filter { $0.family == name }.generation,
                    generation: plan.point.parts(of: name).generation, groups: groups))
        }
        let wanted = plan.segmentsToRead
        var segments = Prefetcher(wanted, bytes: \.uncompressedBytes) { entry in
            var segment = try await Opened(entry, chain, identities)
            let groups = segment.manifest.keyspaces.filter {
                names.contains(String($0.name.prefix { $0 != "." }))
                    && !unwanted.contains($0.identity) && !plan.skips($0)
            }
            for pack in groups.flatMap(\.packs)
            where entry.uncompressedBytes <= Self.prefetchedBytesMax {
                segment.prefetched[pack.key] = try await pack.rows(from: chain, with: identities)
            }
            return segment
        }
        var done = 0
        while let segment = try await segments.next() {
            for index in families.indices {
                try Self.replaceShards(of: &families[index], by: segment, makeGroup)
                for group in families[index].groups where !unwanted.contains(group.identity) {
                    guard let stated = segment.stated[group.identity] else { continue }
                    try await group.apply(stated, of: segment.manifest, plan) { pack in
                        if let rows = segment.prefetched[pack.key] { return rows }
                        return try await pack.rows(from: chain, with: identities)
                    }
                    guard let former = stated.sealed.metadata.shardMap?.movedFrom else { continue }
                    for each in families[index].groups {
                        each.keyspace.metadata.shardMap?.movedFrom = former
                    }
                }
            }
            done += 1
            workspace.progress("reading the archive's segments", done, of: wanted.count)
        }
        if !plan.keepsErased {
            try await plan.expungeWarnings(in: chain, identities: identities) {
                names.contains(String($0.name.prefix { $0 != "." }))
                    && !unwanted.contains($0.identity)
            }.forEach(workspace.warn)
        }
        let found = Dictionary(families.flatMap(\.groups).map { ($0.identity, $0) }) { $1 }
        for (index, part) in parts.enumerated() {
            guard let group = found[part.identity] else {
                throw BackupProblem(.malformed, "the archive does not lead to shard \(part.name)")
            }
            workspace.progress("counting the versions of the keyspaces", index, of: parts.count)
            let loaded: Revision? = plan.loaded[part.identity]
            group.keyspace.point.revision = max(group.keyspace.point.revision, loaded ?? .none)
            try await group.finish(counts: !plan.keepsErased && loaded == nil)
            group.keyspace.replicas = try plan.replicas(of: part)
            if let bytes = stating.splitBytes?[part.family],
                bytes == 0 || bytes >= ShardMap.splitBytesMin
            {
                group.keyspace.metadata.shardMap?.splitBytes = bytes
            }
            groups.append(group)
        }
        for family in families {
            if let ending = endings[family.name] {
                try await end(family, at: ending, of: plan, workspace)
            }
        }
        keyspaces = groups.map(\.keyspace)
        guard !plan.segments.isEmpty || keyspaces.contains(where: { $0.omission != nil }) else {
            return
        }
        let contents = keyspaces.map {
            ($0.id.isPlaced ? "\($0.id) " : "")
                + "\($0.point.revision) \($0.point.compactRevision) \($0.digest) \(Hex.encode($0.metadata.encoded))"
        }
        id = Hex.encode(try Crypto.sha256(([id] + contents).joined(separator: "\n").utf8))
    }

    @inline(never) private func end(
        _ family: Family, at ending: RestorePlan.Ending, of plan: RestorePlan,
        _ workspace: Workspace
    ) async throws {
        let omission: Omission?
        switch ending {
        case .moment(let time): omission = Omission(after: time.microseconds)
        case .ragged(let check):
            omission = try await check.run(
                on: family.groups.map(\.keyspace), scratch: workspace.scratch,
                warn: { if !plan.keepsErased { workspace.warn($0) } },
                rows: {
                    try family.groups[$0].rows(after: check.after, keepsErased: true)
                })
        }
        guard let omission else { return }
        for (part, group) in zip(parts, groups) where part.family == family.name {
            let rows = try group.rows(after: omission.after, keepsErased: false)
            group.keyspace = try await omission.applied(to: group.keyspace, rows) ?? group.keyspace
        }
        if case .moment(let time) = ending, time < plan.time, !plan.keepsErased,
            let cut = family.groups.first(where: { $0.keyspace.omission != nil })
        {
            workspace.note(
                "keyspace \(cut.keyspace.id.whole) is as of \(time), the last moment that all its shards have reached"
            )
        }
    }

    /// A keyspace as of a point.
    ///
    /// - Parameter base: of a differential point.
    private static func groups(
        of family: String, in point: Opened, on base: Opened?, without unwanted: Set<String>,
        _ plan: RestorePlan,
        _ makeGroup: (Chain.Part) throws -> GroupHistory, read: (Pack) async throws -> Bytes
    ) async throws -> [GroupHistory] {
        func whole(_ part: Chain.Part, in opened: Opened?) throws -> GroupHistory {
            let group = try makeGroup(part)
            if let stated = opened?.stated[part.identity] { group.start(from: stated) }
            return group
        }
        let parts = point.entry.parts(of: family)
        let replaced = try (base?.entry.parts(of: family) ?? [])
            .filter { point.stated[$0.identity] == nil }.map { try whole($0, in: base) }
        var groups: [GroupHistory] = []
        for part in parts {
            guard let stated = point.stated[part.identity], stated.keyspace.afterRevision > 0,
                !unwanted.contains(part.identity)
            else {
                groups.append(try whole(part, in: point))
                continue
            }
            let (group, map) = (try whole(part, in: base), stated.sealed.metadata.shardMap)
            if base?.stated[part.identity] == nil, let map {
                try group.start(in: map, replacing: replaced)
            }
            guard group.lowestRevision == Revision(stated.keyspace.afterRevision) else {
                throw BackupProblem(
                    .malformed, object: point.entry.key,
                    "keyspace \(part.name) does not continue its full point")
            }
            try await group.apply(stated, of: point.manifest, plan, read: read)
            group.keyspace.metadata.shardMap = map
            groups.append(group)
        }
        return groups
    }

    /// Follows a split or merge, or the creation of a sharded keyspace.
    private static func replaceShards(
        of family: inout Family, by segment: Opened,
        _ makeGroup: (Chain.Part) throws -> GroupHistory
    ) throws {
        guard family.generation < family.target,
            case let parts = segment.entry.parts(of: family.name),
            family.generation < parts.generation, parts.generation <= family.target
        else { return }
        guard
            let map = parts.lazy.compactMap({
                segment.stated[$0.identity]?.sealed.metadata.shardMap
            })
            .first
        else {
            throw BackupProblem(
                .malformed, object: segment.entry.key, "has new shards, but no shard map")
        }
        let replaced = family.groups.filter { segment.stated[$0.identity] == nil }
        family.groups = try parts.map { part in
            if let kept = family.groups.first(where: { $0.identity == part.identity }) {
                return kept
            }
            let group = try makeGroup(part)
            try group.start(in: map, replacing: replaced)
            return group
        }
        family.generation = parts.generation
        for group in family.groups { group.keyspace.metadata.shardMap = map }
    }

    package func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream
    {
        guard let index = keyspaces.firstIndex(where: { $0.id == keyspace }) else {
            throw BackupProblem(.missing, "the backup holds no keyspace \(keyspace)")
        }
        return try groups[index].rows(skippingThrough: key)
    }

    package func changes(of keyspace: KeyspaceID, after revision: Revision) throws -> any RowStream
    {
        guard let index = keyspaces.firstIndex(where: { $0.id == keyspace }) else {
            throw BackupProblem(.missing, "the backup holds no keyspace \(keyspace)")
        }
        return try groups[index].changes(after: revision)
    }

    /// - Parameter index: of `keyspaces`.
    package func rows(at index: Int) throws -> any RowStream { try groups[index].rows() }
}
