import BackupRepository
import ObjectStorage
import OutgoingHTTP
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import SpineClient
import WireProtocol

/// Makes a standby serve, and starts its own backups. Repeating it continues after an interruption.
package struct PromoteOperation {
    package struct Result {
        package let restored: RestoreOperation.Result
        /// The key that signs the new backups.
        package let signer: String
    }

    package var restore: RestoreOperation
    /// Of the standby's copy.
    package var lockMode: ObjectLock.Mode?
    /// For a rehearsal, whose clients never reach the promoted cluster.
    package var allowsRunningPrimary: Bool = false
    private let copy: BackupReader
    private let newRepository: RepositoryLocation
    private let target: RecoveryTarget
    private var workspace: Workspace { copy.workspace }

    package init(
        from copy: BackupReader, on standby: any ClusterAccess, newRepository: RepositoryLocation
    ) {
        (self.copy, self.newRepository) = (copy, newRepository)
        target = RecoveryTarget(connection: standby, workspace: copy.workspace)
        restore = RestoreOperation(to: .latest, named: "\(copy.location)")
        // The follower has checked the encryption.
        (restore.promotes, restore.acceptsFinished, restore.allowsUnencrypted) = (true, true, true)
        restore.lockedActors = []
    }

    /// Throws unless the cluster is a standby, or was promoted from one.
    package static func position(of cluster: any ClusterAccess, _ workspace: Workspace) async throws
        -> (position: Spine_V1_StandbyPosition, begun: RestoreTarget?)
    {
        try await cluster.run(keyspace: "default") { client in
            let standby = try await Standby(client, workspace)
            guard standby.exists, !standby.position.copy.isEmpty else {
                throw BackupProblem(
                    .refused,
                    "the cluster is not a standby that has followed a primary; see `spinectl standby follow --help`"
                )
            }
            return (standby.position, standby.begunTarget)
        }
    }

    /// After the loss of the primary.
    ///
    /// - Parameter time: nil for the end of the archive.
    package mutating func failOver(to time: UTCTime?) async throws -> Result {
        let (position, begun) = try await check()
        if begun == nil {
            var isRunning: Bool = false
            do {
                try await fetch(position)
                if !allowsRunningPrimary { isRunning = try await isArchiveGrowing(position) }
            } catch {
                try Task.checkCancellation()
                workspace.warn(
                    "the primary's repository is not copied to its end, so writes after \(UTCTime(microseconds: position.fetchedUs)) may be missing: \(error)"
                )
            }
            guard !isRunning else {
                throw BackupProblem(
                    .refused,
                    "the primary still writes to \(position.source), so both clusters would take writes; stop it, or use `spinectl standby switchover`; nothing was done"
                )
            }
        }
        restore.target = time.map(RestoreTarget.time) ?? begun ?? .latest
        return try await startBackups(
            after: try await restore.run(from: .repository(copy), on: target.connection, workspace))
    }

    /// Watches for two of the archive's intervals, unless its end is older than an idle primary lets it become.
    private func isArchiveGrowing(_ position: Spine_V1_StandbyPosition) async throws -> Bool {
        let recent: [Chain.Entry] = try await entries(
            from: position.lastSequence - min(position.lastSequence, 10))
        guard let last = recent.last, UTCTime.now.seconds(since: last.created) < 120 else {
            return false
        }
        let times: [UTCTime] = recent.filter { $0.kind == .segment }.map(\.created)
        let interval: Double =
            zip(times.dropFirst(), times).map { $0.seconds(since: $1) }.min() ?? 5
        try await Task.sleep(for: .seconds(min(max(2 * interval, 2), 12)))
        try await fetch(position)
        return try await entries(from: last.sequence).last?.sequence != last.sequence
    }

    /// Stops the primary, promotes the standby with every write, and makes the primary a standby.
    ///
    /// - Returns: also for how long neither cluster took writes.
    package mutating func switchOver(from primary: SpineClient) async throws -> (
        Result, pause: Duration
    ) {
        let (position, begun) = try await check()
        let (old, backups) = (
            StepDown(primary), try await primary.changeBackups(MethodPath.Backup.status)
        )
        let last: Chain.Entry? = try await lastSegment(from: position.lastSequence)
        let followed: UInt64? = await primary.status().lazy.compactMap {
            try? $0.status.get().clusterID
        }.first
        guard last?.cluster == followed else {
            throw BackupProblem(
                .refused,
                "--from-context is not the cluster that this standby follows; nothing was done")
        }
        guard begun != nil || backups.hasSettings && !backups.paused && backups.alarm.isEmpty else {
            throw BackupProblem(
                .refused,
                "the primary's backups do not run; see `spinectl backup status`; nothing was done")
        }
        guard begun != nil || position.delaySeconds == 0 && position.throughUs > 0 else {
            throw BackupProblem(
                .refused,
                "the standby is still loading or has a delay, so writes would pause for long; let it follow without --delay first; nothing was done"
            )
        }
        try await old.permit()
        var stopped: ContinuousClock.Instant = .now
        if let begun {
            restore.target = begun
        } else {
            try await awaitNextSegment(
                of: primary, interval: backups.settings.archiveIntervalSeconds)
            stopped = .now
            do {
                var newest: Chain.Entry? = last
                try await old.awaitArchive(of: try await old.fence()) {
                    try await fetch(position)
                    newest = try await lastSegment(from: newest?.sequence ?? position.lastSequence)
                    return newest
                }
                restore.target = .manifest(newest?.sequence ?? 0)
            } catch {
                try await Task { try await old.release() }.value
                workspace.note("the primary serves again, and the standby is unchanged")
                throw error
            }
        }
        // The archive has every part of every transaction, and no later write.
        restore.allowsPartialTransactions = true
        let restored: RestoreOperation.Result
        do {
            restored = try await restore.run(
                from: .repository(copy), on: target.connection, workspace)
        } catch {
            workspace.note("the old primary stays stopped; run this command again")
            throw error
        }
        let pause: Duration = .now - stopped
        try await old.demote(following: UInt64(try await target.id(), radix: 16) ?? 0)
        return (try await startBackups(after: restored), pause)
    }

    /// Returns shortly before a segment is cut, so that the last writes wait least for the archive.
    private func awaitNextSegment(of primary: SpineClient, interval: Int64) async throws {
        guard interval > 1 else { return }
        let before: UInt64? = try await primary.backupStatus()?.archivedThroughUs
        let deadline: ContinuousClock.Instant = .now + .seconds(2 * interval)
        while .now < deadline, try await primary.backupStatus()?.archivedThroughUs == before {
            try await Task.sleep(for: .milliseconds(100))
        }
        try await Task.sleep(for: .seconds(max(0, interval - 2)))
    }

    private func check() async throws -> (position: Spine_V1_StandbyPosition, begun: RestoreTarget?)
    {
        let (position, begun) = try await Self.position(of: target.connection, workspace)
        guard ![position.source, position.copy].contains("\(newRepository)") else {
            throw BackupProblem(
                .refused,
                "a promoted cluster needs a repository of its own; give a --new-repository other than \(newRepository); nothing was done"
            )
        }
        let own: Spine_V1_BackupStatus = try await target.backups()
        guard
            own.hasStandby || !own.hasSettings || own.paused || own.awaitsRelease
                || own.settings.repository == "\(newRepository)"
        else {
            throw BackupProblem(
                .refused,
                "the cluster serves already, and its backups go to \(own.settings.repository); nothing was done"
            )
        }
        return (position, begun)
    }

    private func fetch(_ position: Spine_V1_StandbyPosition) async throws {
        guard position.copy == "\(copy.location)" else { return }
        try await StandbyFollower.fetch(
            from: try RepositoryLocation(parsing: position.source), into: copy, lockMode: lockMode,
            copiesOthers: false,
            retries: .immediate)
    }

    private func entries(from sequence: UInt64) async throws -> [Chain.Entry] {
        try await Chain(
            reading: try copy.location.open(reportingTo: workspace.warn), trust: copy.trust,
            workspace: workspace,
            ranges: [max(sequence, 1)...UInt64.max], listsPacks: false
        ).entries
    }

    private func lastSegment(from sequence: UInt64) async throws -> Chain.Entry? {
        let entries: [Chain.Entry] = try await entries(from: sequence)
        return entries.last { $0.kind == .segment } ?? entries.last
    }

    private func startBackups(after restored: RestoreOperation.Result) async throws -> Result {
        do { return Result(restored: restored, signer: try await startBackups()) } catch {
            workspace.warn(
                "the cluster serves, but WITHOUT BACKUPS; remove the cause below, and run this command again"
            )
            throw error
        }
    }

    /// - Returns: their signer.
    private func startBackups() async throws -> String {
        let chain: Chain = try await copy.chain(
            for: Chain.Period(from: nil, to: nil), warnsOfProblems: false)
        guard let point = chain.spans.last?.point else {
            throw BackupProblem(.missing, "\(copy.location) has no recovery point")
        }
        let manifest: ChainManifest = try await chain.manifest(of: point)
        var schedule = BackupSchedule(to: newRepository, recipients: manifest.recipients)
        schedule.keepSeconds = max(
            1, Int64(manifest.keepUntil.seconds(since: manifest.created).rounded()))
        let current: Spine_V1_BackupStatus = try await target.backups()
        let settings: Spine_V1_BackupSettings = schedule.settings(
            replacing: current.hasSettings ? current.settings : nil)
        // A former primary must not resume its old repository first.
        if current.settings.repository != settings.repository,
            let request = try await target.enableBackups(settings)
        {
            throw BackupProblem(
                .refused,
                "the backups need a second person's approval. Give the output of `spinectl approval sign --signing-key FILE \(CSV.escaped(request))` to `spinectl approval submit`, and run this command again"
            )
        }
        return try await target.ask { try await $0.changeBackups(MethodPath.Backup.release) }.signer
    }
}
