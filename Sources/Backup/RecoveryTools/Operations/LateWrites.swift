import BackupRepository
import Primitives
import SpineClient
import WireProtocol

/// A write of a period can be missing from a segment that ends after the period. Its timestamp comes from its leader's
/// clock, which may be a second behind the archiver's, and it is archived only once it has committed.
package struct LateWrites {
    private static let skewSeconds: Int64 = 1
    /// An archive that reaches this far beyond the period is taken to have all its writes.
    private static let settlingSeconds: Int64 = 10
    private static let archivePatience: Duration = .seconds(30)

    private let periodEnd: UTCTime
    private let archiveEnd: UTCTime

    private var settled: UTCTime { periodEnd.adding(seconds: Self.settlingSeconds) }

    /// nil unless the archive ends just after the period.
    package init?(through periodEnd: UTCTime, in chain: Chain) {
        guard let archiveEnd = chain.spans.map(\.end).max() else { return nil }
        (self.periodEnd, self.archiveEnd) = (periodEnd, archiveEnd)
        guard periodEnd <= archiveEnd, archiveEnd < settled else { return nil }
    }

    package func warn(_ workspace: Workspace, cause: String? = nil) {
        workspace.warn(
            "the backups end at \(archiveEnd), so soon after --to that they may lack the period's last writes"
                + (cause.map { " (\($0))" } ?? "")
                + "; run this command again when they reach \(settled)")
    }

    /// - Returns: the time that the archive must reach, and why it has not.
    fileprivate func awaitArchive(_ client: SpineClient) async throws -> (
        needed: UTCTime, obstacle: String?
    ) {
        let deadline: ContinuousClock.Instant = .now + Self.archivePatience
        let earliest: UTCTime = periodEnd.adding(seconds: Self.skewSeconds)
        var needed: UTCTime = min(settled, max(earliest, .now))
        do {
            let obstacle: String? = try await client.awaitArchive { now in
                needed = min(settled, max(earliest, now))
                return needed
            } unless: { status in
                guard status.alarm.isEmpty else { return CSV.escaped(status.alarm) }
                return .now < deadline ? nil : "no segment came in time"
            }
            return (needed, obstacle)
        } catch let error as SpineError {
            return (needed, "the archive's progress cannot be read: \(error)")
        }
    }
}

extension RevertOperation {
    /// If the archive ends just after the period, waits until it has every write so far, or warns that it may not.
    func chainWithLateWrites(from backups: BackupReader, on connection: any ClusterAccess)
        async throws -> Chain
    {
        let reader = BackupReader(
            backups.location, trust: backups.trust, identities: backups.identities,
            workspace: backups.workspace.withoutRepeats())
        func read() async throws -> Chain {
            try await reader.chain(for: Chain.Period(from: period.lowerBound, to: nil))
                .focused(on: scope.keyspace.map { [$0] })
        }
        var chain: Chain = try await read()
        guard awaitsLateWrites, !isRestoredCluster,
            let first = LateWrites(through: period.upperBound, in: chain)
        else { return chain }
        let wait = try await connection.run(keyspace: "default") {
            try await first.awaitArchive($0)
        }
        if wait.obstacle == nil { chain = try await read() }
        if !chain.spans.contains(where: { $0.end >= wait.needed }) {
            LateWrites(through: period.upperBound, in: chain)?
                .warn(backups.workspace, cause: wait.obstacle)
        }
        return chain
    }
}
