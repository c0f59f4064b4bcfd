import BackupRepository
import Primitives

extension RestorePlan {
    /// The last manifest that was complete at the plan's time, and the segments after it.
    private var division: (last: Chain.Entry, later: [Chain.Entry]) {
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
    var keyspaces: [Chain.Part] {
        let (last, later) = division
        var parts = last.parts
        for segment in later {
            for part in segment.parts {
                let isWritten = part.firstWrite.map { $0 <= time } ?? false
                if let index = parts.firstIndex(where: { $0.name == part.name }) {
                    if isWritten { parts[index] = part }
                } else if isWritten || segment.covered <= time {
                    parts.append(part)
                }
            }
        }
        // The others were deleted before the point was cut.
        let begun = segments.flatMap { $0.parts.filter { $0.revisions.lowerBound <= 1 } }
        let whole = Set((point.parts + begun).map(\.identity))
        return parts.filter { whole.contains($0.identity) }
    }

    /// One for each keyspace that the restore lacks, or has in an earlier state than the others.
    func keyspaceWarnings(keeping kept: [Chain.Part], in chain: Chain) -> [String] {
        let identities = Set(kept.map(\.identity))
        let entries = [point] + segments.filter { point.covered < $0.covered }
        var lastSeen: [String: (name: String, time: UTCTime)] = [:]
        for entry in entries {
            for part in entry.parts where entry.covered <= time || lastSeen[part.identity] != nil {
                lastSeen[part.identity] = (part.keyspaceName, entry.covered)
            }
        }
        let deleted = lastSeen.compactMap { identity, seen -> String? in
            guard identities.contains(identity) else {
                return
                    "keyspace \(seen.name) was deleted after \(seen.time); --to-time \(seen.time) restores it"
            }
            guard seen.time < time, entries.last?.part(identity) == nil else { return nil }
            return
                "keyspace \(seen.name) was deleted before it was archived again: its writes after \(seen.time) are missing"
        }
        // The shards of a keyspace share a warning.
        return Set(deleted).sorted()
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
