import BackupRepository
import ObjectStorage
import Primitives

extension Chain {
    /// The part of the history that a command reads.
    package struct Period: Sendable {
        /// nil for the last recovery point.
        package var from: UTCTime?
        /// nil for the end of the archive.
        var to: UTCTime?
        /// Also read the point before, against which a restore of the latest state checks for a rollback.
        var comparesPoints = false

        static var latest: Period {
            var period = Period(from: nil, to: nil)
            period.comparesPoints = true
            return period
        }

        package init(from: UTCTime?, to: UTCTime?) { (self.from, self.to) = (from, to) }

        /// nil if any manifest may matter to one of them.
        package init?(including targets: [RestoreTarget]) {
            let periods = targets.compactMap(\.period)
            guard periods.count == targets.count else { return nil }
            from = periods.compactMap(\.from).min()
            to = periods.contains { $0.to == nil } ? nil : periods.compactMap(\.to).max()
        }
    }

    /// A write is archived this long after its timestamp at the latest, unless its group has stalled.
    private static let marginSeconds: Int64 = 60

    /// Reads only the manifests that a period needs, if a catalogue tells which. If anything is wrong with them, it
    /// reads the whole chain, so that errors name the cause and the nearest targets.
    ///
    /// - Parameter period: nil for the whole chain.
    package static func read(
        _ store: any ObjectStore, for period: Period?, trust: Trust, workspace: Workspace
    ) async throws -> Chain {
        let trust = try await trust.followingSuccessions(in: store)
        if let period, let catalogue = try await trust.catalogue(in: store),
            let chain = try await window(of: period, catalogue, store, trust, workspace)
        {
            return chain
        }
        return try await Chain(reading: store, trust: trust, workspace: workspace)
    }

    private static func window(
        of period: Period, _ catalogue: Catalogue, _ store: any ObjectStore, _ trust: Trust,
        _ workspace: Workspace
    ) async throws -> Chain? {
        let points = catalogue.points.filter(\.isScheduled)
        guard
            let point = points.last(where: { point in period.from.map { point.time < $0 } ?? true })
        else { return nil }
        let last = period.to.flatMap { to in
            points.first {
                $0.sequence > point.sequence && to.adding(seconds: marginSeconds) < $0.time
            }
        }
        let first = min(max(point.archiveFrom ?? point.sequence, 1), point.sequence)
        let before =
            period.comparesPoints ? points.last { $0.sequence < first && $0.base == nil } : nil
        let singles = Set([point.base, before?.sequence].compactMap(\.self)).filter {
            1..<first ~= $0
        }
        guard
            var chain = try await Chain(
                reading: store,
                only: singles.sorted().map { $0...$0 } + [first...(last?.sequence ?? .max)], trust,
                workspace, listsPacks: true),
            let span = chain.spans.first(where: { $0.point.sequence == point.sequence }),
            period.from.map({ span.start < $0 }) ?? true,
            last == nil || period.to.map({ $0 <= span.end }) == true
        else { return nil }
        if !period.comparesPoints { chain.firstRestorable = first }
        return chain
    }

    /// nil if one of them is missing, invalid or untrusted.
    init?(
        reading store: any ObjectStore, only ranges: [ClosedRange<UInt64>], _ trust: Trust,
        _ workspace: Workspace, listsPacks: Bool = false
    ) async throws {
        do {
            try await self.init(
                reading: store, trust: trust, workspace: workspace, ranges: ranges,
                listsPacks: listsPacks)
        } catch is BackupProblem {
            return nil
        }
        let read = Set(entries.map(\.sequence))
        guard problems.isEmpty, ranges.allSatisfy({ read.contains($0.lowerBound) }) else {
            return nil
        }
    }
}

extension RestoreTarget {
    /// nil if any manifest may matter.
    package var period: Chain.Period? {
        switch self {
        case .latest: .latest
        case .time(let time): Chain.Period(from: time, to: time)
        case .only, .revision, .manifest: nil
        }
    }
}
