import Consensus
import Logging
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Threading

/// What is compacted without being asked for: etcd's `--auto-compaction-mode` and
/// `--auto-compaction-retention` (etcd `server/etcdserver/api/v3compactor`).
package enum AutoCompaction: Hashable, Sendable {
    case off
    /// Keeps what is younger.
    case periodic(Duration)
    /// Keeps so many revisions.
    case revision(Int64)

    /// - Parameter retention: a number, of hours or of revisions, or for `periodic` a duration such as 30m.
    package init(mode: String, retention: String) throws(ConfigurationError) {
        let number = Int64(retention)
        if let number, number < 0 {
            throw ConfigurationError("--auto-compaction-retention: \(retention) is negative")
        }
        switch mode {
        case "periodic":
            guard
                let kept = number.map({ Duration.seconds(min($0, 1 << 20) * 3600) })
                    ?? GoDuration.parse(retention)
            else {
                throw ConfigurationError(
                    "--auto-compaction-retention: \"\(retention)\" is neither a number of hours nor a "
                        + "duration such as 30m")
            }
            self = kept > .zero ? .periodic(kept) : .off
        case "revision":
            guard let number else {
                throw ConfigurationError(
                    "--auto-compaction-retention: \"\(retention)\" is not a number of revisions")
            }
            self = number > 0 ? .revision(number) : .off
        default:
            throw ConfigurationError(
                "--auto-compaction-mode: \"\(mode)\" must be periodic or revision")
        }
    }

    /// A retention of a nanosecond must not keep a thread busy.
    private static let intervalMin: Duration = .milliseconds(100)

    /// Between two looks.
    var interval: Duration? {
        switch self {
        case .off: nil
        // As etcd: ten looks in a period, but no fewer than ten in an hour.
        case .periodic(let kept): max(min(kept, .seconds(3600)) / 10, Self.intervalMin)
        case .revision: .seconds(300)
        }
    }
}

/// Decides what to compact. A value: it is told the time and where the keyspace stands.
struct CompactionClock: Sendable {
    let mode: AutoCompaction
    /// Where the keyspace stood at earlier looks, the oldest first.
    private var past: [(seen: MonotonicTime, revision: Revision)] = []
    private var compactedAt: MonotonicTime?

    init(_ mode: AutoCompaction) { self.mode = mode }

    /// What `look` returned has been compacted.
    mutating func compacted(at now: MonotonicTime) { compactedAt = now }

    /// To be called at each `AutoCompaction.interval`, also by members that do not lead: whoever leads next
    /// knows the past, too.
    ///
    /// - Returns: the revision to compact through, when there is one that may go.
    mutating func look(
        at now: MonotonicTime, revision: Revision, compacted floor: Revision,
        skipped: SkippedRevisions = .none
    ) -> Revision? {
        let wanted: Revision
        switch mode {
        case .off: return nil
        case .revision(let kept): wanted = skipped.revision(kept, before: revision)
        case .periodic(let kept):
            past.append((now, revision))
            let old = past.prefix { $0.seen.nanoseconds + kept.nanoseconds <= now.nanoseconds }
            guard let last = old.last else { return nil }
            past.removeFirst(old.count - 1)
            let pause = min(kept, .seconds(3600)).nanoseconds
            if let compactedAt, compactedAt.nanoseconds + pause > now.nanoseconds { return nil }
            wanted = last.revision
        }
        return wanted > floor && wanted > .none ? wanted : nil
    }
}
