import BackupRepository
import Consensus
import Cryptography
import Logging
import ObjectStorage
import Primitives
import RecordModel
import StoreAPI
import Synchronization
import Threading
import WireProtocol

/// Runs an `Archiver` while this member leads the `system` keyspace and backups are enabled. On every member it keeps
/// the status for the metrics.
package final class BackupScheduler: Sendable {
    private static let pollInterval: Duration = .milliseconds(200)
    /// Between two updates of a follower's status, which depends on the time and on the holds.
    private static let statusInterval: Duration = .seconds(1)

    private struct State {
        var status = Spine_V1_BackupStatus()
        /// Exact, where the holds give it to within a second.
        var archivedThrough: UTCTime?
        /// Why the archiver could not start.
        var startFailure: String?
        /// When this member last asked the coordinator for segments.
        var woke: ContinuousClock.Instant?
    }

    let store: any Store
    let archive: ArchiveClient
    /// That of this member's replica of a keyspace; nil if it has none.
    let restoreProgress: @Sendable (KeyspaceID) -> RestoreProgress?
    /// When a member last asked this one for segments.
    let wokenAt = Mutex(ContinuousClock.now)
    let settleAskedAt = Mutex(ContinuousClock.now)
    let uploader: GroupUploader
    let pointSizes = PointSizes()
    let surveyor = RepositorySurveyor()
    let logger: Logger
    private let state = Mutex(State())

    package init(
        store: any Store, archive: ArchiveClient, logger: Logger,
        restoreProgress: @escaping @Sendable (KeyspaceID) -> RestoreProgress?
    ) {
        self.archive = archive
        self.restoreProgress = restoreProgress
        uploader = GroupUploader(store: store)
        self.store = store
        self.logger = logger
    }

    /// Returns after the task is cancelled, once nothing reads the store any more.
    package func run() async {
        let context = RequestContext(
            HTTPRequestOrigin(peer: nil, requestID: nil), keyspace: .system)
        var running: (settings: Revision, signer: String, task: Task<Void, Never>)?
        var disabledAt: Revision?
        var cache = BackupRecordsCache()
        func stopArchiver() async {
            guard let task = running?.task else { return }
            task.cancel()
            await task.value
            running = nil
            state.withLock { ($0.archivedThrough, $0.startFailure) = (nil, nil) }
        }
        func reconcile(isLeader: Bool) async {
            let revision = store.revision(of: .system)
            guard revision != disabledAt, let known = try? await cache.read(from: store),
                let (records, status) = try? await status(.serializable, context, reusing: known)
            else {
                if !isLeader { await stopArchiver() }
                return
            }
            state.withLock { $0.status = status }
            let isWanted = records.settings != nil && !status.paused && isLeader
            if let running,
                !isWanted || running.settings != records.settingsRevision
                    || running.signer != status.signer
            {
                await stopArchiver()
                if records.settings == nil || status.paused {
                    await ArchiveHold.release(store, archive, context, logger)
                }
            }
            if isWanted, running == nil {
                running = (records.settingsRevision, status.signer, Task { await runArchiver() })
            }
            disabledAt = records.settings == nil ? revision : nil
        }
        var changes = ChangeFollower(store.changes, atMostEvery: Self.pollInterval)
        var fallback: Duration?
        repeat {
            let isLeader = store.status(of: .system)?.ledTerm != nil
            await reconcile(isLeader: isLeader)
            // Nothing announces a restore of another keyspace, which must stop the archiver promptly.
            fallback = disabledAt != nil ? nil : isLeader ? Ticker.period : Self.statusInterval
        } while await changes.next(
            isPending: disabledAt != nil && disabledAt != store.revision(of: .system),
            fallback: fallback)
        await stopArchiver()
    }

    private func runArchiver() async {
        let origin = HTTPRequestOrigin(peer: nil, requestID: nil)
        let context = RequestContext(origin, keyspace: .system)
        await withTaskCancellationHandler {
            while !Task.isCancelled {
                do {
                    let records = try await BackupRecords.read(.linearizable, store, context)
                    guard let settings = records.settings else { return }
                    var archiver = try await Archiver(
                        records, settings, store: store, archive: archive, uploader: uploader,
                        context: context, logger: logger
                    ) { time in
                        self.state.withLock { $0.archivedThrough = time }
                    } wokenAt: {
                        self.wokenAt.withLock(\.self)
                    } settleAskedAt: {
                        self.settleAskedAt.withLock(\.self)
                    }
                    state.withLock { $0.startFailure = nil }
                    await TaskScope.run { await archiver.run() }
                } catch {
                    if !(error is NodeError) { state.withLock { $0.startFailure = "\(error)" } }
                    try? await Task.sleep(for: .seconds(1))
                }
            }
        } onCancel: {
            origin.cancel()
        }
    }

    /// Somebody waits for the archive, so the coordinator must not skip idle segments. Returns at once.
    func wakeCoordinator(settles: Bool = false) {
        guard let leader = store.status(of: .system)?.leaderNode
        else { return }
        let isDue = state.withLock { state in
            guard state.woke.map({ .now - $0 > .seconds(1) }) ?? true else { return false }
            state.woke = .now
            return true
        }
        // If it is lost, the next call repeats it.
        if isDue || settles {
            Task { [archive] in try? await archive.wake(leader, settles: settles) }
        }
    }

    // MARK: Status

    /// As of this member's last look at the status. A storage member cannot tell the archive's age.
    package var hasAlarm: Bool {
        store.location(of: .fhir) == .here && state.withLock { !$0.status.alarm.isEmpty }
    }

    func status(_ mode: ReadMode, _ context: RequestContext, reusing known: BackupRecords? = nil)
        async throws -> (
            BackupRecords, Spine_V1_BackupStatus
        )
    {
        let records =
            if let known { known } else { try await BackupRecords.read(mode, store, context) }
        var status = Spine_V1_BackupStatus()
        let now = store.now
        status.nowUs = now.microseconds
        status.signer = records.key.map { "\($0.signer)" } ?? ""
        guard let settings = records.settings else { return (records, status) }
        status.settings = settings.wire
        status.archiver = store.status(of: .system)?.leaderNode?.rawValue ?? 0
        status.paused = settings.isPaused(by: try await restoreMarks(context))
        if status.paused { return (records, status) }

        let (exact, startFailure) = state.withLock { ($0.archivedThrough, $0.startFailure) }
        let point = records.progress?.point
        var archived = exact
        if archived == nil {
            archived = try await ArchiveHold.covered(store, context.with(.fhir)).map {
                min($0, records.progress?.stalledSince ?? now, now)
            }
        }
        archived = [archived, records.progress?.archivedThrough].compactMap(\.self).max()
        if let point {
            status.lastPointSequence = point.sequence
            status.lastDifferentialUs = records.progress?.differential?.microseconds ?? 0
            status.lastPointUs = point.covered.microseconds
            // Segments after a break restore nothing until the next point is complete.
            let isBroken = records.progress?.isBroken == true
            status.archivedThroughUs =
                (isBroken ? records.progress?.archivedThrough : archived)?.microseconds ?? 0
        }
        let archiveAge = now.seconds(since: max(archived ?? settings.requested, settings.requested))
        let pointAge = now.seconds(
            since: max(point?.covered ?? settings.requested, settings.requested))
        let idleSeconds = settings.idleSeconds
        if let failure = records.progress?.failure ?? startFailure {
            status.alarm = failure
        } else if records.progress?.isBroken == true {
            status.alarm =
                "the chain is broken, and a new recovery point is being taken"
                + (records.progress?.damage.map { ": \($0)" } ?? "")
        } else if archiveAge > Double(3 * settings.archiveIntervalSeconds + 15 + idleSeconds) {
            status.alarm = "nothing has been archived for \(Int(archiveAge)) seconds"
        } else if pointAge > Double(2 * settings.fullEverySeconds + 60) {
            status.alarm = "no recovery point has been completed for \(Int(pointAge)) seconds"
        }
        return (records, status)
    }

    /// As this member has applied them. Keyspaces that were never restored need no read.
    private func restoreMarks(_ context: RequestContext) async throws -> [KeyspaceID: Int64] {
        var marks: [KeyspaceID: Int64] = [:]
        for keyspace in RecoveryService.keyspaces {
            guard store.isTrusted(keyspace), let progress = restoreProgress(keyspace),
                progress.phase == RestoreProgress.Phase.none, !progress.isClosed
            else { return try await store.restoreMarks(.serializable, context) }
            marks[keyspace] = Revision.none.rawValue
        }
        return marks
    }

    /// In Prometheus's text format. The ages are absent until there is a first point.
    package func metrics() -> String {
        let uploaded = MetricLine(
            name: "spine_backup_uploaded_bytes_total",
            help: "Bytes of packs that this member has stored in the repository.", type: "counter",
            samples: [("", "\(uploader.uploadedBytes)")])
        // A storage member cannot tell the archive's age.
        guard store.location(of: .fhir) == .here else { return MetricLine.text([uploaded]) }
        let status = state.withLock { $0.status }
        func age(_ microseconds: UInt64) -> String? {
            microseconds == 0
                ? nil : "\(max(0, store.now.seconds(since: UTCTime(microseconds: microseconds))))"
        }
        let gauges: [(name: String, help: String, value: String?)] = [
            (
                "enabled", "1 if scheduled backups are enabled and not paused.",
                status.hasSettings && !status.paused ? "1" : "0"
            ),
            ("paused", "1 while a restore has paused backups.", status.paused ? "1" : "0"),
            (
                "point_interval_seconds", "The configured time between recovery points.",
                status.hasSettings ? "\(status.settings.fullEverySeconds)" : nil
            ),
            (
                "archive_interval_seconds", "The configured time between archive segments.",
                status.hasSettings ? "\(status.settings.archiveIntervalSeconds)" : nil
            ),
            ("alarm", "1 while backups fail or are overdue.", status.alarm.isEmpty ? "0" : "1"),
            (
                "point_age_seconds", "Age of the last scheduled recovery point.",
                age(status.lastPointUs)
            ),
            (
                "archive_age_seconds", "Age of the moment through which writes are archived.",
                age(status.archivedThroughUs)
            ),
        ]
        return MetricLine.text(
            [uploaded]
                + gauges.compactMap { name, help, value in
                    value.map {
                        MetricLine(
                            name: "spine_backup_\(name)", help: help, type: "gauge",
                            samples: [("", $0)]
                        )
                    }
                })
    }
}

extension BackupSettings {
    fileprivate var wire: Spine_V1_BackupSettings {
        var wire = Spine_V1_BackupSettings()
        wire.repository = repository
        wire.recipients = recipients
        wire.fullEverySeconds = fullEverySeconds
        wire.archiveIntervalSeconds = archiveIntervalSeconds
        wire.keepSeconds = keepSeconds
        wire.differentialEverySeconds = differentialEverySeconds ?? 0
        wire.keepArchiveSeconds = keepArchiveSeconds ?? 0
        wire.objectLock = objectLock?.rawValue ?? "none"
        return wire
    }
}
