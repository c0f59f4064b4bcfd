import BackupRepository
import Cryptography
import ObjectStorage
import OutgoingHTTP
import Primitives
import RecordModel
import RecoveryRepository
import SpineClient
import StoreAPI
import WireProtocol

/// Copies a primary's archive to the standby's own repository, and applies it from there. For one task.
package final class StandbyFollower {
    /// Between two copies of the catalogue and the audit log.
    private static let othersInterval: Duration = .seconds(60)
    /// Of the manifests that are read at once.
    private static let windows: ClosedRange<UInt64> = 4...1_024
    /// A manifest that is further ahead of this machine's clock waits, because its time would hide the lag.
    private static let aheadSecondsMax: Int64 = 60

    package var delaySeconds: Int64 = 0
    package var lockMode: ObjectLock.Mode?
    package var allowsUnencrypted: Bool = false
    private let source: RepositoryLocation
    private let copy: BackupReader
    private let client: SpineClient
    /// nil after a failure, which may have left it out of date.
    private var known: Standby?
    /// The last manifest that the copy is known to have.
    private var fetched: UInt64 = 0
    private var acceptsAnySource: Bool = false
    private var othersCopied: ContinuousClock.Instant?
    private var workspace: Workspace { copy.workspace }

    package init(
        from source: RepositoryLocation, through copy: BackupReader, into client: SpineClient
    ) {
        (self.source, self.copy, self.client) = (source, copy, client)
    }

    /// Lets the next `catchUp` load every group again, from any cluster's archive. The standby stays closed.
    package func startOver() async throws {
        let standby = try await Standby(client, workspace)
        guard standby.isClosed, standby.position.promotion.isEmpty else {
            throw BackupProblem(
                .refused,
                "--start-over is for a standby whose promotion has not begun; nothing was done")
        }
        try await Self.fetch(from: source, into: copy, lockMode: lockMode, copiesOthers: false)
        standby.position = Spine_V1_StandbyPosition()
        try await standby.save()
        (known, acceptsAnySource) = (nil, true)
    }

    /// Applies all that is due, also if the primary's repository cannot be read. The standby keeps the cause of a failure.
    package func catchUp() async throws -> Spine_V1_StandbyPosition {
        let standby: Standby = if let known { known } else { try await Standby(client, workspace) }
        known = nil
        workspace.restartProgress()
        guard standby.position.promotion.isEmpty || !standby.isClosed else {
            throw BackupProblem(
                .refused,
                "the standby's promotion has begun; `spinectl standby promote` finishes it")
        }
        guard
            standby.isClosed
                || standby.groups.values.allSatisfy({
                    $0.state.phase == "none" && $0.revision == .initial
                })
        else {
            throw BackupProblem(
                .refused,
                "the cluster is neither empty nor a standby; see `spinectl standby rejoin --help`")
        }
        (standby.position.source, standby.position.copy) = ("\(source)", "\(copy.location)")
        standby.position.delaySeconds = delaySeconds
        var failure: (any Error)?
        let isDue: Bool = othersCopied.map { .now - $0 >= Self.othersInterval } ?? true
        do {
            try await Self.fetch(from: source, into: copy, lockMode: lockMode, copiesOthers: isDue)
            if isDue { othersCopied = .now }
        } catch { failure = error }
        do {
            // The copy may be of an earlier primary, or of this cluster itself.
            if failure == nil || standby.position.firstSequence > 0 { try await apply(to: standby) }
        } catch {
            // Another process may have moved the standby.
            failure = error is SpineError ? error : failure ?? error
        }
        try Task.checkCancellation()
        standby.position.failure = failure.map { String("\($0)".prefix(500)) } ?? ""
        guard let failure else {
            try await standby.save()
            known = standby
            return standby.position
        }
        // The caller reports the first failure, and the lag grows whether or not the standby learns of it.
        try? await standby.save()
        throw failure
    }

    package static func fetch(
        from source: RepositoryLocation, into copy: BackupReader, lockMode: ObjectLock.Mode?,
        copiesOthers: Bool,
        retries: RetryPolicy = .brief
    ) async throws {
        let done = try await RepositoryCopy(
            from: try source.open(toRead: true).retrying(retries),
            to: try await ChainWriter.prepare(
                copy.location, locking: lockMode != nil, retries: .brief),
            trust: copy.trust, lockMode: lockMode, now: .now, copiesOthers: copiesOthers,
            workspace: copy.workspace)
        if let problem = done.problems.first { throw problem }
    }

    /// The creation time is signed, and an intruder's manifests follow honest ones. So none of them is due early.
    private func due(_ entries: [Chain.Entry], applied: UInt64) -> [Chain.Entry] {
        let limit: UTCTime = UTCTime.now.adding(seconds: -delaySeconds)
        return Array(
            entries.prefix { (entry: Chain.Entry) -> Bool in
                if entry.sequence <= applied { return true }
                if Self.isAhead(max(entry.created, entry.covered)) { return false }
                return delaySeconds == 0 || entry.created <= limit
            })
    }

    private static func isAhead(_ time: UTCTime) -> Bool {
        time > UTCTime.now.adding(seconds: aheadSecondsMax)
    }

    private static func requireNotAhead(_ time: UTCTime, of sequence: UInt64) throws {
        guard isAhead(time) else { return }
        throw BackupProblem(
            .refused,
            "manifest \(sequence) is dated \(time), which is in the future, so it is not applied yet; check the clocks of the primary and of this machine"
        )
    }

    private func apply(to standby: Standby) async throws {
        let store: any ObjectStore = try copy.location.open(reportingTo: workspace.warn)
        if standby.position.firstSequence == 0 { try await start(standby) }
        var newest: UInt64 = standby.position.lastSequence
        for listed in try await StoredManifest.list(
            from: max(newest, fetched), through: .max, in: store)
        { newest = listed.sequence }
        if newest > fetched, let stored = try await StoredManifest.find(newest, in: store),
            !Self.isAhead(stored.manifest.complete)
        {
            standby.position.fetchedUs = max(
                standby.position.fetchedUs, stored.manifest.complete.microseconds)
            fetched = newest
        }
        var window: UInt64 = Self.windows.lowerBound
        while true {
            let (first, applied) = (standby.position.firstSequence, standby.position.lastSequence)
            let tail = try await Chain(
                reading: store, trust: copy.trust, workspace: workspace,
                ranges: [first...min(newest, applied + window)])
            try tail.requireNoFork()
            guard tail.entries.contains(where: { $0.sha256 == standby.position.lastSha256 }) else {
                throw BackupProblem(
                    .swapped,
                    "\(copy.location) lacks manifest \(applied), which the standby has applied, or --signer does not trust it; --start-over loads it again"
                )
            }
            let entries: [Chain.Entry] = due(tail.entries, applied: applied)
            try await apply(entries, in: tail, to: standby)
            for entry in tail.entries.dropFirst(entries.count) {
                try Self.requireNotAhead(max(entry.created, entry.covered), of: entry.sequence)
            }
            guard entries.count == tail.entries.count, applied + window < newest else { return }
            // Behind a gap in the sequence numbers, the window has no new manifest.
            window =
                standby.position.lastSequence > applied
                ? min(2 * window, Self.windows.upperBound) : 2 * window
        }
    }

    private func apply(_ entries: [Chain.Entry], in tail: Chain, to standby: Standby) async throws {
        let segments: [Chain.Entry] = entries.filter { $0.kind == .segment }
        guard let newest = entries.last, let last = segments.last else { return }
        try standby.requireSource(last.cluster)
        if newest.sequence > standby.position.lastSequence {
            try await copyDocuments(
                of: segments.filter { $0.sequence > standby.position.lastSequence }, in: tail,
                bases: nil)
            (standby.position.lastSequence, standby.position.lastSha256) = (
                newest.sequence, newest.sha256
            )
            try await standby.save()
        }
        let moments: [String: UTCTime] = segments.reduce(into: [:]) {
            $0.merge($1.moments ?? [:], uniquingKeysWith: max)
        }
        let divided: Set<String> = Set(
            segments.flatMap { entry in
                Dictionary(grouping: entry.parts, by: \.family).filter {
                    entry.moments != nil && $1.count > 1
                }.keys
            })
        let roll: Standby.Roll = try await standby.roll(
            segments, in: tail, identities: copy.identities
        ) {
            divided.contains($0) ? moments[$0]?.microseconds ?? 0 : .max
        }
        standby.position.firstSequence = roll.waiting ?? last.sequence
        // A point may be newer than the segments around it.
        guard last.covered.microseconds >= standby.position.throughUs else { return }
        let names: Set<String> = Set(last.parts.map(\.name))
        if !roll.broken.isEmpty
            || last.parts.contains(where: {
                !$0.isStalled && standby.groups[$0.name]?.has($0) != true
            })
            || standby.groups.keys.contains(where: { !names.contains($0) })
        {
            for name in roll.broken { try await standby.step(name) { $0.identity = "" } }
            let chain: Chain = try await copy.chain(
                for: Chain.Period(from: last.covered, to: last.covered), warnsOfProblems: false)
            try await load(
                try await plan(for: last.sequence, in: chain), from: chain, into: standby)
        }
        standby.position.throughUs = max(standby.position.throughUs, last.complete.microseconds)
    }

    private func plan(for sequence: UInt64, in chain: Chain) async throws -> RestorePlan {
        var plan = try await RestorePlan(
            .manifest(sequence), in: chain, identities: copy.identities)
        // A group must have all its revisions. A promotion loads it again if that is too much.
        plan.allowsPartialTransactions = true
        return plan
    }

    /// Loads the newest state that is due, or else the oldest.
    private func start(_ standby: Standby) async throws {
        let time: UTCTime = UTCTime.now.adding(seconds: -delaySeconds)
        let chain: Chain = try await copy.chain(for: Chain.Period(from: time, to: nil))
        let reached: UInt64 = due(chain.entries, applied: 0).last?.sequence ?? 0
        guard
            let span = chain.spans.last(where: { $0.point.sequence <= reached })
                ?? chain.spans.first
        else {
            throw BackupProblem(.unreachable, "\(source) has no complete recovery point yet")
        }
        let segment: Chain.Entry? = chain.segments(of: span).last {
            $0.sequence <= reached && span.start <= $0.covered
        }
        let plan: RestorePlan = try await plan(for: (segment ?? span.point).sequence, in: chain)
        try Self.requireNotAhead(plan.time, of: (segment ?? span.point).sequence)
        if standby.isClosed, !acceptsAnySource { try standby.requireSource(plan.point.cluster) }
        // An interrupted start may have loaded groups from before the new position.
        for (name, group) in standby.groups
        where !group.cursor.identity.isEmpty && group.state.isStandby {
            try await standby.step(name) { $0.identity = "" }
        }
        standby.id = Standby.id(following: plan.point.cluster)
        try await load(plan, from: chain, into: standby)
        let last: Chain.Entry =
            plan.manifestsToRestore.max { $0.sequence < $1.sequence } ?? plan.point
        standby.position.firstSequence =
            plan.segments.last?.sequence ?? plan.point.archiveFrom ?? plan.point.sequence
        (standby.position.lastSequence, standby.position.lastSha256) = (last.sequence, last.sha256)
        standby.position.throughUs = plan.time.microseconds
        try await standby.save()
    }

    /// Loads the plan's groups that the standby lacks, and deletes those that the plan lacks.
    private func load(_ plan: RestorePlan, from chain: Chain, into standby: Standby) async throws {
        let missing: [Chain.Part] = plan.keyspaces.filter {
            standby.groups[$0.name]?.has($0) != true
        }
        let kept: Set<String> = Set(plan.keyspaces.map(\.keyspaceName))
        guard !missing.isEmpty else { return try await standby.keepOnly(kept) }
        if let last = plan.manifestsToRestore.last(where: {
            $0.sequence > standby.position.lastSequence
        }), standby.position.firstSequence > 0 {
            (standby.position.lastSequence, standby.position.lastSha256) = (
                last.sequence, last.sha256
            )
            try await standby.save()
        }
        let source = try await ChainSource(
            plan, in: chain, share: Set(missing.map(\.name)), identities: copy.identities,
            workspace: workspace)
        let restore: OnlineRestore = standby.restore(of: source)
        restore.allowsUnencrypted = allowsUnencrypted
        try await restore.refuseSource()
        _ = try await restore.dropsEncryption()
        guard try await client.isAuthenticationEnabled() == true || source.policy == nil else {
            throw BackupProblem(
                .refused,
                "the primary has authentication on, so the standby needs it too (spinectl auth enable)"
            )
        }
        // The built-in keyspaces come first, and make the cluster a standby.
        for keyspace in source.keyspaces where !keyspace.id.isPlaced {
            try await standby.begin(keyspace, with: restore)
        }
        try await standby.save()
        try await standby.keepOnly(kept)
        try await standby.shape(source.keyspaces)
        for keyspace in source.keyspaces where keyspace.id.isPlaced {
            try await standby.begin(keyspace, with: restore)
        }
        // The search index depends on the zone. The other settings are those of the moment that is promoted.
        var zone = ClusterSettings()
        zone.values[.timeZone] = source.settings?[.timeZone]
        _ = try await client.restoreClusterSettings(zone.text)
        try await copyDocuments(
            of: plan.manifestsToRestore, in: chain, bases: Set(missing.map(\.keyspaceName)))
        try await restore.ingest(
            source.keyspaces, RestoreMeter(source.keyspaces, workspace: workspace))
        try await restore.finish(source.keyspaces)
        for part in missing {
            try await standby.refresh(part.name)
            try await standby.step(part.name) { $0.identity = part.identity }
        }
        workspace.note("loaded as of \(plan.time): \(missing.map(\.name).joined(separator: ", "))")
    }

    private func copyDocuments(of entries: [Chain.Entry], in chain: Chain, bases: Set<String>?)
        async throws
    {
        guard entries.contains(where: { $0.documents > 0 }) else { return }
        guard let location = try await client.documentLocation() else {
            throw BackupProblem(
                .refused,
                "the primary has documents, so the standby needs a bucket of its own (spinectl settings set document-bucket)"
            )
        }
        var copier = DocumentRestore(
            from: chain, identities: copy.identities, into: try location.open(workspace),
            workspace: workspace)
        if let lost = try await copier.copyAll(in: entries, of: bases), !lost.isEmpty {
            workspace.warn(
                "\(lost.count.counting("document")) of the archive cannot be read; run `spinectl documents repair` after a promotion"
            )
        }
    }
}
