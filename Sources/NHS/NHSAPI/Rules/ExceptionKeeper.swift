import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore
import Primitives
import RecordModel
import RecordStore
import Synchronization

/// Keeps the lists of exceptions up to date with one partition of EPS's, PDS's or the directory's base. It runs on that
/// partition's leader (docs/decisions/0057-prescription-exceptions.md).
///
/// Invariants:
/// 1. A cursor passes a change only after `ExceptionWriter` has dealt with it, or if the cluster had no prescriptions
///    after that change. All work is safe to repeat.
/// 2. It writes nothing in a cluster without prescriptions.
/// 3. Until a restored cluster is released, it writes only exceptions: no cursor, no Task and no event.
package struct ExceptionKeeper: Sendable {
    package enum Next: Equatable, Sendable {
        case proceed
        /// Only a sweep, or work that time has brought, is left.
        case sweep
        /// Until the partition changes, or for so long.
        case wait(Duration?)
    }

    /// The least time between two steps that have caught up, so that a busy base is read in batches.
    private static let batchInterval: Duration = .seconds(1)
    private static let retryInterval: Duration = .seconds(3)
    /// Of one step: the Tasks or keys that a sweep, the visits by age, the timers and the events each take.
    private static let pageCount = 100

    private struct Reading: Sendable {
        var progress: KeeperProgress
        var stored: KeeperProgress?
        var changes: KeeperChanges
        /// nil unless the partition has prescriptions.
        var basis: String?
        /// Changes of patients or of the directory may have been missed.
        var hasGap: Bool
    }

    private let partition: Partition
    private let roles: KeeperChanges.Roles
    private let store: ResourceStore
    private let saveInterval: Duration
    private let name: String
    private var progress: KeeperProgress?
    private var saveAt: ContinuousClock.Instant?
    /// In milliseconds: when the first Task beyond `KeeperProgress.aged` is old enough.
    private var ageAt: Int64?
    private var needsCount = true
    private var hasMetPrescriptions: Bool = false
    private var countAt = ContinuousClock.now

    private var caller: ServiceCaller { store.serviceCaller }
    private var state: ExceptionState { caller.exceptions }
    private var isFirst: Bool { partition.isFirst }

    /// - Parameter saveInterval: how far the stored cursor may be behind.
    package init(
        records: any RecordService, settings: DatabaseSettings,
        saveInterval: Duration = .seconds(60)
    ) {
        let db = Database(records: records, settings: settings, for: .server(.service))
        (partition, store) = (db.passingHolds.replica, ResourceStore(background: db))
        (roles, name, self.saveInterval) = (.init(settings), db.newID(), saveInterval)
    }

    /// Until the task is cancelled.
    ///
    /// - Parameter log: gets the status of the first of a series of failures.
    package func run(log: (_ status: Int) -> Void) async {
        guard roles.hasPrescriptions || roles.hasPatients || roles.hasDirectory && isFirst else {
            return
        }
        let records: any RecordService = partition.records
        var (keeper, term, failures) = (self, records.status.ledTerm, 0)
        while !Task.isCancelled {
            let (status, start) = (records.status, ContinuousClock.now)
            if status.ledTerm != term {
                (keeper, term, failures) = (self, status.ledTerm, 0)
                state.reports.withLock { $0[name] = nil }
            }
            guard status.isLeader else {
                await SharedPoller.background.wait { records.status.isLeader }
                continue
            }
            do {
                switch try await keeper.step() {
                case .proceed: break
                // This leaves three quarters of the time to clients.
                case .sweep: try await Task.sleep(for: (ContinuousClock.now - start) * 3)
                case .wait(let limit):
                    await records.wait(whileStatusIs: status, until: limit.map { .now + $0 })
                    try await Task.sleep(until: start + Self.batchInterval)
                }
                failures = 0
            } catch {
                failures += 1
                // An election is no news.
                if failures == 10 { log(ServiceError(error, invalid: .internalError).status) }
                try? await Task.sleep(for: Self.retryInterval)
            }
        }
        state.reports.withLock { $0[name] = nil }
    }

    /// Does a bounded amount of work. After a failure it can be repeated.
    package mutating func step() async throws -> Next {
        report { $0.behindSince = $0.behindSince ?? .now }
        guard let reading = try await read() else {
            report { $0 = .init() }
            needsCount = true
            return .wait(nil)
        }
        report { $0.hasPrescriptions = reading.basis != nil }
        var next: KeeperProgress = reading.progress
        let changes: KeeperChanges = reading.changes
        var isInUse: Bool = try await follow(reading, &next) || reading.stored != nil
        next.position = changes.position
        // After a bulk load, each Patient would cost a read of the disk. None of them matters while there are no
        // prescriptions. Otherwise the request starts one sweep, which is harmless.
        if !changes.isAtEnd, !isInUse, !hasMetPrescriptions {
            isInUse = try await ExceptionRequest(.sweep).send(by: caller).contains(true)
            if !isInUse { (next.position, needsCount) = (changes.end, true) }
        }
        hasMetPrescriptions = hasMetPrescriptions || isInUse
        // The sweep itself may have deleted the partition's last exception.
        if reading.basis == nil, next.sweep != nil { (next.sweep, next.hasSwept) = (nil, true) }
        progress = next
        needsCount = needsCount || changes.hasChangedLists
        var (hasMore, hasBacklog, waits) = (!changes.isAtEnd, false, [Duration]())
        let isReleased: Bool = isInUse ? await partition.records.mayNotify() : true
        if let basis = reading.basis {
            let times: [Int64] = try await keepTime(basis, isReleased: isReleased)
            hasBacklog = progress?.sweep != nil || times.contains { $0 <= state.now }
            // An hour at most, because the wall clock may be set meanwhile.
            waits = times.map { .milliseconds(min($0 - state.now, 3_600_000)) }
        }
        if roles.hasPrescriptions, isFirst, needsCount { waits += try await count() }
        if !isReleased {
            waits.append(Self.retryInterval)
        } else if isInUse {
            if changes.hasPassedResources || changes.hasNewDirectory || progress?.sweep != nil {
                saveAt = saveAt ?? .now + saveInterval
            }
            waits += try await save(over: reading.stored)
            if reading.basis != nil, isFirst {
                let events: Int = try await relay()
                hasMore = hasMore || events == Self.pageCount
            }
        }
        if hasMore { return .proceed }
        report { $0.behindSince = nil }
        return hasBacklog ? .sweep : .wait(waits.min())
    }

    private func report(_ change: (inout ExceptionState.Report) -> Void) {
        state.reports.withLock { change(&$0[name, default: .init()]) }
    }

    /// nil while the partition does not serve.
    private func read() async throws -> Reading? {
        try await partition.withReader(linearizable: false) { [self] reader in
            guard reader.isServing else { return (nil, 0) }
            let stored: KeeperProgress? = try .stored(in: reader)
            let known: KeeperProgress? = [progress, stored].compactMap(\.self).first {
                $0.epoch == KeeperProgress.epoch(of: reader) && $0.canContinue(in: reader)
            }
            let start: KeeperProgress = try known ?? .restarting(after: stored, in: reader)
            let hasGap: Bool =
                try known == nil
                && (roles.hasPatients && reader.hasKey(under: Bytes("Patient/".utf8))
                    || roles.hasDirectory && reader.hasKey(under: OrganisationList.keyPrefix))
            let basis: String? =
                try roles.hasPrescriptions && reader.hasPrescriptions
                ? KeeperProgress.basis(in: reader, partition) : nil
            let changes = try KeeperChanges(from: start.position, roles, reader)
            return (
                Reading(
                    progress: start, stored: stored, changes: changes, basis: basis, hasGap: hasGap),
                0
            )
        }
    }

    // MARK: Changes

    /// - Returns: whether it has met prescriptions, in this base or another.
    private mutating func follow(_ reading: Reading, _ next: inout KeeperProgress) async throws
        -> Bool
    {
        var isInUse: Bool = reading.basis != nil
        if reading.hasGap || reading.changes.hasNewDirectory {
            if roles.hasPrescriptions, partition.isWholeBase {
                next.basis = ""
            } else if try await ExceptionRequest(.sweep).send(by: caller).contains(true) {
                isInUse = true
            }
        }
        if !reading.changes.patients.isEmpty {
            let request = ExceptionRequest(.patients, reading.changes.patients.map { .string($0) })
            if try await request.send(by: caller).contains(true) { isInUse = true }
        }
        guard !reading.changes.tasks.isEmpty else { return isInUse }
        let writer = try await ExceptionWriter(store)
        var (doubtful, advanced) = ([PrescriptionID](), [PrescriptionID]())
        var verified: [PrescriptionID: Revision] = [:]
        for (id, found) in reading.changes.tasks {
            guard let task = found, task.matchesChecksum else {
                doubtful.append(id)
                continue
            }
            let isOrder: Bool = task.version == 1
            if writer.standard.isOrdinary(task: task.value, isFirstVersion: isOrder) {
                verified[id] = task.modRevision
                if !isOrder { advanced.append(id) }
                continue
            }
            doubtful.append(id)
            if isOrder,
                writer.standard.isOrdinary(
                    task: task.value, isFirstVersion: true, needsQueue: false)
            {
                verified[id] = task.modRevision
            }
        }
        // An ordinary message can still end an exception.
        if !advanced.isEmpty {
            doubtful += try await store.read { [advanced] view in
                try advanced.filter { try view.version(of: ExceptionKey.record($0)) != nil }
            }
        }
        // This step's read of the log cannot show what the step writes.
        needsCount = needsCount || !doubtful.isEmpty
        try await writer.update(doubtful, verified: verified)
        return isInUse
    }

    // MARK: Time

    /// Advances the sweep, the visits by age and the timers.
    ///
    /// - Returns: the times at which there is more to do, in milliseconds.
    private mutating func keepTime(_ basis: String, isReleased: Bool) async throws -> [Int64] {
        guard var next = progress else { return [] }
        let today: Int64 = state.now / KeeperProgress.day
        if next.basis != basis {
            (next.basis, next.hasSwept, next.aged, ageAt) = (basis, false, nil, nil)
            (next.sweep, next.sweepDay) = (.init(), today)
        } else if next.sweep == nil, next.sweepDay != today {
            // A pharmacy's closure takes effect at midnight in UTC.
            (next.sweep, next.sweepDay) = (.init(), today)
        }
        if let sweep = next.sweep {
            next.sweep = try await advance(sweep, moving: isReleased ? .all : .none)
            next.hasSwept = next.hasSwept || next.sweep == nil
            progress = next
        }
        if ageAt ?? 0 <= state.now { try await age() }
        let timer: Int64? = isFirst ? try await fireTimers() : nil
        return [ageAt, timer, (today + 1) * KeeperProgress.day].compactMap(\.self)
    }

    /// - Returns: nil at its end.
    private func advance(_ sweep: KeeperProgress.Sweep, moving: ExceptionWriter.Moves) async throws
        -> KeeperProgress.Sweep?
    {
        let writer = try await ExceptionWriter(store)
        let searches: [ExceptionStandard.Search] = writer.standard.sweeps
        var next = sweep
        if sweep.phase < searches.count {
            let page = try await tasks(searches[sweep.phase], after: sweep.position) { _ in nil }
            try await writer.update(page.ids, moving: moving)
            next.position = page.last
            return page.hasMore ? next : .init(phase: sweep.phase + 1)
        }
        guard isFirst else { return nil }
        // The timers, the lists and the records are adjacent, apart from the events.
        let range = KeyRange(
            lower: sweep.key.isEmpty ? ExceptionKey.timers : sweep.key,
            end: KeyRange.prefix(ExceptionKey.records).end)
        let keys: [Bytes] = try await partition.withReader(linearizable: false) {
            (try $0.keys(in: range, limit: Self.pageCount), 0)
        }
        try await writer.update(seen: keys.filter { $0 != ExceptionKey.events })
        next.key = (keys.last ?? []) + [0]
        return keys.count < Self.pageCount ? nil : next
    }

    /// Reviews the prescriptions that have been unchanged for as long as `eps-uncollected`, each once.
    private mutating func age() async throws {
        let standard: ExceptionStandard = store.exceptionStandard(in: OrganisationDirectory())
        let page = try await tasks(ExceptionStandard.ageing, after: progress?.aged) { task in
            let time: Int64? = (try? JSONParser.parse(task.value)).flatMap(Prescription.init(task:))
                .map(standard.ageTime)
            return time ?? 0 > standard.now ? time : nil
        }
        if !page.ids.isEmpty { try await ExceptionWriter(store).update(page.ids) }
        if page.last != progress?.aged { saveAt = saveAt ?? .now + saveInterval }
        progress?.aged = page.last
        ageAt = page.notBefore ?? (page.hasMore ? standard.now : nil)
    }

    private struct TaskPage: Sendable {
        var ids: [PrescriptionID] = []
        var last: VersionPosition?
        var hasMore = false
        var notBefore: Int64?
    }

    /// The partition's own Tasks, in the order of their versions.
    ///
    /// - Parameter notBefore: a time ends the page before that Task.
    private func tasks(
        _ search: ExceptionStandard.Search, after start: VersionPosition?,
        notBefore: @escaping @Sendable (Record) -> Int64?
    ) async throws -> TaskPage {
        try await partition.withView(linearizable: false) { view in
            var criteria = try search.others.compactMap { try view.criterion($0, $1, of: "Task") }
            do {
                criteria +=
                    try view.criterion("status", search.status, of: "Task").map { [$0] } ?? []
            } catch let error as SearchError where error.kind == .unindexed {
                // Finished prescriptions are then reviewed too.
            }
            let found = try view.find(
                "Task", criteria + [.inOwnPartition], after: start, limit: Self.pageCount)
            var page = TaskPage(last: start)
            for hit in found.hits {
                if let id = StoredPrescription.id(of: hit.key) {
                    page.notBefore = try view.reader.record(hit.key).flatMap(notBefore)
                    guard page.notBefore == nil else { return page }
                    page.ids.append(id)
                }
                page.last = hit.position
            }
            page.last = found.stoppedAt ?? page.last
            page.hasMore = found.stoppedAt != nil || found.hits.count == Self.pageCount
            return page
        }
    }

    /// - Returns: when it must be called again.
    private func fireTimers() async throws -> Int64? {
        let keys: [Bytes] = try await partition.withReader(linearizable: false) {
            (try $0.keys(in: .prefix(ExceptionKey.timers), limit: Self.pageCount), 0)
        }
        let now: Int64 = state.now
        let due: [Bytes] = keys.filter { ExceptionKey.time(ofTimer: $0) ?? 0 <= now }
        guard !due.isEmpty else { return keys.first.flatMap(ExceptionKey.time(ofTimer:)) }
        try await ExceptionWriter(store).update(seen: due)
        return now
    }

    // MARK: Results

    /// Counts the entries for the metric, in at most a twentieth of the time.
    ///
    /// - Returns: the wait, if it is too early.
    private mutating func count() async throws -> [Duration] {
        let start = ContinuousClock.now
        guard countAt <= start else { return [countAt - start] }
        let list: Bytes = ExceptionKey.list(of: ExceptionKey.everybody, isAcknowledged: false)
        let counts = try await partition.withReader(linearizable: false) { reader in
            var counts: [PrescriptionException.Kind: Int] = [:]
            for kind in PrescriptionException.Kind.allCases {
                let range = KeyRange.prefix(list + ExceptionKey.part(for: kind))
                counts[kind] = try reader.range(RangeRequest(range: range, countOnly: true)).count
            }
            return (counts, 0)
        }
        report { $0.counts = counts }
        (needsCount, countAt) = (false, start + (ContinuousClock.now - start) * 20)
        return []
    }

    /// Passes a page of events to the base of the subscriptions.
    ///
    /// - Returns: their number.
    private func relay() async throws -> Int {
        let unsent: [Record] = try await partition.withReader(linearizable: false) {
            let request = RangeRequest(range: .prefix(ExceptionKey.unsent), limit: Self.pageCount)
            return (try $0.range(request).records, 0)
        }
        guard !unsent.isEmpty else { return 0 }
        try await ExceptionRequest(.publish, unsent.compactMap(ExceptionEvents.event))
            .send(to: NHSService.pds, by: caller)
        let deletions: [Operation] = unsent.map {
            .txn(
                TxnRequest(
                    compares: Precondition.version($0.modRevision).compares($0.key),
                    success: [.deleteRange(DeleteRangeRequest(range: .key($0.key)))]))
        }
        _ = try await partition.execute(TxnRequest(success: deletions))
        return unsent.count
    }

    /// A deposed leader may set the cursor back, which only repeats work.
    ///
    /// - Returns: the wait, if a save is pending.
    private mutating func save(over stored: KeeperProgress?) async throws -> [Duration] {
        guard let progress else { return [] }
        // These decide whether a list is complete.
        let isPressing: Bool =
            (stored?.epoch, stored?.basis, stored?.hasSwept, stored?.sweepDay)
            != (progress.epoch, progress.basis, progress.hasSwept, progress.sweepDay)
            || stored?.sweep != nil && progress.sweep == nil
        guard isPressing || saveAt.map({ $0 <= .now }) == true else {
            return saveAt.map { [$0 - .now] } ?? []
        }
        _ = try await partition.execute(
            TxnRequest(success: [
                .put(PutRequest(key: ExceptionKey.progress, value: progress.value))
            ]))
        saveAt = nil
        return []
    }
}
