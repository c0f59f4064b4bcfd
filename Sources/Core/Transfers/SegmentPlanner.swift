import Primitives
import RecordModel

/// Decides which replica uploads which changes, and what the next segment's manifest says
/// (docs/decisions/0044-replicas-upload-backups.md). `Part` describes one group's uploaded packs.
///
/// Invariants:
/// 1. A group's position moves only when a manifest is stored, and then over a part that starts at that position.
/// 2. The positions of a keyspace's shards cover all its keys. New shards replace their ancestors in one manifest.
/// 3. A position's `covered` is the time of the cut that requested its last part, or earlier.
package struct SegmentPlanner<Part: Sendable>: Sendable {
    /// A replaced shard that had some of a new shard's keys.
    package struct Ancestor: Hashable, Sendable {
        package var identity: String
        package var archived: ArchivedRange
    }

    package struct Upload: Hashable, Sendable {
        /// Unique within this planner.
        package var number: Int
        package var group: ArchiveGroup
        package var after: Revision
        /// Of a shard that is new to the archive; empty if its keyspace is new too.
        package var ancestors: [Ancestor]?
        var covered: UTCTime
    }

    package struct Delivery: Sendable {
        package var part: Part
        package var revision: Revision
        /// The timestamp of the first change that is left for the next segment.
        package var nextWrite: UTCTime?

        package init(part: Part, revision: Revision, nextWrite: UTCTime?) {
            self.part = part
            self.revision = revision
            self.nextWrite = nextWrite
        }
    }

    /// One group in a manifest.
    package struct Entry: Sendable {
        /// Once the manifest is stored.
        package var position: ArchivePosition
        /// nil if the group has delivered nothing, and stays where it was.
        package var delivery: Delivery?
        /// Both for a shard that is new to the archive. The map also comes with the first rows of a moved base.
        package var ancestors: [Ancestor]?
        package var map: ShardMap?
    }

    /// A group that has been absent from the last segments.
    package struct Stall: Hashable, Sendable {
        package var id: KeyspaceID
        package var covered: UTCTime?
        package var segments = 0
        /// nil if no upload has ended yet.
        package var reason: String?

        /// The member that was asked first for the last upload that failed.
        var member: NodeID?
        /// After so many segments, an upload that is still running is given up.
        var timeoutSegments = 12

        init(of group: ArchiveGroup) { id = group.id }
    }

    package enum Step: Sendable {
        case upload([Upload])
        /// The archive cannot continue, and needs a new recovery point.
        case restart(damage: String)
    }

    /// The first timeout of an upload of all rows.
    private static var wholeUploadSegments: Int { 768 }

    package static var compacted: String { "history was compacted before it was archived" }

    /// In the order of the last manifest.
    package private(set) var positions: [ArchivePosition]
    /// The time of the last manifest's cut.
    private var lastCut: UTCTime
    /// The cut that no manifest has yet.
    package private(set) var cut: (covered: UTCTime, groups: [ArchiveGroup])?
    /// The uploads that are running or have delivered, by identity.
    private var attempts: [String: (upload: Upload, delivery: Delivery?)] = [:]
    private var absences: [String: Stall] = [:]
    private var nextNumber = 0

    /// - Parameter cut: a keyspace without a position did not exist at this time.
    package init(positions: [ArchivePosition], cut: UTCTime) {
        self.positions = positions
        lastCut = cut
    }

    /// The numbers of the uploads whose results are still wanted.
    package var running: Set<Int> {
        Set(attempts.values.filter { $0.delivery == nil }.map(\.upload.number))
    }

    /// Whether the manifest of the cut has nothing to wait for. A group that missed the last one is not awaited.
    package var isReady: Bool {
        attempts.allSatisfy { $1.delivery != nil || absences[$0]?.segments ?? 0 > 0 }
    }

    /// The shards whose key ranges `begin` needs.
    package func replacedShards(by groups: [ArchiveGroup]) -> [ArchivePosition] {
        let (live, names) = (Set(groups.map(\.identity)), Set(groups.map(\.map?.keyspace.name)))
        return positions.filter {
            $0.id.isShard && !live.contains($0.identity) && names.contains($0.id.whole.name)
        }
    }

    /// Starts the next segment.
    ///
    /// - Parameters:
    ///   - groups: from a linearizable read that began at `covered` or later.
    ///   - replaced: the key ranges of `replacedShards`, by identity.
    package mutating func begin(
        _ groups: [ArchiveGroup], covered: UTCTime, replaced: [String: KeyInterval]
    ) -> Step {
        let live = Dictionary(groups.map { ($0.identity, $0) }) { first, _ in first }
        attempts = attempts.filter { live[$0.key] != nil }
        absences = absences.filter { live[$0.key] != nil }
        for index in positions.indices
        where positions[index].id.isShard && positions[index].shardOf == nil {
            let keyspace = positions[index].id.whole
            positions[index].shardOf =
                positions.lazy.filter { $0.id.whole == keyspace }
                .compactMap { live[$0.identity]?.map?.identity }.first
        }
        let archived = Dictionary(positions.map { ($0.identity, $0.revision) }) { first, _ in first
        }
        giveUpOverdueUploads()
        var uploads: [Upload] = []
        var load: [NodeID: Int] = [:]
        for group in groups where attempts[group.identity] == nil {
            var ancestors: [Ancestor]?
            if archived[group.identity] == nil, let shard = group.shard {
                guard let found = self.ancestors(of: group, shard, live, replaced) else {
                    return .restart(damage: "the keys of a replaced shard are no longer known")
                }
                let ranges =
                    found.isEmpty && !group.isRestored
                    ? [ArchivedRange(keys: shard.keys, revision: .initial)] : found.map(\.archived)
                guard ranges.allSatisfy({ shard.floor(of: $0.keys) <= $0.revision }) else {
                    return .restart(damage: Self.compacted)
                }
                ancestors = found
            }
            let failed = absences[group.identity]?.member
            let member = group.candidates.min {
                ($0 == failed ? 1 : 0, load[$0] ?? 0, $0) < (
                    $1 == failed ? 1 : 0, load[$1] ?? 0, $1
                )
            }
            if let member { load[member, default: 0] += 1 }
            nextNumber += 1
            uploads.append(
                Upload(
                    number: nextNumber, group: group.preferring(member),
                    after: archived[group.identity] ?? ancestors?.map(\.archived.revision).min()
                        ?? .initial,
                    ancestors: ancestors, covered: covered))
        }
        for upload in uploads { attempts[upload.group.identity] = (upload, nil) }
        cut = (covered, groups)
        return .upload(uploads)
    }

    /// A member may hang on its way to the repository. The timeout doubles, so that a long upload ends at last.
    private mutating func giveUpOverdueUploads() {
        for (identity, attempt) in attempts where attempt.delivery == nil {
            guard let stall = absences[identity], stall.segments == stall.timeoutSegments else {
                continue
            }
            let isWhole = attempt.upload.group.isRestored && attempt.upload.after == .initial
            if isWhole, stall.segments < Self.wholeUploadSegments { continue }
            failed(attempt.upload, because: "its replica has not finished the upload")
        }
        for (identity, stall) in absences where stall.segments == stall.timeoutSegments {
            absences[identity]?.timeoutSegments = 2 * stall.timeoutSegments
        }
    }

    /// For a planner with a full point's positions: where a differential point's part of a group begins.
    ///
    /// - Returns: nil if the group is new, or lacks some history since, and must be uploaded whole.
    package func origin(
        of group: ArchiveGroup, among groups: [ArchiveGroup], replaced: [String: KeyInterval]
    ) -> (after: Revision, archived: [ArchivedRange])? {
        if let own = positions.first(where: { $0.identity == group.identity }) {
            return (own.revision, [])
        }
        let live = Dictionary(groups.map { ($0.identity, $0) }) { first, _ in first }
        guard let shard = group.shard,
            let ranges = ancestors(of: group, shard, live, replaced)?.map(\.archived),
            let after = ranges.map(\.revision).min(),
            ranges.allSatisfy({ shard.floor(of: $0.keys) <= $0.revision })
        else { return nil }
        return (after, ranges)
    }

    /// nil if they cannot be told.
    private func ancestors(
        of group: ArchiveGroup, _ shard: ShardMap.Shard, _ live: [String: ArchiveGroup],
        _ replaced: [String: KeyInterval]
    ) -> [Ancestor]? {
        var found: [Ancestor] = []
        for old in positions
        where old.id.isShard && old.id.whole == group.id.whole && live[old.identity] == nil {
            guard let shardOf = old.shardOf else { return nil }
            // Otherwise it belonged to a deleted keyspace with the same name.
            guard shardOf == group.map?.identity else { continue }
            guard let keys = replaced[old.identity] else { return nil }
            guard let common = keys.intersection(shard.keys) else { continue }
            found.append(
                Ancestor(
                    identity: old.identity,
                    archived: ArchivedRange(keys: common, revision: old.revision)))
        }
        return found
    }

    package mutating func delivered(_ delivery: Delivery, for upload: Upload) {
        guard attempts[upload.group.identity]?.upload.number == upload.number else { return }
        attempts[upload.group.identity]?.delivery = delivery
    }

    /// The next cut tries again.
    package mutating func failed(_ upload: Upload, because reason: String) {
        let identity = upload.group.identity
        guard attempts[identity]?.upload.number == upload.number else { return }
        attempts[identity] = nil
        absences[identity, default: Stall(of: upload.group)].reason = reason
        absences[identity]?.member = upload.group.holders.first
    }

    /// The manifest of the cut, with the parts that have been delivered so far.
    package var entries: [Entry] {
        guard let groups = cut?.groups else { return [] }
        let archived = Dictionary(positions.map { ($0.identity, $0) }) { first, _ in first }
        let known = Set(positions.compactMap(\.shardOf))
        let waiting = Set(
            groups.filter { archived[$0.identity] == nil && attempts[$0.identity]?.delivery == nil }
                .compactMap(\.map?.identity)
        ).intersection(known)
        var entries: [Entry] = []
        for group in groups {
            let (old, attempt) = (archived[group.identity], attempts[group.identity])
            if old == nil, let shardOf = group.map?.identity, waiting.contains(shardOf) { continue }
            var entry = Entry(
                position: ArchivePosition(
                    of: group, revision: old?.revision ?? .initial, covered: old?.covered ?? lastCut
                ))
            if old == nil, let map = group.map {
                (entry.ancestors, entry.map) = (attempt?.upload.ancestors ?? [], map.settled)
            } else if old?.revision == .initial, group.map?.movedFrom != nil {
                entry.map = group.map
            }
            if let upload = attempt?.upload, let delivery = attempt?.delivery {
                entry.delivery = delivery
                entry.position.revision = delivery.revision
                entry.position.covered = min(
                    upload.covered, delivery.nextWrite?.adding(microseconds: -1) ?? upload.covered)
            }
            entries.append(entry)
        }
        let live = Set(groups.map(\.identity))
        return entries
            + positions.filter {
                !live.contains($0.identity) && $0.shardOf.map(waiting.contains) == true
            }.map { Entry(position: $0) }
    }

    /// - Parameter entries: of the manifest that has been stored. Nothing may have been delivered since they were read.
    package mutating func stored(_ entries: [Entry]) {
        guard let (covered, groups) = cut else { return }
        (positions, lastCut, cut) = (entries.map(\.position), covered, nil)
        for group in groups {
            guard attempts[group.identity]?.delivery == nil else {
                absences[group.identity] = nil
                continue
            }
            absences[group.identity, default: Stall(of: group)].segments += 1
            // A new shard holds its keyspace back where the ancestors stand.
            absences[group.identity]?.covered =
                positions.first { $0.identity == group.identity }?.covered
                ?? positions.filter { $0.shardOf == group.map?.identity }.map(\.covered).min()
        }
        for entry in entries where entry.delivery != nil { attempts[entry.position.identity] = nil }
    }

    /// Drops the cut and its parts, if the manifest could not be stored or would say nothing new.
    package mutating func abandon() { (attempts, cut) = ([:], nil) }

    /// By name.
    package var stalls: [Stall] {
        absences.values.filter { $0.segments > 0 }.sorted { $0.id.name < $1.id.name }
    }

    /// Every write that was acknowledged before this time is archived.
    package var covered: UTCTime { positions.map(\.covered).min() ?? lastCut }
}
