import RecordModel
import BackupRepository
import Primitives
import RecoveryAnalysis
import RecoveryRepository
import SpineClient
import WireProtocol

/// An archive that ends after a period, but may lack writes of it. A write is dated when its leader appends it, and
/// archived only once it has committed, which can take any time. Only a manifest's `settled` rules that out.
package struct LateWrites: CustomStringConvertible, Encodable, Sendable {
    /// nil if no segment states such a time.
    package let settled: UTCTime?
    /// Why the archive does not get further.
    var cause: String?
    /// No proof can come, because nothing is archived or the members give none.
    private var isFinal: Bool = false

    private enum CodingKeys: CodingKey { case settled, cause }

    /// nil if the archive has every write up to the period's end, or does not reach that end at all.
    init?(through periodEnd: UTCTime, in chain: Chain) {
        let reaching: [Chain.Span] = chain.spans.filter { $0.end >= periodEnd }
        // A restored cluster's first point has the history of earlier periods too.
        let latestStart: UTCTime = max(periodEnd, reaching.first?.start ?? periodEnd)
        settled = reaching.filter { $0.start <= latestStart }.compactMap(\.settled).max()
        guard !reaching.isEmpty, settled.map({ $0 < periodEnd }) ?? true else { return nil }
    }

    /// What may be missing, and why.
    var finding: String {
        "the backups may lack the period's last writes" + (cause.map { " (\($0))" } ?? "")
            + (settled.map { "; they are complete only through \($0)" }
                ?? "; no segment states through which time they are complete")
    }

    package var description: String {
        finding + ". Run this command again when "
            + (settled == nil
                ? "every member runs this release and the archive has continued"
                : "the archive has continued, or end the period there")
    }

    /// Stops a recovery while a proof can still come. Without one, only the reconciliation finds a missing write.
    func requireFinal(or prefix: String = "") throws(BackupProblem) {
        guard !isFinal else { return }
        throw BackupProblem(
            .unreachable,
            "\(prefix)\(finding). Run this command again when the archive has continued, or after `spinectl backup disable` if it cannot"
        )
    }
}

extension Chain {
    /// The archive provably has every write up to this time.
    package var provedThrough: UTCTime? { spans.compactMap(\.settled).max() }

    /// What a restore may lose, since a cluster that has stopped can prove nothing more.
    package var unprovedEnd: String {
        let end: UTCTime? = provedThrough ?? spans.map(\.end).max()
        return "the backups may lack the source's writes after \(end?.description ?? "their end")"
            + (provedThrough == nil ? ", and earlier ones that were slow to commit" : "")
            + "; ask clients to send those again"
    }
}

extension LateWrites {
    private typealias Obstacle = (cause: String?, isFinal: Bool)

    private static let roundsWithoutProof = 2
    private static let patience: Duration = .seconds(120)
    /// The alarm may be about a keyspace that is not reverted, so the others get some segments' time.
    private static let roundsUnderAlarm = 6
    private static let roundSecondsMax: Int64 = 5

    /// Waits until the archive has every write up to a time.
    ///
    /// - Parameters:
    ///   - end: nil only reads the chain.
    ///   - connection: the source cluster, which is asked for the proof; nil does not wait.
    /// - Returns: also what may be missing, if the archive does not get there.
    package static func awaitProof(
        through end: UTCTime?, reading period: Chain.Period?, of keyspace: KeyspaceID? = nil,
        from backups: BackupReader, on connection: (any ClusterAccess)?
    ) async throws -> (Chain, LateWrites?) {
        let reader = BackupReader(
            backups.location, trust: backups.trust, identities: backups.identities,
            workspace: backups.workspace.withoutRepeats())
        var (rounds, obstacle): (Int, Obstacle?) = (0, nil)
        let deadline: ContinuousClock.Instant = .now + patience
        while true {
            let chain: Chain = try await reader.chain(for: period).focused(
                on: keyspace.map { [$0] })
            guard let end, var late = LateWrites(through: end, in: chain) else {
                return (chain, nil)
            }
            if let obstacle {
                (late.cause, late.isFinal) = obstacle
                return (chain, late)
            }
            guard let connection else {
                late.cause = "with --endpoints, this command asks the cluster for a proof"
                return (chain, late)
            }
            // Segments of release 0.5.0 prove nothing.
            let last: Chain.Entry? = chain.entries.last {
                $0.kind == .segment && $0.complete == $0.covered
            }
            late.isFinal = rounds >= roundsWithoutProof && last != nil && last?.settled == nil
            guard !late.isFinal else { return (chain, late) }
            obstacle = try await connection.run(keyspace: "default") { [rounds] in
                try await awaitSegment($0, round: rounds, until: deadline)
            }
            rounds += 1
        }
    }

    /// - Returns: the reason to wait no longer.
    private static func awaitSegment(
        _ client: SpineClient, round: Int, until deadline: ContinuousClock.Instant
    ) async throws -> Obstacle? {
        let status: Spine_V1_BackupStatus
        do { status = try await client.settleArchive() } catch {
            return ("the archive's progress cannot be read: \(error)", false)
        }
        guard status.hasSettings else { return ("backups are disabled", true) }
        guard !status.paused else { return ("backups are paused", true) }
        guard status.alarm.isEmpty || round < roundsUnderAlarm else {
            return (CSV.escaped(status.alarm), false)
        }
        guard .now < deadline else {
            return ("no segment proved it in time; a transaction may be in doubt", false)
        }
        let seconds = Int64(clamping: status.settings.archiveIntervalSeconds)
        try await Task.sleep(for: .seconds(min(max(seconds, 1), roundSecondsMax)))
        return nil
    }
}
