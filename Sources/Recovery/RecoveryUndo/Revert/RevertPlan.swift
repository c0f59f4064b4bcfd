import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import RecoveryRestore

/// Undoes the excluded writes of a period in a live cluster, by writing the earlier contents as new versions.
///
/// The plan is kept in a scratch file. Each write is conditional on the record's revision, so a record that changes
/// meanwhile is kept.
package final class RevertPlan {
    private static let concurrency = 32

    let steps: ExternalSorter
    /// The steps of receipts by `receiptKey`. `apply` adds an empty entry for each revision that it undoes.
    let receipts: ExternalSorter
    /// After `apply`: what became of the resources' steps.
    var applied: ExternalSorter?
    /// After `apply`: the records that were kept, amended or listed for review.
    var listed: ListedKeys?
    /// The honest writes that may be in the wrong patient's record. Each of their records has a `review` step.
    package let merges: MergeReview
    let standing: StandingForgeries
    let protections: RevertProtections
    /// Pairs of a record and a reason, from which the `review` steps are made.
    private let doubts: ListedKeys
    let writer: RevertWriter
    let units: RevertUnits
    private let partial: PartialReverts
    let permissions: RevertPermissions
    let workspace: Workspace
    private let undone: TransactionSorter
    /// The keyspaces in which the plan writes.
    private(set) var written: Set<KeyspaceID> = []
    private var sparedAuthors: Set<String> = []
    private var directory = DirectoryRevert()
    /// Warnings of the selected writes that stay in force.
    private(set) var harms: Set<RevertScan.Harm> = []
    private(set) var phases: Set<Phase> = []
    package internal(set) var counts: [Action: Int] = [:]
    package internal(set) var revertedReceipts = 0
    /// Covers the cluster and every selected record's step. It stays the same while the plan is being applied.
    package private(set) var hash = ""

    /// The keyspaces and partitions for which a plan needs clients.
    package static func keyspaces(of source: any RestoreSource, in selection: RecordScope)
        -> [KeyspaceID]
    {
        Set(selection.keyspaces(of: source).flatMap { [$0, $0.whole] }).sorted()
    }

    /// - Parameters:
    ///   - exclusions: choose the versions within the period. nil takes all those of `selection.actors`.
    ///   - isRestored: the cluster was restored from the backups, and may lack their later versions.
    ///   - keyspaces: nil if the clients are known to have the archived keyspaces.
    @_optimize(none)  // Swift 6.3.1's optimiser crashes on it. The work is in its callees.
    package init(
        undoing period: ClosedRange<UTCTime>, of source: any RestoreSource, selection: RecordScope,
        excluding exclusions: Exclusions? = nil, cluster: UInt64, isRestored: Bool,
        keyspaces: RevertedKeyspaces?, clients: [KeyspaceID: any RecoveryRecords],
        workspace: Workspace
    ) async throws {
        try selection.check(source)
        self.workspace = workspace
        merges = MergeReview(scratch: workspace.scratch)
        standing = StandingForgeries(scratch: workspace.scratch)
        protections = RevertProtections(scratch: workspace.scratch)
        doubts = ListedKeys(scratch: workspace.scratch)
        units = RevertUnits(selection)
        partial = PartialReverts(scratch: workspace.scratch)
        writer = RevertWriter(clients)
        steps = ExternalSorter(scratch: workspace.scratch)
        receipts = ExternalSorter(scratch: workspace.scratch)
        undone = TransactionSorter(scratch: workspace.scratch)
        permissions = try await RevertPermissions(asking: clients.values.first)
        let hasher = try RunningSHA256()
        try hasher.update(Bytes("spine revert plan 1 \(cluster)\n".utf8))
        let suspects = ExternalSorter(scratch: workspace.scratch)
        if !isRestored {
            directory = try await DirectoryRevert(
                of: source, in: selection,
                undone: RevertSelection(period, actors: selection.actors, excluding: exclusions))
        }
        for keyspace in RevertUnits.keyspaces(of: source, in: selection) {
            try await survey(
                isRestored: isRestored, keyspaces,
                scanning: {
                    let scan = try RevertScan(
                        source, keyspace, undoing: period, selection, excluding: exclusions)
                    scan.skipped = units.add
                    return scan
                }, aside: { _ in }, each: units.add)
        }
        let later = TransactionSorter(scratch: workspace.scratch)
        for keyspace in selection.keyspaces(of: source) {
            try await survey(isRestored: isRestored, keyspaces, binds: true) {
                let scan = try RevertScan(
                    source, keyspace, undoing: period, selection, excluding: exclusions)
                scan.skipped = partial.add
                if keyspace.isFHIR {
                    scan.protection = { try self.addProtection($0) }
                    scan.patient = { [protections] in
                        try protections.addPatient($0, in: keyspace, isCreated: $1)
                    }
                    scan.later = { try later.add($0, after: $1, in: keyspace, isTrusted: true) }
                    scan.atStart = { [merges] in try merges.addEarlier($0, in: keyspace) }
                }
                scan.vanished = { [receipts] revisions in
                    for each in revisions {
                        try receipts.add(key: Self.receiptKey(keyspace, each, rank: 0))
                    }
                }
                return scan
            } aside: { step in
                guard !step.isOfReceipt else { return try addReceipt(step) }
                try suspects.add(key: step.sortKey[...], value: step.encoded[...])
            } each: { step in
                if step.action != .keepLeased { try hasher.update(step.fingerprint) }
                try add(step)
            }
        }
        for base in protections.bases.sorted() { try await keyspaces?.check(base) }
        let (bases, cursor) = (Set(written.map(\.whole)), try suspects.cursor())
        while let suspect = try cursor.nextStep(where: { bases.contains($0.keyspace.whole) }) {
            let step = try await writer.checked(suspect)
            if step.isWrite { try add(step) }
        }
        hash = Hex.encode(try hasher.finish())
        try await addReviews(
            later, RevertSelection(period, actors: selection.actors, excluding: exclusions))
    }

    /// They are no part of the hash, because they change no record and grow with the archive.
    @inline(never) private func addReviews(_ later: TransactionSorter, _ undone: RevertSelection)
        async throws
    {
        try await merges.find(among: later.forEach, isExcluded: undone.includes)
        try merges.forEach { try doubts.add($0.key, in: $0.group, reason: $0.reason) }
        var last: Step?
        try doubts.forEach { keyspace, key, reason in
            guard last?.key != key || last?.keyspace != keyspace else { return }
            let step = Step(
                keyspace: keyspace, key: key, action: .review, expected: 0, note: reason)
            try add(step)
            last = step
        }
        guard !sparedAuthors.isEmpty else { return }
        workspace.warn(
            "the writes of \(sparedAuthors.sorted().map(\.debugDescription).joined(separator: ", ")) that are marked as an earlier revert's stay; to undo them too, name their author"
        )
    }

    /// Every record that is kept, amended or to be reviewed: as planned, or after `apply` as it turned out.
    package func forEachListed(_ body: (KeyspaceID, _ key: Bytes, _ reason: String) throws -> Void)
        throws
    {
        if let listed { return try listed.forEach(body) }
        let cursor = try steps.cursor()
        while let step = try cursor.nextStep() {
            if let reason = step.reasonToList { try body(step.keyspace, step.key, reason) }
        }
    }

    /// Compares the steps of one keyspace with the cluster.
    ///
    /// - Parameters:
    ///   - binds: `units` is complete.
    ///   - aside: receives the receipts and the suspect Subscriptions, unchecked.
    @_optimize(none)  // As `init`.
    private func survey(
        isRestored: Bool, _ keyspaces: RevertedKeyspaces?, binds: Bool = false,
        scanning makeScan: () throws -> RevertScan, aside: (Step) throws -> Void,
        each take: (Step) throws -> Void
    ) async throws {
        let scan = try makeScan()
        defer {
            sparedAuthors.formUnion(scan.sparedAuthors)
            harms.formUnion(scan.harms)
        }
        var isChecked = false
        func selected() async throws -> Step? {
            while let step = try await scan.next() {
                guard !step.isOfReceipt, !step.isOutside else {
                    try aside(step)
                    continue
                }
                if !isChecked { try await keyspaces?.check(step.keyspace.whole) }
                isChecked = true
                return directory.merged(step)
            }
            return nil
        }
        guard isRestored else { return try await check(selected, binds: binds, take) }
        // The first scan finds the keys, and the second reads only the versions that the cluster has of them.
        scan.includesVanished = true
        let ends = ExternalSorter(scratch: workspace.scratch)
        try await Self.process(selected) { [writer] in
            try await writer.lastRestoredRevision(of: $0)
        } then: { step, revision in
            try ends.add(key: step.key[...], value: ArraySlice("\(revision)".utf8))
        }
        let (again, cursor) = (try makeScan(), try ends.cursor())
        func restored() async throws -> Step? {
            while let (key, end) = try cursor.next() {
                let revision = Revision(Int64(String(decoding: end, as: UTF8.self)) ?? .max)
                if let step = try await again.step(of: key, through: revision) { return step }
            }
            return nil
        }
        try await check(restored, binds: binds, take)
    }

    @inline(never) private func check(
        _ next: () async throws -> Step?, binds: Bool, _ take: (Step) throws -> Void
    ) async throws {
        try await Self.process {
            try await next().map { binds ? units.bound($0) : $0 }
        } with: { [writer] in
            try await writer.checked($0)
        } then: { _, checked in
            var step = checked
            if let unit = step.unit, step.action != .restore, step.action != .delete {
                // It has changed since the units were formed.
                if step.action != .none { units.keep(unit) }
                step.unit = nil
            }
            try take(step)
        }
    }

    @inline(never) private func add(_ step: Step) throws {
        if step.isWrite {
            try permissions.check(step)
            written.insert(step.keyspace)
        }
        try steps.add(key: step.sortKey[...], value: step.encoded[...])
        try step.addUndoneVersions(to: undone)
        try partial.add(step)
        try standing.add(step)
        if let doubt = step.doubt, !step.isKept {
            try doubts.add(step.key, in: step.keyspace, reason: doubt)
        }
        phases.insert(step.phase)
        counts[step.action, default: 0] += 1
        workspace.progress("comparing records with the cluster", steps.count, of: 0)
    }

    @inline(never) private func addProtection(_ entry: RevertProtections.Entry) throws {
        try protections.add(entry)
        guard !permissions.allows(entry.step(isExact: true)) else { return }
        harms.insert(
            RevertScan.Harm(
                warning:
                    "excluded writes have changed the protection of patients or Binaries in \(entry.keyspace.whole); to put it back, run this command with the role recovery and write permission on the whole base"
            ))
    }

    @inline(never) private func addReceipt(_ step: Step) throws {
        guard step.isWrite else { return }
        try receipts.add(
            key: Self.receiptKey(step.keyspace, step.revisions.last ?? 0, rank: 1),
            value: step.encoded[...])
    }

    static func receiptKey(_ keyspace: KeyspaceID, _ revision: Int64, rank: UInt8) -> ArraySlice<
        UInt8
    > {
        ArraySlice("\((revision < 0 ? keyspace.whole : keyspace).name) \(revision)".utf8) + [rank]
    }

    /// Works on several steps at a time, and gives the results in order.
    @inline(never) static func process<Job: Sendable, Value: Sendable>(
        _ next: () async throws -> Job?,
        with work: @escaping @Sendable (Job) async throws -> Value,
        then take: (Job, Value) throws -> Void
    ) async throws {
        var batch: [Job]
        repeat {
            batch = []
            while batch.count < concurrency, let step = try await next() { batch.append(step) }
            var results = Prefetcher(batch, countMax: concurrency) {
                let value = try await work($0)
                return ($0, value)
            }
            while let (step, value) = try await results.next() { try take(step, value) }
        } while batch.count == concurrency
    }

    /// The number of transactions that the plan undoes in part.
    package func partialTransactions() throws -> Int { try partial.count() }

    /// In key order.
    package func forEach(_ body: (Step) async throws -> Void) async throws {
        let cursor = try steps.cursor()
        while let step = try cursor.nextStep() { try await body(step) }
    }

    /// Prints a summary of the changes that the plan undoes.
    package func announce() async throws {
        let report = ImpactReport(workspace: workspace, keepsLines: false)
        try await undone.forEach { try report.add($0) }
        report.announce("revert")
    }
}
