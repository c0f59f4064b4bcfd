import BackupRepository
import Primitives
import RecoveryRepository

extension RestorePlan {
    /// The last manifest that was complete at the plan's time, and the segments after it.
    package var division: (last: Chain.Entry, later: [Chain.Entry]) {
        let cut = cutTime ?? UTCTime(microseconds: .max)
        let following = segments.filter { point.covered < $0.covered }
        return (
            following.last { $0.created <= cut } ?? point, following.filter { $0.created > cut }
        )
    }

    /// The keyspaces that exist at the plan's time, the built-in ones first.
    ///
    /// The archive does not say when a keyspace was created or deleted between two manifests. If the target lies
    /// between them, a deleted keyspace is restored, and a new one only if it had been written to by then.
    package var keyspaces: [Chain.Part] {
        let (last, later) = division
        var seen: Set<String> = []
        var parts = last.parts.filter { seen.insert($0.family).inserted }
        for segment in later {
            for part in segment.parts {
                let isWritten = part.firstWrite.map { $0 <= time } ?? false
                if let index = parts.firstIndex(where: { $0.keyspaceName == part.keyspaceName }) {
                    if isWritten { parts[index] = part }
                } else if isWritten || segment.covered <= time {
                    parts.append(part)
                }
            }
        }
        // The others were deleted before the point was cut.
        let begun = segments.flatMap { $0.parts.filter { $0.revisions.lowerBound <= 1 } }
        let unarchived = unarchived
        let whole = Set((point.parts + begun).map(\.family))
        return parts.filter { whole.contains($0.family) && !unarchived.contains($0.family) }
            .flatMap(groups(of:))
    }

    /// The families of the new keyspaces whose first upload had not ended. Unless one is known to have begun empty, a
    /// restore may have filled it, and it would come back without some or all of its records.
    var unarchived: Set<String> {
        guard cutTime == nil else { return [] }
        let waiting = (segments.last?.parts ?? []).filter {
            $0.isStalled && $0.revisions.upperBound == 1 && point.parts(of: $0.family).isEmpty
        }
        return Set(waiting.map(\.family)).filter { family in
            !segments.contains {
                $0.parts(of: family).contains { !$0.isStalled && $0.revisions.lowerBound == 1 }
            }
        }
    }

    /// The part itself, or for a shard, the first shards of its keyspace that have every write up to the plan's time.
    /// A new shard brings the last changes of its ancestors, so they may be those of a few seconds later.
    func groups(of part: Chain.Part) -> [Chain.Part] {
        guard part.isShard else { return [part] }
        var (shards, covered) = (point.parts(of: part.family), point.covered)
        for segment in segments {
            let found = segment.parts(of: part.family)
            if found.generation > shards.generation {
                // A new shard may bring an ancestor's late part of an earlier transaction.
                let first = found.filter { $0.ancestors != nil }.compactMap(\.firstWrite).min()
                if let cutTime, !shards.isEmpty, cutTime <= covered,
                    first.map({ cutTime < $0 }) ?? true
                {
                    continue
                }
                shards = found
            }
            guard found.generation == shards.generation else { continue }
            covered = max(covered, found.map(\.covered).min() ?? covered)
        }
        return shards
    }

    /// The replica count at the plan's time, which may differ from the point's. nil for a built-in keyspace.
    func replicas(of part: Chain.Part) throws(BackupProblem) -> Int? {
        let latest = division.last.parts(of: part.family).first ?? part
        _ = try RestoredKeyspace.id(named: latest.name, replicas: latest.replicas)
        return latest.replicas
    }

    /// An idle segment matters only for its new shards, and for a group's metadata, which a later one supersedes.
    var segmentsToRead: [Chain.Entry] {
        var seen: [String: Int] = [:]
        return segments.reversed().filter { segment in
            var hasLastMetadata = false
            for part in segment.parts
            where !part.isStalled && segment.created <= cutTime ?? segment.created {
                seen[part.identity, default: 0] += 1
                hasLastMetadata = hasLastMetadata || seen[part.identity, default: 0] <= 3
            }
            return hasLastMetadata || segment.rowCount > 0
                || segment.parts.contains { $0.ancestors != nil || $0.revisions.lowerBound == 0 }
        }.reversed()
    }

    /// One for each keyspace that the restore lacks, or has in an earlier state than the others.
    func keyspaceWarnings(keeping kept: [Chain.Part], in chain: Chain) -> [String] {
        let families = Set(kept.map(\.family))
        let entries = manifests
        let time = cutTime ?? max(time, entries.last?.covered ?? time)
        var lastSeen: [String: (name: String, time: UTCTime)] = [:]
        for entry in entries {
            // The group that is furthest behind comes last.
            for part in entry.parts.sorted(by: { $0.covered > $1.covered })
            where entry.covered <= time || lastSeen[part.family] != nil {
                lastSeen[part.family] = (part.keyspaceName, part.covered)
            }
        }
        let deleted = lastSeen.compactMap { family, seen -> String? in
            if !families.contains(family), unarchived.contains(family) {
                return "keyspace \(seen.name) is left out, because its first upload had not ended"
            }
            guard families.contains(family) else {
                return
                    "keyspace \(seen.name) was deleted after \(seen.time); --to-time \(seen.time) restores it"
            }
            guard seen.time < time, entries.last?.parts(of: family).isEmpty == true else {
                return nil
            }
            return
                "keyspace \(seen.name) was deleted before it was archived again: its writes after \(seen.time) are missing"
        }
        return deleted.sorted()
            + unreached(in: chain).map {
                "point \(point.sequence) is partial: it lacks keyspace \($0)"
            }
    }

    /// The keyspaces that a point from one member lacks, and that the last complete manifest has.
    func unreached(in chain: Chain) -> [String] {
        guard !point.origin.isCurrent else { return [] }
        let complete = chain.entries.last { $0.origin.isCurrent && $0.sequence < point.sequence }
        return complete?.parts.filter { point.part($0.identity) == nil }.map(\.name) ?? []
    }
}
