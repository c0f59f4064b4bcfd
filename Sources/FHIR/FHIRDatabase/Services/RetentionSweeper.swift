import FHIRSearch
import Logging
import Primitives
import RecordModel
import RecordStore
import Threading
import WireProtocol

/// Finds the records of one partition whose retention has ended. It runs on the partition's leader.
package struct RetentionSweeper: Sendable {
    /// Of one step: the records that it reads, and the keys after which it takes no further record.
    private static let recordsMax = 500, keysMax = 100, bytesMax = 4 << 20

    /// One walk through the keys of a rule.
    struct Pass {
        var rest: [KeyRange] = []
        var nextStart = ContinuousClock.now
        var removed = 0
    }

    private let partition: Partition
    private let logger: Logger

    package init(records: any RecordService, settings: DatabaseSettings, logger: Logger) {
        partition =
            Database(records: records, settings: settings, for: .server(.retention)).passingHolds
            .replica
        self.logger = logger
    }

    /// Until the task is cancelled.
    package func run() async {
        let services = partition.db.settings.services
        let rules: [RetentionRule] =
            partition.db.settings.retention.filter {
                $0.owner.map(services.owners.contains) ?? !services.isEmpty
            } + [.erasureNotes]
        let interval: Duration = rules.map(pause).reduce(.seconds(30), min)
        await LeaderLoop(every: interval) { partition.records.status.ledTerm }.run(
            remembering: [String: Pass](), round: { try await round(rules, &$0) },
            whileFollowing: {},
            logFailure: { error in
                let failure = FHIRFailure(wrapping: error)
                guard !failure.isTransient else { return false }
                logger.warning(
                    "failed to remove expired records; retrying",
                    metadata: ["kind": "\(failure.kind)"])
                return true
            })
    }

    /// Between two passes.
    private func pause(_ rule: RetentionRule) -> Duration {
        .seconds(min(max(1, rule.seconds / 10), 7 * 86_400))
    }

    func round(_ rules: [RetentionRule], _ passes: inout [String: Pass]) async throws {
        var hasMore = true
        while hasMore, partition.records.status.isLeader {
            let start = ContinuousClock.now
            let isServing = try await partition.withReader(linearizable: false) {
                ($0.isServing, 0)
            }
            guard isServing else { return }
            hasMore = try await RecordRemoval(partition: partition).eraseBatch(logger: logger)
            for rule in rules {
                try await advance(&passes[rule.name, default: Pass()], rule)
                hasMore = hasMore || passes[rule.name]?.rest.isEmpty == false
            }
            // This leaves half of the time to clients.
            if hasMore { try await Task.sleep(for: ContinuousClock.now - start) }
        }
    }

    private func advance(_ pass: inout Pass, _ rule: RetentionRule) async throws {
        if pass.rest.isEmpty {
            guard pass.nextStart <= .now else { return }
            // A restored cluster stays as it is until an operator releases it.
            if !rule.isOfNotes, await !partition.records.mayNotify() { return }
            // With a fixed start, frequent changes of leader would keep a long pass from ever reaching the last keys.
            let digits = String(
                Int.random(in: 0..<256), radix: 16, uppercase: rule.hasUppercaseDigits)
            var tail = KeyRange.prefix(rule.prefix)
            tail.lower += digits.utf8
            pass = Pass(rest: [tail, KeyRange(lower: rule.prefix, end: .before(tail.lower))])
        }
        let (found, next) = try await expired(rule, in: pass.rest[0])
        // After a failure these records wait for the next pass, so that they cannot stop the others.
        if let next { pass.rest[0].lower = next } else { pass.rest.removeFirst() }
        pass.nextStart = .now + pause(rule)
        pass.removed += try await RecordRemoval(partition: partition).delete(found, rule)
        guard pass.rest.isEmpty, pass.removed > 0, !rule.isOfNotes else { return }
        logger.notice("retention removed \(rule.name)", metadata: ["count": "\(pass.removed)"])
    }

    private func expired(_ rule: RetentionRule, in range: KeyRange) async throws -> (
        [Record], next: Bytes?
    ) {
        try await partition.withReader(linearizable: false) { reader in
            var (found, next, visited, keys, bytes) = ([Record](), Bytes?.none, 0, 0, 0)
            let now = wallClockMicroseconds()
            try reader.forEachRecord(in: range) { record in
                guard visited < Self.recordsMax, keys < Self.keysMax, bytes < Self.bytesMax else {
                    next = record.key
                    return false
                }
                let count = rule.expiredKeys(of: record, atMicroseconds: now).count
                if count > 0 {
                    found.append(record)
                    bytes += record.value.count
                }
                (visited, keys) = (visited + 1, keys + count)
                return true
            }
            return ((found, next), 0)
        }
    }
}

extension RecordReader {
    /// False while the group follows the source of a move or a mirror, or is being restored.
    package var isServing: Bool { transfer.phase == .serving && !restoreProgress.isClosed }
}
