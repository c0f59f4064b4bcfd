import AccessControl
import BackupRepository
import Cryptography
import Logging
import ObjectStorage
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Transfers
import TransportSecurity

/// Coordinates points and archive segments under one version of the settings, while this member leads the `system`
/// keyspace. It performs the steps of `PointPlanner` and `SegmentPlanner`, and signs the manifests. Its successor finds
/// the positions in the repository, and the holds keep the history until then.
struct Archiver {
    /// Between two steps while a point or a segment is in flight.
    private static let pollInterval: Duration = .milliseconds(50)
    /// Nothing announces a step of the cluster's clock, or the end of an update of the catalogue.
    private static let pauseMax: Duration = .seconds(1)
    /// Between two checks that the repository still has the chain, in archive intervals.
    private static let chainCheckIntervals: Int64 = 12
    /// While the repository fails, the state may grow by this much before the holds are released.
    private static let heldBytesMax = 1 << 30

    /// A group raises the alarm once it has missed so many segments. An election is no failure of the backup.
    private static let missedSegmentsMax = 3

    typealias Segments = SegmentPlanner<ManifestPart>
    typealias Points = PointPlanner<ManifestPart>

    private struct KeyRotated: Error {}

    private final class Flag: Sendable {
        let isSet = Atomic(false)
    }

    let source: ArchiveSource
    private let records: BackupRecords
    let settings: BackupSettings
    let key: SigningKey
    let logger: Logger
    let archived: @Sendable (UTCTime) -> Void
    let wokenAt: @Sendable () -> ContinuousClock.Instant
    let settleAskedAt: @Sendable () -> ContinuousClock.Instant
    var store: any Store { source.store }
    var context: RequestContext { source.context }

    var chain: ChainWriter
    private var monitor = ChainMonitor()
    /// Why a restore of the latest state would fail even after a new point.
    private var obstacle: String?
    /// Points that damage has required since the last check that found none.
    private var repairs = 0
    var progress: BackupProgress
    private var storedProgress: BackupProgress?
    /// nil if the archive must start again with a point.
    var segments: Segments?
    var segmentUploads = Uploads<Segments.Upload>()
    /// No other coordinator's segment may follow this manifest.
    var lastSegment: UInt64 = 0
    /// The policy revision of this archiver's last segment.
    var archivedPolicy: UInt64?
    /// What the last segment said of each group, by identity, and when one last said something new.
    var lastParts: [String: ManifestPart] = [:]
    var changedAt = ContinuousClock.now
    /// As the last cut found them, and whether that cut was dropped because it had nothing new.
    var lastCut: (positions: LocalPositions?, wasIdle: Bool) = (nil, false)
    /// What the last segment said of the cluster.
    var lastSettings: (String, [String: UInt64]) = ("", [:])
    /// The groups whose last part says that they wait for their restore.
    var closed: Set<KeyspaceID> = []
    /// Where and when each created group's hold was last set, by identity.
    var holds: [String: (revision: Revision, at: ContinuousClock.Instant)] = [:]
    /// The last manifest for which an update of the catalogue was started, and whether that is still running.
    private var catalogued: UInt64 = 0
    private let cataloguing = Flag()
    var point: PendingPoint?
    let started = ContinuousClock.now
    private var nextChainCheck = ContinuousClock.now
    /// Apart from `nextChainCheck`, which every failure brings forward.
    private var nextPackCheck = ContinuousClock.now
    var nextSegment = ContinuousClock.now
    var nextPointAttempt = ContinuousClock.now
    /// Consecutive failures, and the state's size at the first.
    var failures: (count: Int, stateBytes: Int)?

    /// - Parameters:
    ///   - archived: told each time through which the archive is complete.
    ///   - wokenAt: when somebody last asked for segments.
    ///   - settleAskedAt: when somebody last asked for segments that prove the archive complete.
    init(
        _ records: BackupRecords, _ settings: BackupSettings, store: any Store,
        archive: ArchiveClient, uploader: GroupUploader, context: RequestContext,
        logger: Logger, archived: @escaping @Sendable (UTCTime) -> Void,
        wokenAt: @escaping @Sendable () -> ContinuousClock.Instant,
        settleAskedAt: @escaping @Sendable () -> ContinuousClock.Instant
    ) async throws {
        let repository = try uploader.repository(at: settings.repository)
        source = ArchiveSource(
            store: store, archive: archive, context: context,
            repository: repository, settings: settings, policy: try settings.policy())
        key = try await ClusterKey.backup.current(in: store).key()
        self.records = records
        self.settings = settings
        self.logger = logger
        self.archived = archived
        (self.wokenAt, self.settleAskedAt) = (wokenAt, settleAskedAt)
        chain = ChainWriter(store: repository)
        storedProgress = records.progress
        progress = records.progress ?? BackupProgress(repository: settings.repository)
    }

    var interval: Duration { .seconds(settings.archiveIntervalSeconds) }

    /// Until the task is cancelled, or the signing key is rotated. The enclosing `TaskScope` ends the uploads.
    mutating func run() async {
        while !Task.isCancelled {
            do {
                try await step()
                try await Task.sleep(for: pause)
            } catch {
                if Task.isCancelled || error is KeyRotated { break }
                await failed(error)
                try? await Task.sleep(for: min(interval, .seconds(1)))
            }
        }
    }

    /// The time until `step` has something to do. Each of its conditions must appear here.
    private var pause: Duration {
        guard point == nil, segments?.cut == nil, segments?.running.isEmpty != false else {
            return Self.pollInterval
        }
        let now = ContinuousClock.now
        var pause = min(
            Self.pauseMax, nextChainCheck - now, max(nextPointAttempt - now, timeUntilPoint))
        if segments != nil { pause = min(pause, nextSegment - now) }
        return max(pause, Self.pollInterval)
    }

    private mutating func step() async throws {
        if nextChainCheck <= .now { try await checkChain() }
        try await advancePoint()
        if point == nil, nextPointAttempt <= .now { try await startPointIfDue() }
        try await collectParts()
        try await finishSegment()
        if let segments, segments.cut == nil, nextSegment <= .now { try await startSegment() }
        updateCatalogue()
    }

    // MARK: The chain

    private mutating func updateCatalogue() {
        guard let last = chain.head?.manifest.sequence, last >= catalogued + Catalogue.interval,
            !cataloguing.isSet.exchange(true, ordering: .relaxed)
        else { return }
        catalogued = last
        _ = TaskScope.spawn { [source, key, logger, cataloguing] in
            defer { cataloguing.isSet.store(false, ordering: .relaxed) }
            do {
                try await Catalogue.update(
                    in: source.repository, through: last, key: key, policy: source.policy,
                    now: source.store.now)
            } catch {
                guard !Task.isCancelled else { return }
                logger.warning(
                    "failed to update the catalogue of the backups, so commands read more manifests",
                    metadata: ["error": "\(Self.describe(error))"])
            }
        }
    }

    mutating func checkChain() async throws {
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
        if segments == nil, let point = progress.point, !progress.isBroken {
            try await resume(after: point)
        }
        nextChainCheck = .now + interval * Self.chainCheckIntervals
    }

    private mutating func resume(after point: BackupProgress.Point) async throws {
        var last = try await chain.lastSegment(of: store.cluster)
        if point.followsBreak == true, last?.sequence ?? 0 < point.archiveFrom { last = nil }
        if last == nil {
            last = try await StoredManifest.find(point.sequence, in: chain.store)?.manifest
        }
        guard let last else { return try await broke("the last recovery point cannot be read") }
        (segments, lastSegment) = (Segments(after: last), chain.head?.manifest.sequence ?? 0)
    }

    private mutating func findDamage() async throws -> String? {
        guard let point = progress.point, !progress.isBroken else { return nil }
        if let tail = chain.unreadableTail { return "\(tail.problem)" }
        let (damage, fork) = try await monitor.checkManifests(
            of: chain,
            from: ChainMonitor.Point(
                sequence: point.sequence, archiveFrom: point.archiveFrom, covered: point.covered,
                signers: Array(key.signers.dropFirst(point.rotations ?? 0))))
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
            ?? (chain.unreadableTail == nil ? chain.invalidAfterHead : nil).map {
                "\(ChainManifest.key($0)) is not a valid manifest, so a restore with --latest fails"
            }
        let found =
            cause.map {
                "\($0); find out who else writes to the repository, and enable backups in another one"
            }
            ?? monitor.denied.map {
                "\($0.problem); a restore may lack this document, so let the members read its copy, or run `spinectl backup verify` and `backup repair`"
            }
        guard found != obstacle else { return }
        if progress.failure == obstacle { progress.failure = found }
        obstacle = found
        if let found { logger.error("alarm BACKUP raised", metadata: ["cause": "\(found)"]) }
        try await storeProgress()
    }

    /// Recorded first, so that a successor takes the point if this member does not.
    mutating func broke(_ reason: String) async throws {
        logger.error(
            "the backup chain is broken; starting a new recovery point",
            metadata: ["reason": "\(reason)"])
        (progress.isBroken, progress.damage) = (true, reason)
        dropSegments()
        // A point that is under way was cut before the break.
        point?.uploads.cancel()
        point = nil
        try await storeProgress()
    }

    mutating func dropSegments() {
        (segments, archivedPolicy, lastParts) = (nil, nil, [:])
        segmentUploads.cancel()
        segmentUploads = Uploads()
    }

    mutating func append(
        _ draft: ChainManifest, continuing known: UInt64? = nil,
        begunAt head: ChainManifest.Link? = nil
    )
        async throws -> ChainManifest
    {
        try await chain.append(
            draft, continuing: known, begunAt: head,
            lock: source.policy.lock(keepingUntil: draft.keepUntil),
            signing: { [key, store] content in
                // Checked after the end of the chain was read, so that no key follows its successor.
                guard try await ClusterKey.backup.current(in: store).key().signer == key.signer
                else { throw KeyRotated() }
                return try await key.signing(content)
            }
        ).manifest
    }

    // MARK: Failures

    var stalls: [Segments.Stall] {
        segments?.stalls.filter { $0.segments >= Self.missedSegmentsMax } ?? []
    }

    /// The cause of the alarm while manifests can be stored.
    var standingFailure: String? {
        guard let first = stalls.first else {
            return point?.planner.failure.map { "the recovery point failed: \($0)" } ?? obstacle
        }
        let names = stalls.prefix(10).map(\.id.name) + (stalls.count > 10 ? ["others"] : [])
        let since = stalls.compactMap(\.covered).min().map { " since \($0)" } ?? ""
        // The reason can change with every attempt, and each change of the alarm is a write.
        let text = "the archive of \(names.joined(separator: ", ")) has been stalled\(since)"
        if let stated = progress.failure, stated.hasPrefix(text + ": ") { return stated }
        return first.reason.map { "\(text): \($0)" } ?? text
    }

    static func describe(_ error: any Error) -> String {
        switch error {
        case is ObjectStoreError, is BackupProblem, is NodeError, is UnconfirmedRows,
            is ArchiveClient.Failure:
            "\(error)"
        default: ErrorText.describe(error)
        }
    }

    var isShortOfSpace: Bool {
        let health = store.health(context)
        return health.alarms.contains { $0.kind == .noSpace }
            || health.quotaBytes > 0 && health.stateBytes > health.quotaBytes / 2
    }

    private mutating func failed(_ error: any Error) async {
        let health = store.health(context)
        let (count, stateBytes) =
            failures.map { ($0.count + 1, $0.stateBytes) } ?? (1, health.stateBytes)
        failures = (count, stateBytes)
        (nextChainCheck, nextSegment) = (.now, .now)
        segments?.abandon()
        holds = [:]
        segmentUploads.cancel()
        // An election in another keyspace is no failure of the backup, unless it lasts.
        let isOfCluster = error is NodeError || error is ArchiveClient.Failure
        if count == (isOfCluster ? 5 : 1) || count > 5 && progress.failure == nil {
            progress.failure = Self.describe(error)
            logger.error("alarm BACKUP raised", metadata: ["cause": "\(progress.failure ?? "")"])
        }
        if isShortOfSpace || health.stateBytes - stateBytes > Self.heldBytesMax,
            !(error is NodeError)
        {
            await ArchiveHold.release(store, source.archive, context, logger)
        }
        try? await storeProgress()
    }

    mutating func storeProgress() async throws {
        var compared = progress
        // While `fhir` is closed, it has no hold from which the other members could tell the archive's age.
        if !closed.contains(.fhir) { compared.archivedThrough = storedProgress?.archivedThrough }
        guard compared != storedProgress else { return }
        let put = try BackupRecords.put(progress, under: BackupProgress.key)
        if try await records.write([put], store, context) { storedProgress = progress }
    }
}
