import Consensus
import Logging
import MultiRaft
import Primitives
import ReplicatedLog

/// What is done about entries that the log cannot read back while the node runs: consensus has their contents
/// brought by another member, and whoever needs them reads them again (docs/internals/replica-recovery.md). Any thread.
struct LogRepair: Sendable {
    /// Entries behind one that is lost that are looked at with it. Those further on are met by later reads.
    private static let entriesMax: UInt64 = 100

    let log: ReplicatedLog
    let consensus: Mailbox<NodeEvent>
    let metrics: NodeMetrics
    let logger: Logger

    /// A read through `last` has failed at entry `first`.
    ///
    /// - Returns: false: not because of damage.
    @discardableResult
    func begin(
        after error: LogError, in group: GroupID, from first: LogIndex, through last: LogIndex
    ) -> Bool {
        guard error.isLoss else { return false }
        // Known already, and asked for.
        if case .corruption(let corruption) = error, corruption.reason == .entryDamaged {
            return true
        }
        var end = first
        while end < last, end < first + Self.entriesMax, isLost(end.next, of: group) {
            end = end.next
        }
        let lost = first...end
        for index in lost.lowerBound.rawValue...lost.upperBound.rawValue {
            log.noteDamage(of: group, at: LogIndex(index))
        }
        metrics.damageFound.add(1)
        logger.error(
            "log entries are damaged: fetching them from the other members; check the disk",
            metadata: [
                "group": "\(group)", "first": "\(first)", "last": "\(end)", "why": "\(error)",
            ])
        consensus.postRegardless(
            .tell { multi in
                // One that takes no part any more writes nothing.
                guard multi.group(group)?.standing != .quarantined else { return }
                multi.damaged(group, lost)
            })
        return true
    }

    private func isLost(_ index: LogIndex, of group: GroupID) -> Bool {
        do throws(LogError) {
            _ = try log.entries(of: group, from: index, through: index, maxBytes: 0)
            return false
        } catch {
            return error.isLoss
        }
    }
}

extension LogError {
    /// Of a read: a device that refuses it is as bad as one that reads something else.
    fileprivate var isLoss: Bool {
        switch self {
        case .corruption, .device: true
        case .unavailable, .foreign, .unsupportedVersion, .missing, .poisoned, .tooLarge: false
        }
    }
}
