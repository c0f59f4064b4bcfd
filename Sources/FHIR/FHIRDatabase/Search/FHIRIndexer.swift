import FHIRCore
import FHIRSearch
import JSON
import Logging
import Primitives
import RecordModel
import RecordStore
import Synchronization

/// Keeps the search index complete. It runs on every node: the leader proposes the steps, and the others only follow
/// the index's definition. It also looks after the group's holds and marks.
package struct FHIRIndexer: Sendable {
    private static let retryInterval: Duration = .seconds(1)
    private static let definitionInterval: Duration = .seconds(2)
    /// A request that separates Patients has this long to list their records, before the leader does so too.
    private static let listingDelayMicroseconds: UInt64 = 5_000_000

    private let partition: Partition
    private let logger: Logger
    private let faults = Faults()
    private let marks = Marks()
    package var packingPolicy = PackingPolicy()
    package var windowRecordsMax: Int = VerificationWindow.recordsMax

    /// What this replica had at the last step.
    private final class Marks: Sendable {
        let found = Mutex((ofRecovery: false, ofReview: false, arePending: false))
        let hasClosedCopy = Atomic(false)
        let isPacking = Atomic(false)
        let verification = Mutex<DerivedIndexState.Verification?>(nil)
        /// Only the leader has one, and only during a verification.
        let window = Mutex<VerificationWindow?>(nil)
    }

    /// What a leader has found to propose.
    private struct Work: Sendable {
        var command: DerivedCommand?
        /// It is looked for only if there is no `command`.
        var packing: DerivedCommand?
        var startsPacking: Bool = false
    }

    /// This replica's share of `faultyParameters`, and the index generation for which it was counted.
    private final class Faults: Sendable {
        let counted = Mutex<(count: Int, generation: UInt64?)>((0, nil))
    }

    package init(records: any RecordService, settings: DatabaseSettings, logger: Logger) {
        var own: Partition = Database(records: records, settings: settings, for: .server(.indexing))
            .passingHolds.replica
        own.readsStandby = true
        partition = own
        self.logger = logger
    }

    /// Until the task is cancelled.
    package func run() async {
        let (db, records) = (partition.db, partition.records)
        let lease = db.definitionLease
        let metrics: DatabaseMetrics = db.settings.metrics
        var held = 0 { didSet { metrics.groupsWithHolds.add(held - oldValue) } }
        var reviewed = 0 { didSet { metrics.groupsWithReviews.add(reviewed - oldValue) } }
        defer { (held, reviewed) = (0, 0) }
        defer { report(faults: 0, in: nil) }
        defer { report(verification: nil) }
        defer { report(flaws: nil) }
        defer { report(hasClosedCopy: false) }
        var pace = BusyPace()
        while !Task.isCancelled {
            let status = records.status
            // A failure shows in the next step. This also keeps a copy ready for a loss of the first partition.
            let definitions = lease?.latest(db, ageMax: Self.definitionInterval)
            let pause = await pauseAfterStep()
            (held, reviewed) = marks.found.withLock { ($0.ofRecovery ? 1 : 0, $0.ofReview ? 1 : 0) }
            if let pause {
                pace.reset()
                try? await Task.sleep(for: pause)
            } else {
                await pace.wait(for: records, toLeave: status) {
                    lease?.latest(db, ageMax: Self.definitionInterval) !== definitions
                }
            }
        }
    }

    private func report(faults count: Int, in generation: UInt64?) {
        faults.counted.withLock {
            partition.db.settings.metrics.faultyParameters.add(count - $0.count)
            $0 = (count, generation)
        }
    }

    private func report(verification new: DerivedIndexState.Verification?) {
        let metrics: DatabaseMetrics = partition.db.settings.metrics
        marks.verification.withLock { old in
            metrics.unverifiedIndexes.add(
                (new?.cursor == nil ? 0 : 1) - (old?.cursor == nil ? 0 : 1))
            metrics.repairedIndexEntries.add(
                Int(clamping: new?.repaired ?? 0) - Int(clamping: old?.repaired ?? 0))
            old = new
        }
        if new?.cursor == nil { marks.window.withLock { $0 = nil } }
    }

    private func report(flaws new: IndexFlaws?) {
        let old: IndexFlaws? = partition.caches.flaws.withLock { exchange(&$0, with: new) }
        let (before, after) = (Set(old?.all ?? []), Set(new?.all ?? []))
        guard before != after else { return }
        let db: Database = partition.db
        let keyspace: String = db.layout.count > 1 ? "\(db.mount).\(partition.number)" : db.mount
        func described(_ flaw: IndexFlaws.Flaw) -> DatabaseMetrics.FlawedResource {
            DatabaseMetrics.FlawedResource(
                keyspace: keyspace, type: ResourceKey(flaw.key)?.type ?? "",
                revision: flaw.revision.rawValue, cause: flaw.isDamaged ? "damaged" : "too large")
        }
        db.settings.metrics.flawedResources.withLock {
            $0 = $0.subtracting(before.map(described)).union(after.map(described))
        }
        for flaw in after.subtracting(before).map(described) {
            logger.warning(
                "a stored resource cannot be indexed whole; run spinectl doctor",
                metadata: [
                    "keyspace": "\(keyspace)", "type": "\(flaw.type)",
                    "revision": "\(flaw.revision)", "cause": "\(flaw.cause)",
                ])
        }
    }

    private func report(hasClosedCopy new: Bool) {
        guard marks.hasClosedCopy.exchange(new, ordering: .relaxed) != new else { return }
        let db: Database = partition.db
        db.settings.metrics.closedCopies.withLock { $0[db.mount, default: 0] += new ? 1 : -1 }
    }

    private func noteMarks(in reader: RecordReader) throws {
        // A standby's holds and marks are its source's business until the promotion.
        guard !reader.restoreProgress.isStandby else {
            return marks.found.withLock { $0 = (false, false, false) }
        }
        report(hasClosedCopy: try reader.isServing && reader.hasClosedCopy())
        try partition.caches.noteHoldMarker(in: reader)
        let hasHolds: Bool = partition.caches.hasHolds
        let ofRecovery: Bool = try hasHolds && reader.hasRecoveryHolds()
        let arePending: Bool = try hasHolds && reader.hasMarks(.mergePending)
        let ofReview: Bool = try arePending || hasHolds && reader.hasMarks(.mergeReview)
        marks.found.withLock { $0 = (ofRecovery, ofReview, arePending) }
    }

    /// - Returns: nil if there was nothing to do.
    private func pauseAfterStep() async -> Duration? {
        let start = ContinuousClock.now
        do {
            // Resting as long as a step took leaves half of the time to clients.
            if try await step(listingDelay: Self.listingDelayMicroseconds) {
                return ContinuousClock.now - start
            }
            if marks.found.withLock({ $0.arePending }) { return Self.retryInterval }
            // The last mark may end in another partition, which changes nothing here.
            return partition.caches.hasHolds && partition.caches.settledMarker == nil
                && partition.db.layout.count > 1
                ? Self.retryInterval : nil
        } catch {
            logger.debug(
                "FHIR indexing will be retried", metadata: ["cause": "\(error.diagnostics)"])
            return Self.retryInterval
        }
    }

    /// - Parameter listingDelay: in microseconds, as for `Partition.finishLists`.
    /// - Returns: false if there was nothing to do on this node.
    package func step(recordsMax: Int = Reindexing.recordsMax, listingDelay: UInt64 = 0)
        async throws(FHIRFailure) -> Bool
    {
        let status = partition.records.status
        if !status.isLeader { marks.window.withLock { $0 = nil } }
        let work: Work = try await partition.withView(linearizable: false) {
            try noteMarks(in: $0.reader)
            report(verification: $0.indexState?.verification)
            if $0.isIndexed, $0.traits.isAllLocal {
                try partition.caches.uniqueParameters(in: $0, rereading: true)
            }
            if partition.number == PartitionLayout.first,
                let generation = $0.definition?.generation,
                generation != faults.counted.withLock({ $0.generation }),
                let count = try $0.countParameterFaults()
            {
                report(faults: count, in: generation)
            }
            let flaws = try IndexFlaws($0, earlier: partition.caches.flaws.withLock { $0 })
            report(flaws: flaws)
            guard status.isLeader else { return Work() }
            // A failed record comes before a pass, because every search of its type reads it meanwhile.
            let next: DerivedCommand? =
                try flaws?.repair
                ?? Reindexing.nextCommand(
                    $0, zone: partition.db.settings.zone, recordsMax: recordsMax)
            guard next == nil else { return Work(command: next) }
            return Work(
                packing: try $0.reader.nextPackingCommand(packingPolicy),
                startsPacking: $0.indexState?.packing?.cursor == nil)
        }
        guard let command = work.command else {
            if status.isLeader, partition.caches.hasHolds,
                try await partition.withReader(
                    linearizable: false, { (!$0.restoreProgress.isStandby, 0) })
            {
                if marks.found.withLock({ $0.arePending }) {
                    try await partition.finishLists(olderThan: listingDelay)
                }
                try await partition.tidyHoldMarker()
            }
            guard status.isLeader else { return false }
            if try await pack(work) { return true }
            return try await verify(recordsMax: recordsMax)
        }
        _ = try await partition.submit(command)
        switch command {
        case .begin(_, let definition, _):
            let decoded = IndexDefinition(decoding: definition, partition.db.serviceTerms)
            let types = decoded?.visitedTypes ?? ["all"]
            logger.info(
                "FHIR indexing started", metadata: ["types": .string(types.joined(separator: ","))])
        case .step(_, _, let advance?) where advance.to == nil:
            logger.info("FHIR indexing finished")
        case .step, .txn, .pack, .verify: break
        }
        return true
    }

    /// Takes one step of the comparison of a restored index with its records.
    private func verify(recordsMax: Int) async throws(FHIRFailure) -> Bool {
        guard let cursor: Bytes = marks.verification.withLock({ $0?.cursor })
        else { return false }
        let window: VerificationWindow = currentWindow(at: cursor)
        guard window.isFilled else {
            try await window.fill(from: partition, recordsMax: windowRecordsMax)
            return true
        }
        let next: (command: DerivedCommand, records: Int)? = try await partition.withView(
            linearizable: false
        ) {
            try Reindexing.nextVerification(
                $0, recordsMax: recordsMax, hasEntry: window.hasEntry(of:with:))
        }
        guard let next, case .verify(_, let repairs, let advance) = next.command else {
            return false
        }
        _ = try await partition.submit(next.command)
        partition.db.settings.metrics.verifiedRecords.add(next.records)
        if !repairs.isEmpty {
            logger.error(
                "the restored FHIR index was forged or damaged; entries that differed from their resources were repaired",
                metadata: ["entries": "\(repairs.count)"])
        }
        if advance.to == nil { logger.info("FHIR index verification finished") }
        return true
    }

    private func currentWindow(at cursor: Bytes) -> VerificationWindow {
        if let known = marks.window.withLock({ $0 }), known.covers(cursor) { return known }
        let window = VerificationWindow(from: cursor)
        marks.window.withLock { $0 = window }
        return window
    }

    /// Proposes one step that moves loose postings into blocks.
    private func pack(_ work: Work) async throws(FHIRFailure) -> Bool {
        let wasPacking: Bool = marks.isPacking.exchange(work.packing != nil, ordering: .relaxed)
        guard let command = work.packing else {
            if wasPacking { logger.info("FHIR index packing finished") }
            return false
        }
        if work.startsPacking { logger.info("FHIR index packing started") }
        _ = try await partition.submit(command)
        return true
    }
}
