import BackupRepository
import Primitives

/// Which manifests must stay. The results are indices of `entries`.
extension Chain {
    /// How far the repository's clock may be behind the cluster's.
    private static let clockMarginSeconds: Int64 = 60

    /// A scheduled backup is kept for its own time, or for the cluster's latest `--keep` if that is longer.
    func unexpired(at now: UTCTime) async throws -> Set<Int> {
        let (point, segment) = (
            entries.last { $0.origin == .scheduled && $0.kind == .point },
            entries.last { $0.kind == .segment }
        )
        func keep(_ entry: Entry?) -> Int64 {
            entry.map { Int64($0.keepUntil.seconds(since: $0.covered)) } ?? 0
        }
        let notices = try await KeepNotice.all(
            in: store,
            storedAfter: (point?.covered ?? now).adding(seconds: -Self.clockMarginSeconds))
        let segmentSeconds = notices.map(\.segmentSeconds).reduce(keep(segment), max)
        let pointSeconds = notices.map(\.pointSeconds).reduce(keep(point), max)
        return Set(
            entries.indices.filter { index in
                let entry = entries[index]
                let seconds = entry.kind == .point ? pointSeconds : segmentSeconds
                return entry.keepUntil >= now
                    || entry.origin == .scheduled && entry.covered.adding(seconds: seconds) >= now
            })
    }

    /// From the last point before each pin's period, through the last segment that a restore to its end reads.
    func pinned(by pins: [Pin]) -> Set<Int> {
        var pinned: Set<Int> = []
        for pin in pins {
            let first =
                pin.from.flatMap { from in
                    entries.lastIndex {
                        $0.kind == .point && $0.origin.isCurrent
                            && max($0.covered, $0.lastWrite) <= from
                    }
                } ?? 0
            var end = entries.count
            if let to = pin.to,
                let reached = entries[first...].firstIndex(where: { $0.complete >= to })
            {
                let late = entries.lastIndex {
                    $0.kind == .segment && $0.firstWrite.map { $0 <= to } == true
                }
                // A point does not hold the moments just before its cut. The segment after it does.
                end = min(
                    end, max(reached + (entries[reached].kind == .point ? 1 : 0), late ?? 0) + 1)
            }
            pinned.formUnion(first..<end)
        }
        return pinned
    }
}
