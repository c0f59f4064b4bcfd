import BackupRepository
import Primitives
import SpineClient
import WireProtocol

/// A write of the period can be missing from a segment that ends after the period. Its timestamp comes from its leader's
/// clock, which may be a second behind the archiver's, and it is archived only once it has committed.
extension RevertOperation {
    private static let skewSeconds: Int64 = 1
    /// An archive that reaches this far beyond the period is taken to have all its writes.
    private static let lateWriteSeconds: Int64 = 10
    private static let archivePatience: Duration = .seconds(30)

    /// If the archive ends just after the period, waits until it has every write so far, or warns that it may not.
    func chainWithLateWrites(from backups: BackupReader, on connection: any ClusterAccess)
        async throws -> Chain
    {
        func read() async throws -> Chain {
            try await backups.chain(for: Chain.Period(from: period.lowerBound, to: nil))
                .focused(on: scope.keyspace.map { [$0] })
        }
        var chain: Chain = try await read()
        let settled: UTCTime = period.upperBound.adding(seconds: Self.lateWriteSeconds)
        guard awaitsLateWrites, !isRestoredCluster, let end = chain.spans.map(\.end).max(),
            period.upperBound <= end, end < settled
        else { return chain }
        let wait = try await connection.run(keyspace: "default") {
            try await awaitArchive(atMostThrough: settled, $0)
        }
        if wait.obstacle == nil { chain = try await read() }
        let reached: UTCTime = chain.spans.map(\.end).max() ?? end
        if reached < wait.needed {
            backups.workspace.warn(
                "the backups end at \(reached), so soon after --to that they may lack the period's last writes"
                    + (wait.obstacle.map { " (\($0))" } ?? "")
                    + "; run this command again when they reach \(settled)")
        }
        return chain
    }

    /// - Returns: the time that the archive must reach, and why it has not.
    private func awaitArchive(atMostThrough settled: UTCTime, _ client: SpineClient) async throws
        -> (needed: UTCTime, obstacle: String?)
    {
        let deadline: ContinuousClock.Instant = .now + Self.archivePatience
        let earliest: UTCTime = period.upperBound.adding(seconds: Self.skewSeconds)
        var needed: UTCTime = min(settled, max(earliest, .now))
        do {
            var status = try await client.changeBackups(MethodPath.Backup.status)
            needed = min(settled, max(earliest, UTCTime(microseconds: status.nowUs)))
            // Members other than the archiver know its progress only to within a second.
            while status.archivedThroughUs < needed.adding(seconds: 1).microseconds {
                guard status.hasSettings else { return (needed, "scheduled backups are disabled") }
                guard !status.paused else { return (needed, "backups are paused") }
                guard status.alarm.isEmpty else { return (needed, CSV.escaped(status.alarm)) }
                guard .now < deadline else { return (needed, "no segment came in time") }
                try await Task.sleep(for: .milliseconds(250))
                status = try await client.changeBackups(MethodPath.Backup.status)
            }
            return (needed, nil)
        } catch let error as SpineError {
            return (needed, "the archive's progress cannot be read: \(error)")
        }
    }
}
