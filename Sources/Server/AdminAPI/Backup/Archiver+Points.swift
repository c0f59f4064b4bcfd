import BackupRepository
import Cryptography
import Logging
import Primitives
import RecordModel
import StoreAPI
import Transfers

extension Archiver {
    /// A point whose packs are being uploaded.
    struct PendingPoint {
        var planner: Points
        let covered: UTCTime
        /// The end of the chain when it was cut.
        let head: ChainManifest.Link?
        let policy: ArchivedPolicy?
        /// Of a differential point: its full point, and the groups' positions in it.
        let base: (link: ChainManifest.Link, positions: Segments)?
        let moments: PointMoments
        let uploads = Uploads<Points.Upload>()
    }

    private var needsPoint: Bool {
        guard segments != nil, !progress.isBroken, let point = progress.point else { return true }
        // After a rotation, the newest backups must not depend on the old key.
        return point.requested != settings.requested
            || point.rotations ?? 0 != key.succession.steps.count
            || point.covered.adding(seconds: settings.fullEverySeconds) <= store.now
    }

    /// When the next differential point is due; nil if none is taken.
    private var differentialDue: UTCTime? {
        guard let full = progress.point, let every = settings.differentialEverySeconds
        else { return nil }
        return (progress.differential ?? full.covered).adding(seconds: every)
    }

    /// Until a full or a differential point is due. Not positive if one is.
    var timeUntilPoint: Duration {
        guard !needsPoint, let full = progress.point else { return .zero }
        let fullDue = full.covered.adding(seconds: settings.fullEverySeconds)
        return .seconds(min(fullDue, differentialDue ?? fullDue).seconds(since: store.now))
    }

    /// Each attempt may leave locked packs behind, so attempts become rare: up to an hour apart.
    mutating func delayPoint(after failures: Int) {
        nextPointAttempt =
            .now + Backoff(from: interval, to: .seconds(3_600)).pause(afterFailures: failures)
    }

    mutating func startPointIfDue() async throws {
        if needsPoint { return try await startPoint(on: nil) }
        guard let full = progress.point, let due = differentialDue, due <= store.now else { return }
        guard let base = try await StoredManifest.find(full.sequence, in: chain.store),
            base.signer == key.signer, base.manifest.covered == full.covered
        else { return try await broke("\(ChainManifest.key(full.sequence)) is missing or damaged") }
        try await startPoint(on: base)
    }

    private mutating func startPoint(on base: StoredManifest?) async throws {
        let covered = store.now
        let groups = try await source.archive.groups()
        if segments == nil {
            let positions = try await source.holdHistory(of: groups, covered: covered)
            segments = Segments(positions: positions, cut: covered)
            lastSegment = chain.head?.manifest.sequence ?? 0
            nextSegment = .now + interval
        }
        point = PendingPoint(
            planner: Points(groups, retryDelay: interval), covered: covered, head: chain.head?.link,
            policy: try await store.archivedPolicy(.linearizable, context),
            base: base.map { ($0.link, Segments(after: $0.manifest)) },
            moments: PointMoments(source.archive, holdsHistory: false))
    }

    mutating func advancePoint() async throws {
        guard var pending = point else { return }
        let (now, ended) = (ContinuousClock.now - started, pending.uploads.takeEnded())
        for (upload, result) in ended {
            do {
                guard case .uploaded(let part, _) = try result.get() else {
                    throw ArchiveClient.Failure(
                        keyspace: upload.group.id, reason: Segments.compacted)
                }
                pending.planner.delivered(part, bytes: part.bytes, for: upload)
            } catch {
                let reason = Self.describe(error)
                logger.warning("an upload for the recovery point failed: \(reason)")
                pending.planner.failed(upload, because: reason, at: now)
            }
        }
        point = pending
        if pending.planner.parts == nil {
            let groups = try await source.archive.groups(linearizable: false)
            guard pending.planner.observed(groups) else {
                logger.notice("a keyspace was deleted; starting the recovery point again")
                pending.uploads.cancel()
                point = nil
                return
            }
            var stalled = Set(segments?.stalls.map(\.id) ?? [])
            // A keyspace's moment needs all its shards.
            let waiting = Set(stalled.map(\.whole))
            for group in groups
            where waiting.contains(group.id.whole) && source.archive.mapForMoment(of: group) != nil
                && !pending.moments.hasBegun(group)
            {
                stalled.insert(group.id)
            }
            for upload in pending.planner.nextUploads(at: now, stalled: stalled) {
                pending.uploads.start(upload, number: upload.number) {
                    [source, base = pending.base, moments = pending.moments] in
                    try await source.uploadPoint(
                        of: upload.group, on: base?.positions, among: groups, moments)
                }
            }
            pending.uploads.cancel(except: pending.planner.running)
            point = pending
        }
        if let parts = pending.planner.parts {
            try await finish(pending, parts)
        } else if ended.isEmpty {
            return
        }
        if failures == nil { progress.failure = standingFailure }
        try await storeProgress()
    }

    private mutating func finish(
        _ pending: PendingPoint, _ parts: [(group: ArchiveGroup, part: ManifestPart)]
    ) async throws {
        var builder = source.builder(.point, cut: pending.covered)
        builder.base = pending.base?.link
        for (group, part) in parts { builder.add(part, of: group) }
        // Records that were written under authentication never come without the users.
        var policy = pending.policy
        if policy == nil { policy = try await store.archivedPolicy(.linearizable, context) }
        if let policy { builder.add(policy) }
        let stored = try await append(
            try await source.finish(builder, covered: pending.covered), begunAt: pending.head)
        point = nil
        progress.differential = stored.base.map { _ in stored.covered }
        guard stored.base == nil else {
            return logger.notice(
                "differential point stored", metadata: ["manifest": "\(stored.sequence)"])
        }
        let created = stored.keyspaces.filter { $0.created != nil }.map {
            ($0.identity, $0.revision)
        }
        progress.point = BackupProgress.Point(
            sequence: stored.sequence, archiveFrom: stored.archiveFrom ?? stored.sequence,
            covered: stored.covered,
            revisions: stored.keyspaces.filter { $0.created == nil }.map(\.revision),
            created: created.isEmpty ? nil : Dictionary(created, uniquingKeysWith: max),
            requested: settings.requested,
            followsBreak: progress.isBroken || progress.point == nil ? true : nil,
            rotations: key.succession.steps.isEmpty ? nil : key.succession.steps.count)
        (progress.isBroken, progress.damage) = (false, nil)
        progress.archivedThrough = max(progress.archivedThrough ?? stored.covered, stored.covered)
        logger.notice("recovery point stored", metadata: ["manifest": "\(stored.sequence)"])
    }
}
