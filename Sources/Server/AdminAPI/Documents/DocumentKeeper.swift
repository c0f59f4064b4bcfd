import AccessControl
import BackupRepository
import Cryptography
import Logging
import ObjectStorage
import OutgoingHTTP
import Primitives
import RecordModel
import StoreAPI
import SwiftProtobuf
import Synchronization
import WireProtocol

/// Checks the documents and deletes orphans, while this member leads the `system` keyspace and a bucket is set
/// (docs/operations/document-care.md).
package final class DocumentKeeper: Sendable {
    package struct Schedule: Sendable {
        var interval: Duration
        /// Of a scheduled check. With 0, it compares only sizes.
        var bytesPerSecond: Int
        var grace: Duration

        package init(every interval: Duration, bytesPerSecond: Int, grace: Duration) {
            (self.interval, self.bytesPerSecond, self.grace) = (interval, bytesPerSecond, grace)
        }
    }

    private static let retryInterval: Duration = .seconds(60)
    /// A new leader repeats at most so much of a check, and one page.
    private static let saveInterval: Duration = .seconds(300)

    private let archive: ArchiveClient
    private let schedule: Schedule
    private let logger: Logger
    /// The stored report, without its list; nil unless this member does the work.
    private let summary = Mutex<Spine_V1_DocumentReport?>(nil)
    private let collector: Mutex<OrphanCollector>
    private let isChecking = Atomic(false)

    private var store: any Store { archive.store }

    package init(archive: ArchiveClient, schedule: Schedule, logger: Logger) {
        (self.archive, self.schedule, self.logger) = (archive, schedule, logger)
        collector = Mutex(OrphanCollector(grace: schedule.grace))
    }

    /// Whether the last check found that the documents have reached `document-total-max`, by this member's replica.
    package static func isFull(_ store: any Store) async throws -> Bool {
        let records = try await DocumentRecords.read(.serializable, store, .system)
        return !records.url.isEmpty && records.report.bytes >= UInt64(records.bytesMax)
    }

    /// Returns after the task is cancelled, once nothing reads the store any more.
    package func run() async {
        var running: (url: String, requested: Int64, task: Task<Void, Never>)?
        var changes = ChangeFollower(store.changes, atMostEvery: .milliseconds(500))
        var fallback: Duration?
        repeat {
            let isLeader: Bool = store.status(of: .system)?.ledTerm != nil
            let records: DocumentRecords? =
                isLeader ? await read(.serializable) : nil
            let hasBucket: Bool = records?.url.isEmpty == false
            if !isLeader || records != nil {
                summary.withLock { $0 = hasBucket ? records?.report.withoutList : nil }
            }
            // A request must not wait for a scheduled check, which may take all day.
            if let last = running,
                !isChecking.load(ordering: .acquiring) || last.url != records?.url
                    || last.requested != records?.requested
            {
                last.task.cancel()
                await last.task.value
                running = nil
            }
            // The next leader may remove a recovery's mark, of which this member would know nothing.
            if !isLeader { collector.withLock { $0 = OrphanCollector(grace: schedule.grace) } }
            if running == nil, hasBucket, let records, isDue(records) {
                isChecking.store(true, ordering: .releasing)
                running = (records.url, records.requested, Task { await check() })
            }
            fallback =
                isLeader && (hasBucket || records == nil)
                ? min(schedule.interval, Self.retryInterval) : nil
        } while await changes.next(isPending: false, fallback: fallback)
        running?.task.cancel()
        await running?.task.value
    }

    /// nil after a failure, which the log and the gauge then show. The loop tries again.
    private func read(_ mode: ReadMode) async -> DocumentRecords? {
        do { return try await DocumentRecords.read(mode, store, .system) } catch {
            guard !Task.isCancelled else { return nil }
            let failure = "\(error)"
            let isNew: Bool = summary.withLock { summary in
                var report = summary ?? Spine_V1_DocumentReport()
                let before: String = exchange(&report.failure, with: failure)
                summary = report
                return before != failure
            }
            if isNew {
                logger.warning(
                    "failed to read the state of the documents' checks",
                    metadata: ["cause": "\(failure)"])
            }
            return nil
        }
    }

    private func isDue(_ records: DocumentRecords) -> Bool {
        let report: Spine_V1_DocumentReport = records.report
        guard records.requested <= report.request, records.url == report.bucket else { return true }
        let age: Duration = .seconds(
            store.now.seconds(since: UTCTime(microseconds: max(report.checkedUs, report.failedUs))))
        guard report.failure.isEmpty else {
            return age >= min(schedule.interval, Self.retryInterval)
        }
        return age >= schedule.interval || !records.suspects.isEmpty
    }

    private func check() async {
        defer { isChecking.store(false, ordering: .releasing) }
        guard let records = await read(.linearizable), !records.url.isEmpty, isDue(records)
        else { return }
        var (report, writes) = (records.report, [Operation]())
        do {
            report = try await TaskScope.run { try await pass(records) }
            writes = (records.suspects.map(DocumentRecords.key) + [DocumentRecords.progressKey]).map
            {
                .deleteRange(DeleteRangeRequest(range: .key($0)))
            }
            log(report)
        } catch {
            guard !Task.isCancelled else { return }
            let failure: String = Archiver.describe(error)
            if failure != report.failure {
                logger.warning("failed to check the documents", metadata: ["cause": "\(failure)"])
            }
            (report.failure, report.failedUs) = (failure, store.now.microseconds)
        }
        (report.request, report.bucket) = (records.requested, records.url)
        do {
            let value: Bytes = try report.serializedBytes()
            writes.append(.put(PutRequest(key: DocumentRecords.reportKey, value: value)))
            _ = try await store.write(TxnRequest(success: writes), .system)
        } catch {
            logger.warning(
                "failed to store the report on the documents", metadata: ["cause": "\(error)"])
            try? await Task.sleep(for: min(schedule.interval, Self.retryInterval))
        }
    }

    private func pass(_ records: DocumentRecords) async throws -> Spine_V1_DocumentReport {
        let bucket = try DocumentBucket(url: records.url, folder: records.folder).retrying(.brief)
        let own: DocumentBucket.Mark = .cluster(try await token(records))
        try await bucket.place(own)
        let last: Spine_V1_DocumentReport = records.report
        let isScheduled: Bool = records.requested <= last.request && records.suspects.isEmpty
        var survey: OrphanCollector.Survey = collector.withLock {
            $0.beginSurvey(documents: last.documents)
        }
        let check = DocumentCheck(
            archive: archive, bucket: bucket, depth: depth(records, isScheduled: isScheduled),
            isPaced: records.requested <= last.request, bytesPerSecond: schedule.bytesPerSecond)
        var progress: DocumentProgress = try await records.progress(in: store)
        var (report, saved) = (Spine_V1_DocumentReport(), ContinuousClock.now)
        do {
            report = try await check.run(&progress, &survey) {
                guard .now - saved >= min(schedule.interval, Self.saveInterval) else { return }
                try await DocumentRecords.save($0, store)
                saved = .now
            }
        } catch  where !Task.isCancelled && !progress.groups.isEmpty {
            try await DocumentRecords.save(progress, store)
            throw error
        }
        report.turn = last.turn + (isScheduled ? 1 : 0)
        // A check of only the suspects does not put off the scheduled one.
        report.checkedUs =
            isScheduled || records.requested > last.request
            ? store.now.microseconds : last.checkedUs
        var orphans: OrphanCollector = collector.withLock {
            exchange(&$0, with: OrphanCollector(grace: schedule.grace))
        }
        do {
            let outcome = try await orphans.collect(in: bucket, after: survey, as: own)
            (report.orphans, report.deleted) = (UInt64(outcome.waiting), UInt64(outcome.deleted))
            report.otherClusters = UInt32(outcome.otherClusters)
        } catch let error as ObjectStoreError {
            // The findings still count.
            report.collectionFailure = "\(error)"
        }
        collector.withLock { [orphans] in $0 = orphans }
        return report
    }

    private func depth(_ records: DocumentRecords, isScheduled: Bool)
        -> @Sendable (Bytes) -> DocumentCheck.Depth
    {
        let last: Spine_V1_DocumentReport = records.report
        // Damage that is not listed would otherwise be forgotten.
        if records.requestedInFull > last.request || last.damagedCount > last.damaged.count {
            return { _ in .content }
        }
        let known = Set<Bytes>(
            records.suspects
                + last.damaged.compactMap { DocumentObject(termValue: Bytes($0.object))?.id })
        guard isScheduled else {
            let others: DocumentCheck.Depth = records.requested > last.request ? .size : .none
            return { known.contains($0) ? .content : others }
        }
        // As much as half an interval allows. A power of two keeps the turns in step while the total changes.
        func shares(of total: UInt64, perSecond: Int) -> UInt64 {
            let budget = Double(perSecond) * (schedule.interval / .seconds(2))
            var shares: UInt64 = 1
            while shares < 1 << 16, Double(shares) * budget < Double(total) { shares *= 2 }
            return shares
        }
        let parts: UInt64 = last.documents + last.bytes / UInt64(DocumentObject.partBytes)
        let sizes: UInt64 = shares(of: parts, perSecond: DocumentCheck.partsPerSecond)
        let contents: UInt64? =
            schedule.bytesPerSecond > 0
            ? max(sizes, shares(of: last.bytes, perSecond: schedule.bytesPerSecond)) : nil
        return { id in
            let number: UInt64 = (UInt64(id[0]) << 8 | UInt64(id[1])) &- last.turn
            if known.contains(id) || contents.map(number.isMultiple) == true { return .content }
            return number.isMultiple(of: sizes) ? .size : .none
        }
    }

    private func token(_ records: DocumentRecords) async throws -> String {
        if let token = records.token { return token }
        let (key, token) = (DocumentRecords.tokenKey, Hex.encode(try Crypto.randomBytes(16)))
        let creation = TxnRequest(
            compares: [Compare(range: .key(key), relation: .equal, target: .version(0))],
            success: [.put(PutRequest(key: key, value: Bytes(token.utf8)))])
        if try await store.write(creation, .system) { return token }
        return try await self.token(try await DocumentRecords.read(.linearizable, store, .system))
    }

    private func log(_ report: Spine_V1_DocumentReport) {
        if report.damagedCount > 0 {
            logger.critical(
                "documents are missing or altered; run spinectl documents repair",
                metadata: ["missing": "\(report.missing)", "altered": "\(report.altered)"])
        }
        if report.deleted > 0 {
            logger.info(
                "deleted documents that no version needs", metadata: ["count": "\(report.deleted)"])
        }
    }

    /// In Prometheus's text format. They are 0 except on the member that does the work.
    package func metrics() -> String {
        let report: Spine_V1_DocumentReport = summary.withLock { $0 } ?? Spine_V1_DocumentReport()
        let isFailing: Bool = !report.failure.isEmpty || !report.collectionFailure.isEmpty
        let gauges: [(name: String, help: String, value: UInt64)] = [
            ("stored", "Documents that the last check found in use.", report.documents),
            ("stored_bytes", "Their size.", report.bytes),
            ("damaged", "Those that were missing or altered.", UInt64(report.damagedCount)),
            ("orphans", "Objects that no version needs, and that await deletion.", report.orphans),
            ("check_failing", "1 if the last check or its deletions failed.", isFailing ? 1 : 0),
            (
                "last_check_timestamp_seconds", "When the last complete check ended, or 0.",
                report.checkedUs / 1_000_000
            ),
        ]
        return MetricLine.text(
            gauges.map {
                MetricLine(
                    name: "spine_documents_\($0.name)", help: $0.help, type: "gauge",
                    samples: [("", "\($0.value)")])
            })
    }
}
