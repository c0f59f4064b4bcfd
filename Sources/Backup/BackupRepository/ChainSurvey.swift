import Cryptography
import ObjectStorage
import Primitives
import RecordModel

/// The times that a repository's scheduled points and segments can restore, and the number of changes in its latest
/// segments. It reads no packs and needs no private key. Each step does a bounded part of the reading, and the next
/// one continues.
package struct ChainSurvey: Sendable {
    /// A step reads manifests until they have this many groups in all. A manifest counts as `groupsMin` at least.
    private static let groupsPerStep = 50_000
    private static let groupsMin = 100
    /// Changes are kept for this long, and for this many segments. Older ones are dropped.
    private static let changesSeconds: Int64 = 86_400
    private static let segmentsMax = 20_000
    /// The time between listings of all manifests, which find those that were pruned or have vanished.
    private static let listingSeconds = 300.0
    /// Points in a row that are passed over in search of the last segment before a gap.
    private static let pointsSkippedMax: UInt64 = 8

    package struct Segment: Sendable {
        package var covered: UTCTime
        /// Without those of `system`, the audit log and restores.
        package var versions: UInt64
    }

    package struct Summary: Sendable {
        /// In order and apart.
        package var restorable: [ClosedRange<UTCTime>] = []
        /// The scheduled points that can be restored, oldest first.
        package var points: [Catalogue.Point] = []
        /// Consecutive, oldest first.
        package var segments: [Segment] = []
        /// Later manifests remain to be read, so more may be restorable.
        package var isBehind = true
        /// Earlier segments remain to be read.
        package var hasEarlierSegments = false
    }

    package private(set) var summary = Summary()
    private var catalogue = Catalogue()
    private var listedAt: UTCTime?
    private var lastListed: UInt64 = 0
    /// The absent manifests below `lastListed`, in order.
    private var gaps: [Range<UInt64>] = []
    /// By the start of a gap: the time through which the segments before it are complete.
    private var completeBeforeGap: [UInt64: UTCTime] = [:]
    /// The next manifests to read, forwards and backwards. The latter is 0 when there is none.
    private var next: UInt64 = 1
    private var previous: UInt64 = 0

    package init() {}

    /// - Parameter signers: the cluster's key and its predecessors.
    package mutating func step(in store: any ObjectStore, signers: [Signer], now: UTCTime)
        async throws
    {
        if listedAt.map({ abs(now.seconds(since: $0)) > Self.listingSeconds }) ?? true {
            try await list(store, signers)
            listedAt = now
        }
        var budget = Self.groupsPerStep
        try await readForwards(store, signers, &budget)
        let oldest = now.adding(seconds: -Self.changesSeconds)
        try await readBackwards(store, signers, to: oldest, &budget)
        summary.segments = Array(
            summary.segments.drop { $0.covered < oldest }.suffix(Self.segmentsMax))
        summary.hasEarlierSegments = previous > 0
        try await findRestorable(store)
    }

    private mutating func list(_ store: any ObjectStore, _ signers: [Signer]) async throws {
        let newest = try await Catalogue.newest(in: store) { signer, _ in signers.contains(signer) }
        if let newest, let head = newest.head?.sequence,
            next == 1 || head > next + Catalogue.interval
        {
            (catalogue, next, previous, summary.segments) = (newest, head + 1, head, [])
        }
        var (absent, expected): ([Range<UInt64>], UInt64) = ([], 1)
        try await store.list(prefix: ChainManifest.prefix, after: nil) { versions in
            guard let key = versions.originalFirst.first?.key,
                let sequence = ChainManifest.sequence(ofKey: key), sequence >= expected
            else { return }
            if sequence > expected { absent.append(expected..<sequence) }
            expected = sequence + 1
        }
        // The newest manifests have vanished, and others may take their numbers.
        if expected < next, catalogue.head != nil {
            self = ChainSurvey()
            if let newest, let head = newest.head?.sequence {
                (catalogue, next, previous) = (newest, head + 1, head)
            }
        }
        (gaps, lastListed, completeBeforeGap) = (absent, expected - 1, [:])
    }

    private mutating func readForwards(
        _ store: any ObjectStore, _ signers: [Signer], _ budget: inout Int
    ) async throws {
        summary.isBehind = true
        while budget > 0 {
            if let gap = gaps.first(where: { $0.contains(next) }) { next = gap.upperBound }
            let stored = try await StoredManifest.find(next, in: store)
            guard stored != nil || next <= lastListed else {
                summary.isBehind = false
                return
            }
            next += 1
            budget -= max(Self.groupsMin, stored?.manifest.keyspaces.count ?? 0)
            guard let stored, stored.manifest.kind == .point || signers.contains(stored.signer)
            else { continue }
            // The changes before a break are not known to be all.
            if !catalogue.add(stored) { (summary.segments, previous) = ([], 0) }
            if let segment = Segment(stored.manifest) { summary.segments.append(segment) }
        }
    }

    private mutating func readBackwards(
        _ store: any ObjectStore, _ signers: [Signer], to oldest: UTCTime, _ budget: inout Int
    ) async throws {
        while budget > 0, previous > 0 {
            guard summary.segments.count < Self.segmentsMax,
                let stored = try await StoredManifest.find(previous, in: store),
                stored.manifest.kind == .point
                    || signers.contains(stored.signer) && stored.manifest.covered >= oldest
            else {
                previous = 0
                return
            }
            previous -= 1
            budget -= max(Self.groupsMin, stored.manifest.keyspaces.count)
            if let segment = Segment(stored.manifest) { summary.segments.insert(segment, at: 0) }
        }
    }

    private mutating func findRestorable(_ store: any ObjectStore) async throws {
        func isPresent(_ sequence: UInt64) -> Bool { !gaps.contains { $0.contains(sequence) } }
        let points = catalogue.points.filter {
            $0.isScheduled && isPresent($0.sequence) && isPresent($0.base ?? $0.sequence)
        }
        var spans: [ClosedRange<UTCTime>] = []
        for point in points {
            let end = try await end(after: point, store)
            spans.append(point.time...max(point.time, end))
        }
        (summary.points, summary.restorable) = (points, UTCTime.union(spans))
    }

    private mutating func end(after point: Catalogue.Point, _ store: any ObjectStore) async throws
        -> UTCTime
    {
        guard let from = point.archiveFrom, let run = catalogue.run(after: point) else {
            return point.time
        }
        guard let gap = gaps.first(where: { $0.upperBound > from && $0.lowerBound <= run.last })
        else { return run.complete }
        guard gap.lowerBound > point.sequence + 1 else { return point.time }
        if let known = completeBeforeGap[gap.lowerBound] { return known }
        for distance in 1...min(Self.pointsSkippedMax, gap.lowerBound - point.sequence - 1) {
            let manifest = try await StoredManifest.find(gap.lowerBound - distance, in: store)?
                .manifest
            guard let manifest, manifest.kind == .segment else { continue }
            completeBeforeGap[gap.lowerBound] = manifest.complete
            return manifest.complete
        }
        return point.time
    }
}

extension ChainSurvey.Segment {
    /// nil for a point.
    fileprivate init?(_ manifest: ChainManifest) {
        guard manifest.kind == .segment else { return nil }
        let changed = manifest.keyspaces.filter {
            $0.name != KeyspaceID.system.name && KeyspaceID.auditGroup(named: $0.name) == nil
                && $0.isRestored != true
        }
        self.init(covered: manifest.covered, versions: changed.reduce(0) { $0 &+ $1.rowCount })
    }
}

extension UTCTime {
    /// The same times, as periods that are in order and apart.
    package static func union(_ ranges: [ClosedRange<UTCTime>]) -> [ClosedRange<UTCTime>] {
        var periods: [ClosedRange<UTCTime>] = []
        for range in ranges.sorted(by: { $0.lowerBound < $1.lowerBound }) {
            if let last = periods.last, range.lowerBound <= last.upperBound {
                periods[periods.count - 1] =
                    last.lowerBound...max(last.upperBound, range.upperBound)
            } else {
                periods.append(range)
            }
        }
        return periods
    }
}
