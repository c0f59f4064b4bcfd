import struct Foundation.Data
import Logging
import Primitives
import RecordModel
import RecordStore
import StorageEngine
import StoreAPI
import Synchronization
import Threading
import WireProtocol

/// Takes the rows of restores by ingestion for this member's replicas (docs/formats/ingestion.md). Each attempt has a
/// thread, which ends with the attempt and removes its files.
final class RestoreStager: NodeComponent {
    typealias Outcome = Result<IngestionReceipt?, EtcdError>

    /// Parts that wait for one thread, repetitions included. A further one is refused.
    private static let partsMax = 4
    /// Between two checks whether the attempt has ended, in nanoseconds.
    private static let interval: UInt64 = 200_000_000
    private static let lost = EtcdError.precondition(
        "the replica has missed rows, or the restore has begun again")

    private struct Work: Sendable {
        let part: Spine_V1_IngestRestoreRowsRequest
        let done: CheckedContinuation<Outcome, Never>
    }

    /// Compresses and writes parts while later ones are received and checked. For one thread.
    private final class PartWriter {
        /// At the end of each table file, the writer waits for the disk and reads the file back.
        static let partsMax = 32

        /// A check touches nothing that a write does.
        private struct Handover: @unchecked Sendable { let rows: StagedRestore.CheckedRows }

        private let parts = Mailbox<Handover>(capacity: partsMax)
        private let results = Mailbox<RecordStoreError?>(capacity: partsMax)
        private let thread: DedicatedThread
        private var unwritten: Int = 0
        private var failure: RecordStoreError?

        init() {
            thread = DedicatedThread(name: "spine-tables") { [parts, results] in
                var (batch, failure): ([Handover], RecordStoreError?) = ([], nil)
                while parts.take(into: &batch, until: nil) {
                    while !batch.isEmpty {
                        do throws(RecordStoreError) {
                            // The rows hold the staged files, so they are released before the result is known.
                            let part: Handover = batch.removeFirst()
                            if failure == nil { try part.rows.write() }
                        } catch {
                            failure = error
                        }
                        results.postRegardless(failure)
                    }
                }
            }
        }

        func start(_ rows: StagedRestore.CheckedRows) {
            unwritten += 1
            parts.postRegardless(Handover(rows: rows))
        }

        /// - Throws: the first error of a write so far.
        func wait(leaving count: Int = 0) throws(RecordStoreError) {
            var taken: [RecordStoreError?] = results.takeAll()
            repeat {
                unwritten -= taken.count
                failure = failure ?? taken.last ?? nil
            } while unwritten > count && results.take(into: &taken, until: nil)
            if let failure { throw failure }
        }

        func stop() {
            parts.close()
            thread.join()
        }
    }

    private struct Attempt: Hashable {
        let store: ObjectIdentifier
        let index: LogIndex
    }

    private struct State {
        /// nil unless the node runs.
        var threads: ThreadGroup?
        var attempts: [Attempt: Mailbox<Work>] = [:]
    }

    let context: NodeContext
    private let stateGuard: StateGuard
    private let gauge: SpaceGauge
    private let state = Mutex(State())

    init(_ context: NodeContext, stateGuard: StateGuard, gauge: SpaceGauge) {
        (self.context, self.stateGuard, self.gauge) = (context, stateGuard, gauge)
    }

    func start(in threads: ThreadGroup) { state.withLock { $0.threads = threads } }

    func close() {
        state.withLock { state in
            state.threads = nil
            for mailbox in state.attempts.values { mailbox.close() }
        }
    }

    func stage(_ part: Spine_V1_IngestRestoreRowsRequest, in group: GroupID) async -> Outcome {
        guard let store = stores[group], store.restoreProgress.restoreID == part.restoreID,
            let mailbox = mailbox(of: store, LogIndex(part.attempt))
        else { return .failure(Self.lost) }
        return await withCheckedContinuation { done in
            guard !mailbox.post(Work(part: part, done: done)) else { return }
            done.resume(returning: .failure(.tooManyRequests))
        }
    }

    private static func isStaging(_ store: RecordStore, _ index: LogIndex) -> Bool {
        store.restoreProgress.stagingAttempt == index && store.trust != .distrusted
    }

    private func mailbox(of store: RecordStore, _ index: LogIndex) -> Mailbox<Work>? {
        guard Self.isStaging(store, index) else { return nil }
        let attempt = Attempt(store: ObjectIdentifier(store), index: index)
        return state.withLock { state in
            guard let threads = state.threads else { return nil }
            if let known = state.attempts[attempt] { return known }
            let mailbox = Mailbox<Work>(capacity: Self.partsMax)
            state.attempts[attempt] = mailbox
            threads.start("spine-ingest") {
                self.run(mailbox, store, index)
                self.state.withLock { $0.attempts[attempt] = nil }
            }
            return mailbox
        }
    }

    private func run(_ mailbox: Mailbox<Work>, _ store: RecordStore, _ index: LogIndex) {
        var staged: StagedRestore?
        let writer = PartWriter()
        // The engine may be closed once this thread has ended.
        defer { writer.stop() }
        var next: UInt64 = 0
        // A receipt or a failure is final, and is also the response to a repeated part.
        var outcome = Outcome.success(nil)
        var works: [Work] = []
        while mailbox.take(into: &works, until: monotonicNanoseconds() + Self.interval) {
            for work in works {
                var done: CheckedContinuation<Outcome, Never>? = work.done
                if case .success(nil) = outcome, work.part.sequence >= next {
                    // The next part travels while this one is checked, and gets its failure. The first part shows at
                    // once whether files can be created.
                    if next > 0, work.part.sequence == next, work.part.digest.isEmpty {
                        done.take()?.resume(returning: outcome)
                    }
                    outcome =
                        work.part.sequence == next
                        ? take(work.part, &staged, writer, store) : .failure(Self.lost)
                    next += 1
                }
                if case .failure = outcome {
                    try? writer.wait()
                    staged = nil
                }
                done?.resume(returning: outcome)
            }
            if !Self.isStaging(store, index) { mailbox.close() }
        }
    }

    private func take(
        _ part: Spine_V1_IngestRestoreRowsRequest, _ staged: inout StagedRestore?,
        _ writer: PartWriter, _ store: RecordStore
    ) -> Outcome {
        let rows = Bytes(part.rows)
        guard CRC32C.checksum(rows) == part.checksum else {
            return .failure(.malformed("the rows do not match their checksum"))
        }
        let receipt: IngestionReceipt?
        do throws(RecordStoreError) {
            if staged == nil {
                staged = try StagedRestore(into: store, attempt: LogIndex(part.attempt))
            }
            guard let staged else { return .failure(Self.lost) }
            let checked = try staged.check(PackedRows(rows))
            try writer.wait(leaving: PartWriter.partsMax - 1)
            guard gauge.admitsRestore(of: store.group, bytes: rows.count) else {
                return .failure(.noSpace)
            }
            guard let digest = LogicalDigest(bytes: Bytes(part.digest)) else {
                if part.sequence == 0 { try checked.write() } else { writer.start(checked) }
                return .success(nil)
            }
            try writer.wait()
            try checked.write()
            receipt = try staged.seal(rowCount: part.rowCount, digest: digest)
        } catch {
            logger.warning(
                "failed to stage restored rows",
                metadata: ["keyspace": "\(store.keyspace)", "error": "\(error)"])
            switch error {
            case .storage(.noSpace): return .failure(.noSpace)
            case .storage: return .failure(.precondition("\(error)"))
            default: return .failure(.malformed("the restored rows are invalid: \(error)"))
            }
        }
        do throws(RecordStoreError) {
            guard try staged?.install() == true else { return .failure(Self.lost) }
        } catch {
            _ = stateGuard.failed(error, in: store.group, "failed to ingest restored rows")
            return .failure(.precondition("\(error)"))
        }
        logger.notice(
            "restored rows ingested",
            metadata: ["keyspace": "\(store.keyspace)", "versions": "\(part.rowCount)"])
        return .success(receipt)
    }
}

extension NodeStore {
    package func stage(_ part: Spine_V1_IngestRestoreRowsRequest, _ context: RequestContext) async
        -> Result<IngestionReceipt?, EtcdError>
    {
        // This replica may not have applied the attempt's first entry yet.
        if part.sequence == 0,
            case .failure = await value(.linearizable, context, { $0.restoreProgress })
        {
            return .failure(.noLeader)
        }
        return await node.snapshots.stager.stage(part, in: context.keyspace.group)
    }
}
