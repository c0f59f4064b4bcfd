import AccessModel
import AuditTrail
import Logging
import Primitives
import RecordModel
import StoreAPI

extension AuditWriter {
    /// An audit group that cannot be read is tried this often, once a second. Its entries may then be stored twice.
    private static let searchesMax = 30

    /// Appends those entries of the previous run that no chain has. A crash meanwhile only repeats this.
    ///
    /// The journal cannot tell which are stored: a block may have committed just before the crash, and after a power loss
    /// the file may be much older than the chain.
    func recover() async {
        guard let journal else { return }
        let left: [(entry: AuditEntry, encoded: Bytes)] = journal.remains.entries.compactMap {
            var reader = ByteReader($0)
            do { return (try AuditEntry(decoding: &reader), $0) } catch {
                logger.error("skipped a malformed audit entry", metadata: ["cause": "\(error)"])
                return nil
            }
        }
        guard !left.isEmpty else { return }
        // A block that the previous run has proposed cannot commit after this one.
        var notice = AuditEntry(
            .result, actor: AuditGap.actor, operation: "Audit/Recover", keyspace: .system)
        (notice.time, notice.outcome) = (UTCTime(microseconds: store.clockMicroseconds), "ok")
        notice.detail = "\(left.count) entries in the journal"
        var queue = AuditQueue()
        queue.append(notice)
        guard let fence = queue.take(), await writeToSystem(fence),
            var stored = await storedCopies(of: left.map(\.entry))
        else { return }
        for (entry, encoded) in left {
            if stored[entry, default: 0] > 0 {
                stored[entry]? -= 1
            } else {
                queue.append(entry, encoded: encoded)
            }
        }
        while let batch = queue.take() {
            guard await writeToSystem(batch) else { return }
        }
        journal.carried.release()
        logger.notice(
            "moved the audit journal's entries into the log", metadata: ["found": "\(left.count)"])
    }

    /// Returns how often the chains have each entry, or nil if the task was cancelled.
    private func storedCopies(of entries: [AuditEntry]) async -> [AuditEntry: Int]? {
        let minutes = Set(entries.map { $0.time.microseconds / 60_000_000 })
        for attempt in 1... {
            var copies: [AuditEntry: Int] = Dictionary(entries.map { ($0, 0) }) { zero, _ in zero }
            var (blocks, problems) = (Set<Bytes>(), [AuditVerifier.Problem]())
            do {
                for minute in minutes {
                    var filter = AuditFilter()
                    filter.since = UTCTime(microseconds: minute * 60_000_000)
                    filter.until = filter.since
                    var reading = AuditReading(
                        AuditVerifier(signers: [], mayStartAnywhere: false),
                        selecting: try AuditSelection(filter)
                    ) { block, found in
                        guard blocks.insert(block.batch).inserted else { return true }
                        for entry in found { copies[entry]? += 1 }
                        return true
                    }
                    try await reading.read(cluster: replicas.read)
                    problems += reading.problems.filter { $0.kind == .unchecked }
                }
                if problems.isEmpty || attempt >= Self.searchesMax { return copies }
            } catch {
                if attempt == 3 {
                    logger.warning(
                        "failed to compare the audit journal with the log; retrying",
                        metadata: ["cause": "\(error)"])
                }
            }
            if (try? await Task.sleep(for: .seconds(1))) == nil { break }
        }
        return nil
    }
}
