import BackupRepository
import Logging
import Primitives
import RecordModel
import StoreAPI
import Transfers

extension Archiver {
    /// After a change, or a request for the status, segments are stored for so many intervals even if they are empty.
    private static let activeIntervals = 12
    /// Of a hold that need not move. Each renewal is a write, which wakes an idle group.
    private static let holdRenewal: Duration = .seconds(120)

    /// Whether a segment without changes need not be stored.
    private func maySkipSegment(at covered: UTCTime) -> Bool {
        guard let segments, failures == nil else { return false }
        return .now - max(changedAt, wokenAt()) > interval * Self.activeIntervals
            && covered < segments.covered.adding(seconds: settings.idleSeconds)
    }

    mutating func startSegment() async throws {
        nextSegment = .now + interval
        let covered = store.now
        var groups = try await source.archive.groups()
        let positions =
            maySkipSegment(at: covered) && groups.allSatisfy(\.unreachable.isEmpty)
            ? LocalPositions(of: groups.map(\.id), in: store) : nil
        if lastCut.wasIdle, positions != nil, positions == lastCut.positions,
            source.archive.settings().text == lastSettings.0
        {
            return
        }
        lastCut = (positions, false)
        for index in groups.indices where closed.contains(groups[index].id) {
            groups[index].isRestored = true
        }
        let replaced = try await source.keys(
            of: segments?.replacedShards(by: groups) ?? [], replacedBy: groups)
        switch segments?.begin(groups, covered: covered, replaced: replaced) {
        case nil: break
        case .restart(let damage): try await broke(damage)
        case .upload(let uploads):
            let moments = startMoments(for: uploads)
            for upload in uploads {
                segmentUploads.start(upload, number: upload.number) { [source] in
                    let moment = try await moments[upload.group.id.whole]?.value
                    return try await source.upload(
                        upload.group, isPoint: false, after: upload.after,
                        archived: upload.ancestors?.map(\.archived) ?? []
                    ).reaching { _ in moment }
                }
            }
            segmentUploads.cancel(except: segments?.running ?? [])
        }
    }

    /// A keyspace with a stalled shard gets none, so that the others lose no time.
    private func startMoments(for uploads: [Segments.Upload]) -> [KeyspaceID: Task<
        UTCTime?, any Error
    >] {
        let (stalled, limit) = (Set(segments?.stalls.map(\.id) ?? []), interval / 2)
        let healthy = uploads.map(\.group).filter { !stalled.contains($0.id) }
        return Dictionary(grouping: healthy, by: \.id.whole).compactMapValues {
            [archive = source.archive] shards in
            guard let map = archive.mapForMoment(of: shards[0]), map.shards.count == shards.count
            else { return nil }
            return TaskScope.spawn { await archive.moment(of: map, within: limit) }
        }
    }

    mutating func collectParts() async throws {
        let running: Set<Int> = segments?.running ?? []
        for (upload, result) in segmentUploads.takeEnded() where running.contains(upload.number) {
            switch result {
            case .success(.uploaded(let part, let nextWrite)):
                if part.isClosed {
                    closed.insert(upload.group.id)
                } else {
                    closed.remove(upload.group.id)
                }
                segments?.delivered(
                    .init(
                        part: part, revision: Revision(part.keyspace.revision), nextWrite: nextWrite
                    ),
                    for: upload)
            case .success(.compacted): return try await broke(Segments.compacted)
            case .failure(let error):
                segments?.failed(upload, because: Self.describe(error))
            }
        }
    }

    mutating func finishSegment() async throws {
        guard let planner = segments, let (covered, groups) = planner.cut,
            planner.isReady || nextSegment <= .now
        else { return }
        let entries = planner.entries
        var builder = source.builder(.segment, cut: covered)
        for entry in entries { builder.add(entry, covered: covered) }
        for map in groups.compactMap(\.map) { builder.splitBytes[map.identity] = map.splitBytes }
        // Read after the records, so that records written under authentication never come without it.
        let policy = try await store.archivedPolicy(.linearizable, context)
        if let policy { builder.add(policy, unless: archivedPolicy) }
        let parts = Dictionary(
            entries.compactMap { entry in entry.delivery.map { (entry.position.identity, $0.part) }
            }
        ) { $1 }
        let isIdle =
            policy?.revision == archivedPolicy && parts.count == entries.count
            && parts.count == lastParts.count
            && parts.allSatisfy { lastParts[$0.key].map($0.value.repeats) == true }
        if !isIdle || lastSettings != (builder.settings, builder.splitBytes) { changedAt = .now }
        if maySkipSegment(at: covered) {
            lastCut.wasIdle = true
            segments?.abandon()
            return
        }
        let stored: ChainManifest
        do {
            // Before the first point, the other coordinator's positions may not lead to it.
            stored = try await append(
                try await source.finish(builder, covered: covered),
                continuing: progress.isBroken || progress.point == nil ? nil : lastSegment)
        } catch is ChainWriter.Superseded {
            dropSegments()
            return try await checkChain()
        }
        segments?.stored(entries)
        (lastParts, lastSettings) = (parts, (builder.settings, builder.splitBytes))
        (lastSegment, archivedPolicy) = (stored.sequence, stored.policy?.revision)
        if entries.contains(where: { $0.delivery?.nextWrite != nil }) { nextSegment = .now }
        try await segmentStored(entries.filter { $0.delivery != nil }.map(\.position), of: groups)
    }

    private mutating func segmentStored(_ moved: [ArchivePosition], of groups: [ArchiveGroup])
        async throws
    {
        guard let covered = segments?.covered else { return }
        archived(covered)
        let positions = Dictionary(moved.map { ($0.identity, $0) }) { $1 }
        let released = !stalls.isEmpty && isShortOfSpace ? Set(stalls.map(\.id)) : []
        // A renewal's entry also moves an idle group's `settled` forward.
        let renewsBefore = max(.now - Self.holdRenewal, settleAskedAt())
        holds = holds.filter {
            positions[$0.key]?.revision == $0.value.revision && $0.value.at > renewsBefore
        }
        // Not awaited, because a group may have stalled since. A late move only keeps more history.
        for group in groups where holds[group.identity] == nil {
            let position = positions[group.identity]
            if position == nil, group.isRestored, !released.contains(group.id),
                segments?.positions.contains(where: {
                    $0.identity == group.identity && $0.revision == .initial
                }) == true
            {
                // Its first upload may take longer than a hold lasts.
                _ = TaskScope.spawn { [archive = source.archive, logger] in
                    await ArchiveHold.keepAll(in: group, archive, logger)
                }
            }
            guard position != nil || released.contains(group.id) else { continue }
            if let position, group.id.isPlaced { holds[group.identity] = (position.revision, .now) }
            if let point, point.moments.hasBegun(group), !point.planner.hasPart(of: group),
                !isShortOfSpace
            {
                // The point still needs the shard's state at its moment.
                _ = TaskScope.spawn { [archive = source.archive, logger] in
                    await ArchiveHold.keepAll(in: group, archive, logger)
                }
                continue
            }
            // The other members tell the age of the whole archive from the hold of `fhir`.
            let age = store.now.seconds(
                since: group.id == .fhir ? covered : position?.covered ?? covered)
            let seconds = position == nil ? 0 : ArchiveHold.seconds(atAge: age, settings)
            _ = TaskScope.spawn { [archive = source.archive, logger] in
                await ArchiveHold.move(
                    in: group, to: position?.revision ?? .none, seconds: seconds, archive, logger)
            }
        }
        if failures != nil { logger.notice("archiving has resumed") }
        failures = nil
        if !stalls.isEmpty, progress.failure != standingFailure {
            logger.error("alarm BACKUP raised", metadata: ["cause": "\(standingFailure ?? "")"])
        }
        progress.stalledSince = ArchiveHold.stalledSince(covered, at: store.now, settings)
        // Segments after a break restore nothing until the next point is complete.
        if !progress.isBroken { progress.archivedThrough = covered }
        progress.failure = standingFailure
        try await storeProgress()
    }
}
