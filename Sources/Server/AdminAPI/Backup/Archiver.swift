import BackupRepository
import Cryptography
import Logging
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import TransportSecurity

/// Writes points and archive segments under one version of the settings, while this member leads the `system`
/// keyspace. Its successor finds the position in the repository, and the holds keep the history until then.
struct Archiver {
    private static let pollInterval: Duration = .milliseconds(50)
    /// Between two checks that the repository still has the chain, in archive intervals.
    private static let chainCheckIntervals: Int64 = 12
    /// While the repository fails, the state may grow by this much before the holds are released.
    private static let heldBytesMax = 1 << 30

    /// A point whose packs are being uploaded.
    private final class Upload: Sendable {
        let result = Mutex<Result<ChainManifest, any Error>?>(nil)
    }

    private let source: ArchiveSource
    private let records: BackupRecords
    private let settings: BackupSettings
    private let key: SigningKey
    private let logger: Logger
    private let archived: @Sendable (UTCTime) -> Void
    private var store: any Store { source.store }
    private var context: RequestContext { source.context }

    private var chain: ChainWriter
    private var monitor = ChainMonitor()
    /// Why a restore of the latest state would fail even after a new point.
    private var obstacle: String?
    /// Points that damage has required since the last check that found none.
    private var repairs = 0
    private var progress: BackupProgress
    private var storedProgress: BackupProgress?
    /// The revisions that the archive has reached; nil if it must start again with a point.
    private var positions: ArchivePositions?
    /// The policy revision of this archiver's last segment.
    private var archivedPolicy: UInt64?
    private var upload: (task: Task<Void, Never>, state: Upload)?
    private var nextChainCheck = ContinuousClock.now
    /// Apart from `nextChainCheck`, which every failure brings forward.
    private var nextPackCheck = ContinuousClock.now
    private var nextSegment = ContinuousClock.now
    private var nextPointAttempt = ContinuousClock.now
    private var pointFailures = 0
    private var pointFailure: String?
    /// Consecutive failures, and the state's size at the first.
    private var failures: (count: Int, stateBytes: Int)?

    /// - Parameter archived: told each time through which the archive is complete.
    init(
        _ records: BackupRecords, _ settings: BackupSettings, store: any Store,
        archive: ArchiveClient,
        context: RequestContext,
        logger: Logger, archived: @escaping @Sendable (UTCTime) -> Void
    ) async throws {
        let repository = try RepositoryLocation(parsing: settings.repository).openExisting()
        source = ArchiveSource(
            store: store, archive: archive, context: context, repository: repository,
            policy: try settings.policy())
        key = try await BackupRecords.key(store, context)
        self.records = records
        self.settings = settings
        self.logger = logger
        self.archived = archived
        chain = ChainWriter(store: repository)
        storedProgress = records.progress
        progress = records.progress ?? BackupProgress(repository: settings.repository)
    }

    private var interval: Duration { .seconds(settings.archiveIntervalSeconds) }

    /// Until the task is cancelled.
    mutating func run() async {
        while !Task.isCancelled {
            do {
                try await step()
                try await Task.sleep(for: Self.pollInterval)
            } catch {
                if Task.isCancelled { break }
                await failed(error)
                try? await Task.sleep(for: min(interval, .seconds(1)))
            }
        }
        upload?.task.cancel()
        await upload?.task.value
    }

    private mutating func step() async throws {
        if nextChainCheck <= .now { try await checkChain() }
        try await finishPoint()
        if upload == nil, needsPoint, nextPointAttempt <= .now { try await startPoint() }
        if positions != nil, nextSegment <= .now { try await writeSegment() }
    }

    private var needsPoint: Bool {
        guard positions != nil, !progress.isBroken, let point = progress.point else { return true }
        return point.requested != settings.requested
            || point.covered.adding(seconds: settings.fullEverySeconds) <= store.now
    }

    // MARK: The chain

    private mutating func checkChain() async throws {
        try await chain.synchronize(from: progress.point?.archiveFrom ?? 1)
        if let fork = progress.fork, try await !fork.exists(in: chain.store) { progress.fork = nil }
        let damage = try await findDamage()
        try await noteObstacle()
        if let damage {
            // A repository that loses every point must not be filled with them.
            if repairs > 0 { delayPoint(after: repairs) }
            repairs += 1
            try await broke(damage)
        }
        if positions == nil, let point = progress.point, !progress.isBroken {
            let reached = try await chain.lastSegment(of: store.cluster).map(ArchivePositions.init)
            // A point beyond a break is later than the last segment.
            let histories = try await source.histories(try await source.cut(isHeld: false))
            positions = [reached, ArchivePositions(point)].compactMap(\.self)
                .first { positions in
                    histories.allSatisfy { positions[$0] >= $1.floor }
                        && !positions.lacksShard(among: histories.keys)
                }
            if positions == nil {
                try await broke(
                    "history was compacted, or shards were replaced, before the archive had them")
            }
        }
        nextChainCheck = .now + interval * Self.chainCheckIntervals
    }

    private mutating func findDamage() async throws -> String? {
        guard let point = progress.point, !progress.isBroken else { return nil }
        let (damage, fork) = try await monitor.checkManifests(
            of: chain,
            from: ChainMonitor.Point(
                sequence: point.sequence, archiveFrom: point.archiveFrom, covered: point.covered,
                signer: key.signer))
        progress.fork = progress.fork ?? fork
        guard damage == nil, nextPackCheck <= .now else { return damage }
        if let damage = try await monitor.checkPacks(in: chain.store) { return damage }
        nextPackCheck = .now + interval * Self.chainCheckIntervals
        repairs = 0
        return nil
    }

    private mutating func noteObstacle() async throws {
        let cause =
            progress.fork.map {
                "the chain forks at \(ChainManifest.key($0.later)), so restores need --trusted-before"
            }
            ?? chain.invalidAfterHead.map {
                "\(ChainManifest.key($0)) is not a valid manifest, so a restore with --latest fails"
            }
        let found = cause.map {
            "\($0); find out who else writes to the repository, and enable backups in another one"
        }
        guard found != obstacle else { return }
        if progress.failure == obstacle { progress.failure = found }
        obstacle = found
        if let found { logger.error("alarm BACKUP raised", metadata: ["cause": "\(found)"]) }
        try await storeProgress()
    }

    /// Recorded first, so that a successor takes the point if this member does not.
    private mutating func broke(_ reason: String) async throws {
        logger.error(
            "the backup chain is broken; starting a new recovery point",
            metadata: ["reason": "\(reason)"])
        try await startOver(damage: reason)
    }

    private mutating func startOver(damage: String? = nil) async throws {
        (progress.isBroken, progress.damage) = (true, damage)
        (positions, archivedPolicy) = (nil, nil)
        // A point that is under way was cut before the break.
        upload?.task.cancel()
        await upload?.task.value
        upload = nil
        try await storeProgress()
    }

    private mutating func append(_ draft: ChainManifest) async throws -> ChainManifest {
        try await chain.append(
            draft, lock: source.policy.lock(keepingUntil: draft.keepUntil), signing: key.signing
        ).manifest
    }

    // MARK: Points

    /// Each attempt may leave locked packs behind, so attempts become rare: up to an hour apart.
    private mutating func delayPoint(after failures: Int) {
        nextPointAttempt = .now + min(interval * (1 << min(failures - 1, 12)), .seconds(3_600))
    }

    private mutating func startPoint() async throws {
        let cut = try await source.cut(isHeld: true)
        if positions == nil {
            let reached: ArchivePositions
            do {
                reached = ArchivePositions(
                    revisions: try await source.histories(cut).mapValues(\.revision.rawValue))
            } catch {
                await cut.release()
                throw error
            }
            positions = reached
            nextSegment = .now + interval
            await ArchiveHold.move(to: reached, of: cut, covered: cut.covered, source, logger)
        }
        let state = Upload()
        let task = Task { [source] in
            let result: Result<ChainManifest, any Error>
            do { result = .success(try await source.point(cut)) } catch { result = .failure(error) }
            await cut.release()
            state.result.withLock { $0 = result }
        }
        upload = (task, state)
    }

    private mutating func finishPoint() async throws {
        switch upload?.state.result.withLock(\.self) {
        case nil: return
        case .failure(let error):
            upload = nil
            pointFailures += 1
            delayPoint(after: pointFailures)
            pointFailure = "the recovery point failed: \(Self.describe(error))"
            logger.warning("\(pointFailure ?? "")")
            progress.failure = pointFailure
        case .success(let draft):
            let point = try await append(draft)
            (upload, pointFailures, pointFailure) = (nil, 0, nil)
            let created = ArchivePositions(point).revisions.filter {
                KeyspaceID(name: $0.key) == nil
            }
            progress.point = BackupProgress.Point(
                sequence: point.sequence, archiveFrom: point.archiveFrom ?? point.sequence,
                covered: point.covered,
                revisions: point.keyspaces.filter { $0.created == nil }.map(\.revision),
                created: created.isEmpty ? nil : created, requested: settings.requested)
            (progress.isBroken, progress.damage) = (false, nil)
            progress.archivedThrough = max(progress.archivedThrough ?? point.covered, point.covered)
            if failures == nil { progress.failure = obstacle }
            logger.notice("recovery point stored", metadata: ["manifest": "\(point.sequence)"])
        }
        try await storeProgress()
    }

    // MARK: Segments

    private mutating func writeSegment() async throws {
        guard let positions else { return }
        let started = ContinuousClock.now
        let cut = try await source.cut(isHeld: false)
        guard !positions.lacksShard(among: cut.created.map(\.identity)) else {
            logger.notice("a keyspace has new shards; starting a new recovery point")
            return try await startOver()
        }
        guard
            try await source.histories(cut).allSatisfy({
                $1.floor <= positions[$0] && positions[$0] <= $1.revision
            })
        else {
            return try await broke("history was compacted before it was archived")
        }
        // A restore has replaced the records since the scheduler last looked; it is about to pause this archiver.
        guard cut.readers.map(\.restoreMark.rawValue).max() == settings.restoreMark else {
            return
        }
        guard
            let (draft, hasMore) = try await source.segment(
                cut, after: positions, archivedPolicy: archivedPolicy)
        else { return }
        let reached = ArchivePositions(try await append(draft))
        (self.positions, archivedPolicy) = (reached, draft.policy?.revision)
        nextSegment = hasMore ? .now : started + interval
        archived(draft.covered)
        await ArchiveHold.move(to: reached, of: cut, covered: draft.covered, source, logger)
        if failures != nil { logger.notice("archiving has resumed") }
        failures = nil
        progress.archivedThrough = draft.covered
        progress.failure = pointFailure ?? obstacle
        try await storeProgress()
    }

    // MARK: Failures

    private static func describe(_ error: any Error) -> String {
        switch error {
        case is ObjectStoreError, is BackupProblem, is NodeError, is UnconfirmedRows,
            is ArchiveClient.Failure:
            "\(error)"
        default: ErrorText.describe(error)
        }
    }

    private mutating func failed(_ error: any Error) async {
        let health = store.health(context)
        let (count, stateBytes) =
            failures.map { ($0.count + 1, $0.stateBytes) } ?? (1, health.stateBytes)
        failures = (count, stateBytes)
        nextChainCheck = .now
        // An election in another keyspace is no failure of the backup, unless it lasts.
        let isOfCluster = error is NodeError || error is ArchiveClient.Failure
        if count == (isOfCluster ? 5 : 1) || count > 5 && progress.failure == nil {
            progress.failure = Self.describe(error)
            logger.error("alarm BACKUP raised", metadata: ["cause": "\(progress.failure ?? "")"])
        }
        let isShortOfSpace =
            health.stateBytes - stateBytes > Self.heldBytesMax
            || health.alarms.contains { $0.kind == .noSpace }
            || health.quotaBytes > 0 && health.stateBytes > health.quotaBytes / 2
        if isShortOfSpace, !(error is NodeError) {
            await ArchiveHold.release(store, source.archive, context, logger)
        }
        try? await storeProgress()
    }

    private mutating func storeProgress() async throws {
        var compared = progress
        compared.archivedThrough = storedProgress?.archivedThrough
        guard compared != storedProgress else { return }
        let put = try BackupRecords.put(progress, under: BackupProgress.key)
        if try await records.write([put], store, context) { storedProgress = progress }
    }
}
