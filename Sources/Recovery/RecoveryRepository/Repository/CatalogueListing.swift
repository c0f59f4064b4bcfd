import BackupRepository
import ObjectStorage
import Primitives

/// A repository's points and restorable periods, from its catalogue, the manifests after that, and the points' own.
/// It does not notice a segment or pack that was lost from the middle of a period.
package struct CatalogueListing: Sendable {
    /// Only the points.
    package let chain: Chain
    package private(set) var segments = 0
    package private(set) var restorable: [ClosedRange<UTCTime>] = []

    /// nil without a catalogue, or if the repository differs from it in a way that pruning does not explain.
    package init?(
        of store: any ObjectStore, trust: Trust, now: UTCTime, workspace: Workspace
    ) async throws {
        let trust = try await trust.followingSuccessions(in: store)
        guard var catalogue = try await trust.catalogue(in: store),
            try await Self.extend(&catalogue, in: store, trust),
            try await trust.lostTail(after: catalogue.head?.sequence ?? 0, in: store) == nil
        else { return nil }
        func exists(_ sequence: UInt64) async throws -> Bool {
            try await !store.versions(of: ChainManifest.key(sequence)).isEmpty
        }
        var points: [Catalogue.Point] = []
        for point in catalogue.points {
            if point.keepUntil < now, try await !exists(point.sequence) { continue }
            points.append(point)
        }
        guard
            let chain = try await Chain(
                reading: store, only: points.map { $0.sequence...$0.sequence }, trust, workspace),
            chain.entries.allSatisfy({ $0.kind == .point })
        else { return nil }
        self.chain = chain
        // The segments between two points are pruned together, from one end.
        var isKept: [UInt64: Bool] = [:]
        for (index, point) in points.enumerated() {
            let (first, last) = (point.sequence + 1, point.sequence + UInt64(point.segments))
            var exist = true
            if point.segments > 0 { exist = try await exists(first) }
            if exist, point.segments > 0 { exist = try await exists(last) }
            if exist { segments += point.segments }
            let isAdjacent = index + 1 == points.count || points[index + 1].sequence == last + 1
            // A number that the catalogue has skipped is an invalid manifest.
            if exist, !isAdjacent, try await exists(last + 1) { return nil }
            isKept[point.sequence] = exist && isAdjacent
        }
        if catalogue.leadingSegments > 0, try await exists(1) {
            segments += catalogue.leadingSegments
        }
        var periods: [ClosedRange<UTCTime>] = []
        for span in chain.spans {
            var end = span.end
            if let index = catalogue.points.firstIndex(where: { $0.sequence == span.point.sequence }
            ),
                case let point = catalogue.points[index], let run = catalogue.run(after: point),
                try await exists(point.archiveFrom ?? point.sequence)
            {
                // The span ends at the first point whose segments are gone.
                var time = run.complete
                if let cut = catalogue.points[index...].first(where: { isKept[$0.sequence] != true }
                ) {
                    var last = try await StoredManifest.find(
                        cut.sequence + UInt64(cut.segments), in: store)?.manifest
                    if last?.kind != .segment, cut.sequence > point.sequence {
                        last = try await StoredManifest.find(cut.sequence - 1, in: store)?.manifest
                    }
                    time =
                        last.flatMap { $0.kind == .segment ? min(time, $0.complete) : nil } ?? end
                }
                end = max(end, time)
            }
            periods.append(span.start...end)
        }
        restorable = UTCTime.union(periods)
    }

    /// Adds the manifests after the catalogue.
    ///
    /// - Returns: false unless they are all valid, trusted and linked.
    private static func extend(
        _ catalogue: inout Catalogue, in store: any ObjectStore, _ trust: Trust
    )
        async throws -> Bool
    {
        let all = try await StoredManifest.list(
            from: (catalogue.head?.sequence ?? 0) + 1, in: store)
        let listed =
            trust.trustedBefore.map { time in all.compactMap { $0.stored(before: time) } } ?? all
        var manifests = Prefetcher(listed, countMax: 32, bytes: \.bytes) {
            try await trust.first(of: $0, in: store)?.stored
        }
        while let next = try await manifests.next() {
            guard let next, catalogue.add(next) else { return false }
        }
        return true
    }
}
