import BackupRepository
import Primitives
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
    /// The wait fails only after both. Each round is at least one segment, and three suffice in a healthy cluster.
    private static let roundsMin = 4
    private static let patience: Duration = .seconds(120)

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
            if obstacle == nil, rounds >= Self.roundsMin, .now >= deadline {
                obstacle = "a keyspace commits no writes, or has a transaction in doubt"
            }
            late.cause = obstacle
            guard obstacle == nil, late.settled != nil || rounds == 0 else { return (chain, late) }
            obstacle = try await connection.run(keyspace: "default", Self.awaitSegment)
            rounds += 1
        }
    }

    /// - Returns: the reason if none comes.
    private static func awaitSegment(_ client: SpineClient) async throws -> String? {
        do {
            try await client.settleArchive()
            // An archive that is late raises the alarm.
            return try await client.awaitArchive { $0.alarm.isEmpty ? nil : CSV.escaped($0.alarm) }
        } catch let error as SpineError {
            return "the archive's progress cannot be read: \(error)"
        }
    }
}
