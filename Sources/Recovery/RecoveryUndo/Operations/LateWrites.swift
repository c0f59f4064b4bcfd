import BackupRepository
import Primitives
import RecoveryAnalysis
import RecoveryRepository
import SpineClient
import WireProtocol

/// An archive that ends after a period, but may lack writes of it. A write is dated when its leader appends it, and
/// archived only once it has committed, which can take any time. Only a manifest's `settled` rules that out.
package struct LateWrites: CustomStringConvertible, Encodable, Sendable {
    /// nil if the archive's release states no such time.
    package let settled: UTCTime?
    /// Why the archive does not get further.
    var cause: String?

    /// nil if the archive has every write up to the period's end, or does not reach that end at all.
    package init?(through periodEnd: UTCTime, in chain: Chain) {
        let reaching: [Chain.Span] = chain.spans.filter { $0.end >= periodEnd }
        settled = reaching.filter { $0.start <= periodEnd }.compactMap(\.settled).max()
        guard !reaching.isEmpty, settled.map({ $0 < periodEnd }) ?? true else { return nil }
    }

    package var description: String {
        "the backups may lack the period's last writes" + (cause.map { " (\($0))" } ?? "")
            + (settled.map {
                "; they are complete only through \($0). Run this command again when the archive has continued, or end the period there"
            } ?? "; no segment states through which time they are complete")
    }
}

extension RevertOperation {
    private static let patience: Duration = .seconds(120)
    /// The alarm may be about a keyspace that is not reverted, so the others get some segments' time.
    private static let roundsUnderAlarm = 6
    private static let roundSecondsMax: Int64 = 5

    /// Waits until the archive has every write of the period.
    ///
    /// - Returns: also what may be missing, if the archive does not get there.
    func chainWithLateWrites(from backups: BackupReader, on connection: any ClusterAccess)
        async throws -> (Chain, LateWrites?)
    {
        let reader = BackupReader(
            backups.location, trust: backups.trust, identities: backups.identities,
            workspace: backups.workspace.withoutRepeats())
        var (rounds, obstacle): (Int, String?) = (0, nil)
        let deadline: ContinuousClock.Instant = .now + Self.patience
        while true {
            let chain: Chain = try await reader.chain(
                for: Chain.Period(from: period.lowerBound, to: nil)
            ).focused(on: scope.keyspace.map { [$0] })
            // A restored cluster has no write that the archive lacks.
            guard !isRestoredCluster, var late = LateWrites(through: period.upperBound, in: chain)
            else { return (chain, nil) }
            late.cause = obstacle
            guard obstacle == nil, late.settled != nil || rounds < 2 else { return (chain, late) }
            obstacle = try await connection.run(keyspace: "default") { [rounds] in
                try await Self.awaitSegment($0, round: rounds, until: deadline)
            }
            rounds += 1
        }
    }

    /// - Returns: the reason to wait no longer.
    private static func awaitSegment(
        _ client: SpineClient, round: Int, until deadline: ContinuousClock.Instant
    ) async throws -> String? {
        let status: Spine_V1_BackupStatus
        do { status = try await client.settleArchive() } catch {
            return "the archive's progress cannot be read: \(error)"
        }
        guard status.hasSettings else { return "backups are disabled" }
        guard !status.paused else { return "backups are paused" }
        guard status.alarm.isEmpty || round < roundsUnderAlarm else {
            return CSV.escaped(status.alarm)
        }
        guard .now < deadline else {
            return "no segment proved it in time; a transaction may be in doubt"
        }
        let seconds = Int64(clamping: status.settings.archiveIntervalSeconds)
        try await Task.sleep(for: .seconds(min(max(seconds, 1), roundSecondsMax)))
        return nil
    }
}
