import FHIRDatabase
import FHIRServer
import NHSRecords
import NHSStore
import Primitives
import RecordModel
import Synchronization
import Threading

/// What one member's keepers of exceptions report, and their clock.
package final class ExceptionState: Sendable {
    /// In milliseconds. Only tests set it.
    package let clockOffset = Atomic<Int64>(0)
    let failedMoves = DatabaseMetrics.Count()
    /// By keeper: its unacknowledged entries, and since when it has had work left.
    let reports = Mutex<[String: Report]>([:])

    struct Report {
        var counts: [PrescriptionException.Kind: Int] = [:]
        var behindSince: ContinuousClock.Instant?
        var hasPrescriptions: Bool = false
    }

    /// In milliseconds since 1970.
    var now: Int64 { Int64(wallClockMicroseconds() / 1_000) + clockOffset.load(ordering: .relaxed) }

    /// In Prometheus's text format.
    package var metrics: String {
        let all: [Report] = reports.withLock { Array($0.values) }
        let lag: Duration = all.compactMap(\.behindSince).min().map { .now - $0 } ?? .zero
        return MetricLine.text([
            MetricLine(
                name: "spine_eps_exceptions",
                help:
                    "Unacknowledged exceptions of prescriptions; 0 unless this member leads EPS's base or its first partition.",
                type: "gauge",
                samples: PrescriptionException.Kind.allCases.map { kind in
                    (
                        "kind=\"\(kind.rawValue)\"",
                        "\(all.compactMap { $0.counts[kind] }.max() ?? 0)"
                    )
                }),
            .gauge(
                "spine_eps_exceptions_lag_seconds",
                "How long this member has been unable to bring the lists of exceptions up to date.",
                lag.components.seconds),
            .gauge(
                "spine_eps_has_prescriptions",
                "1 if this member leads EPS's base, or a partition of it, and that has prescriptions.",
                all.contains(where: \.hasPrescriptions) ? 1 : 0),
            .counter(
                "spine_eps_failed_moves_total",
                "Prescriptions that could not be moved to their patient's nominated pharmacy.",
                failedMoves.value),
        ])
    }
}

extension ServiceCaller {
    var exceptions: ExceptionState {
        guard let rules = rules as? NHSRules else {
            preconditionFailure("the NHS's APIs need a server that was made with NHSRules")
        }
        return rules.exceptions
    }
}

extension ResourceStore {
    /// With the newest directory that can be had.
    ///
    /// - Throws: if this member has never read it, since every closed pharmacy would then seem open.
    func exceptionStandard() async throws -> ExceptionStandard {
        let reader = directoryReader
        guard let directory = await reader.newestKnown() else {
            throw FHIRFailure(.unavailable(reason: "the directory of organisations cannot be read"))
        }
        return exceptionStandard(in: directory)
    }

    func exceptionStandard(in directory: OrganisationDirectory) -> ExceptionStandard {
        let caller: ServiceCaller = serviceCaller
        let eps = caller.serviceSettings as? EPSSettings ?? EPSSettings()
        var standard = ExceptionStandard(
            now: caller.exceptions.now, uncollectedAfter: eps.uncollectedSeconds * 1_000,
            urgentAfter: eps.urgentUncollectedSeconds * 1_000, directory: directory)
        standard.withRules = clusterLevel >= .six
        return standard
    }

    /// In the order of the IDs.
    func reviews(
        of ids: [PrescriptionID], by standard: ExceptionStandard,
        knowing known: KnownSignatures = KnownSignatures(),
        after earlier: [PrescriptionID: PrescriptionReview] = [:],
        verified: [PrescriptionID: Revision] = [:]
    ) async throws
        -> [PrescriptionReview]
    {
        var obstacle: PrescriptionReview.Obstacle?
        if standard.withRules, let settings = serviceCaller.serviceSettings as? EPSSettings,
            !settings.isSandbox || settings.authorities != nil || !settings.refused.isEmpty
        {
            obstacle = {
                settings.obstacle(to: $0, $1, $2, at: standard.now, self, $3 ? nil : known)
            }
        }
        return try await PrescriptionReview.all(
            ids, by: standard, obstacle, after: earlier, verified: verified, self)
    }
}
