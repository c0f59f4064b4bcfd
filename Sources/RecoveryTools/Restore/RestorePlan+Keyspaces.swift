import Primitives

extension RestorePlan {
    /// The keyspaces that exist at the plan's time, the built-in ones first.
    ///
    /// The archive does not say when a keyspace was created or deleted between two manifests. If the target lies
    /// between them, a deleted keyspace is restored, and a new one only if it had been written to by then.
    var keyspaces: [Chain.Part] {
        let cut = cutTime ?? UTCTime(microseconds: .max)
        let last = segments.last { point.covered < $0.covered && $0.covered <= cut } ?? point
        var parts = last.parts
        for segment in segments where segment.covered > max(cut, last.covered) {
            for part in segment.parts where part.firstWrite.map({ $0 <= cut }) == true {
                if let index = parts.firstIndex(where: { $0.name == part.name }) {
                    parts[index] = part
                } else {
                    parts.append(part)
                }
            }
        }
        // The others were deleted before the point was cut.
        let whole = Set(
            (point.parts + segments.flatMap { $0.parts.filter { $0.revisions.lowerBound <= 1 } })
                .map(\.identity))
        return parts.filter { whole.contains($0.identity) }
    }

    /// One for each keyspace that was deleted between the point and the plan's time.
    func deletionWarnings(keeping kept: [Chain.Part]) -> [String] {
        let identities = Set(kept.map(\.identity))
        var lastSeen: [String: (name: String, time: UTCTime)] = [:]
        for entry in [point] + segments.filter({ point.covered < $0.covered && $0.covered <= time })
        {
            for part in entry.parts where !identities.contains(part.identity) {
                lastSeen[part.identity] = (part.name, entry.covered)
            }
        }
        return lastSeen.values.map {
            "keyspace \($0.name) was deleted after \($0.time); --to-time \($0.time) restores it"
        }.sorted()
    }
}
