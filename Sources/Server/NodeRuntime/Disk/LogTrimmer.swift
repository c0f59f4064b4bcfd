import Logging
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import StorageEngine
import Synchronization
import Threading

/// The thread that keeps the log short. Its segments are shared by all groups, so one quiet group would
/// keep all of them: once the log is longer than it is to be, every group is told what of its entries
/// stands in the oldest segments. It lets them go behind what the engine has on disk
/// (`RaftGroup.truncationWanted`); where that is not far enough, the engine is flushed first.
final class LogTrimmer: Sendable {
    /// A follower that lives and needs entries keeps them until the log is this many times as long as it
    /// is to be. Then it gets a group snapshot, and `LogRetention` keeps the entries after that.
    static let followersFactor = 4
    /// Per interval. Appends wait while segments are deleted.
    private static let truncatedBytesMax = 1 << 30
    private static let interval: UInt64 = 1_000_000_000
    /// Each flush makes a table: not more often, however fast a short log fills.
    private static let flushInterval: UInt64 = 2_000_000_000

    private let stores: KeyspaceRegistry
    private let engine: any StorageEngine
    private let log: ReplicatedLog
    private let bytesKept: Int
    private let consensus: Mailbox<NodeEvent>
    private let metrics: NodeMetrics
    private let logger: Logger
    /// Nothing is kept but the segment that is written, until the others have gone.
    private let hasDamage = Atomic(false)
    /// Segments with lower numbers are to go, however short the log is.
    private let firstKept = Atomic<UInt64>(0)
    /// Segments with lower numbers are to go even if a follower then needs a snapshot.
    private let firstKeptForFollowers = Atomic<UInt64>(0)
    private let stateGuard: StateGuard
    private let requests: Mailbox<LogRetention.Request>
    private let retainedBytesMax: @Sendable () -> Int
    private let fatal: @Sendable (String) -> Void
    /// Nothing is ever posted: it ends the thread.
    private let mailbox = Mailbox<Never>(capacity: 1)

    /// - Parameter bytesKept: of segments.
    init(
        stores: KeyspaceRegistry, engine: any StorageEngine, log: ReplicatedLog,
        bytesKept: Int, consensus: Mailbox<NodeEvent>, metrics: NodeMetrics, logger: Logger,
        stateGuard: StateGuard, requests: Mailbox<LogRetention.Request> = Mailbox(capacity: 1),
        retainedBytesMax: @escaping @Sendable () -> Int = { 0 },
        fatal: @escaping @Sendable (String) -> Void
    ) {
        self.stores = stores
        self.engine = engine
        self.log = log
        self.bytesKept = bytesKept
        self.consensus = consensus
        self.metrics = metrics
        self.logger = logger
        self.stateGuard = stateGuard
        self.requests = requests
        self.retainedBytesMax = retainedBytesMax
        self.fatal = fatal
    }

    func close() { mailbox.close() }

    /// Entries in a segment that is not written any more cannot be read. The state holds what they did:
    /// they go, with all that is as old, before a start meets them. From any thread.
    func letGoOfDamage(in group: GroupID, _ what: String) {
        logger.error(
            "the log is damaged: restarting it after the damaged part; check the disk",
            metadata: ["group": "\(group)", "what": "\(what)"])
        hasDamage.store(true, ordering: .relaxed)
    }

    /// Truncates the entries of earlier segments, once neither the state nor a live follower needs them. From any
    /// thread.
    func releaseSegments(below segment: SegmentNumber, despiteFollowers: Bool = false) {
        if despiteFollowers { firstKeptForFollowers.max(segment.rawValue, ordering: .relaxed) }
        firstKept.max(segment.rawValue, ordering: .relaxed)
    }

    /// The thread's body.
    func run() {
        var lastFlush: UInt64 = 0
        var retention = LogRetention()
        var nothing: [Never] = []
        while mailbox.take(into: &nothing, until: monotonicNanoseconds() + Self.interval) {
            do throws(RecordStoreError) {
                try trim(&lastFlush, retaining: review(&retention))
            } catch {
                if stateGuard.takesOver(error, "failed to truncate the log") { continue }
                fatal("failed to truncate the log: \(error)")
                return
            }
        }
    }

    /// - Returns: the entries after which other members need the log.
    private func review(_ retention: inout LogRetention) -> [GroupID: LogIndex] {
        let now = monotonicNanoseconds()
        var received: [LogRetention.Request] = []
        if requests.count > 0 { _ = requests.take(into: &received, until: now) }
        for request in received where stores[request.group] != nil {
            retention.received(request, at: now)
        }
        let (limits, refused) = retention.review(
            at: now, firstIndex: { log.bounds(of: $0).first },
            excess: { log.lastEntries(beforeNewest: max(bytesKept, retainedBytesMax())) })
        for request in refused {
            logger.warning(
                "cannot keep the log for another member's group snapshot, which may have to start again: add disk space, raise the limit on open files, or reduce writes",
                metadata: [
                    "group": "\(request.group)", "receiver": "\(request.member)",
                    "logBytes": "\(log.deviceBytes)",
                ])
        }
        metrics.logRetainedGroups.set(limits.count)
        return limits
    }

    private func trim(_ lastFlush: inout UInt64, retaining limits: [GroupID: LogIndex])
        throws(RecordStoreError)
    {
        func removable(keeping bytes: Int) -> [GroupID: LogIndex] {
            var last = log.lastEntries(
                beforeNewest: max(bytes, log.deviceBytes - Self.truncatedBytesMax))
            for (group, limit) in limits { last[group] = last[group].map { min($0, limit) } }
            return last
        }
        metrics.logBytes.set(log.deviceBytes)
        let hasDamage = hasDamage.load(ordering: .relaxed)
        var spare = hasDamage ? log.lastEntries(beforeNewest: 0) : removable(keeping: bytesKept)
        if !spare.isEmpty {
            stateGuard.logIsTooLong(for: spare.keys.sorted())
        } else if hasDamage {
            self.hasDamage.store(false, ordering: .relaxed)
        }
        let released = log.lastEntries(below: SegmentNumber(firstKept.load(ordering: .relaxed)))
        spare.merge(released) { max($0, $1) }
        let adoptions = adoptions
        spare.merge(adoptions) { max($0, $1) }
        guard !spare.isEmpty else { return }
        var surplus = hasDamage ? spare : removable(keeping: bytesKept * Self.followersFactor)
        surplus.merge(adoptions) { max($0, $1) }
        let overdue = SegmentNumber(firstKeptForFollowers.load(ordering: .relaxed))
        surplus.merge(log.lastEntries(below: overdue)) { max($0, $1) }
        var persisted = try persistedIndexes(spare)
        let now = monotonicNanoseconds()
        if now >= lastFlush + Self.flushInterval, isHeldUp(spare, persisted) {
            do throws(StorageError) { try engine.flush() } catch { throw .storage(error) }
            lastFlush = now
            persisted = try persistedIndexes(spare)
        }
        for group in spare.keys.sorted() {
            if let index = persisted[group] {
                consensus.postRegardless(.persisted(group, through: index))
            }
            // The log has gone on between the two looks.
            let last = spare[group] ?? .zero
            consensus.postRegardless(
                .truncationWanted(group, spare: last, surplus: min(last, surplus[group] ?? .zero)))
        }
    }

    /// The entries that have adopted ingested rows. They go at once, so that a replica without the rows gets a group
    /// snapshot in their place.
    private var adoptions: [GroupID: LogIndex] {
        var found: [GroupID: LogIndex] = [:]
        for (group, store) in stores {
            guard let index = store.restoreProgress.adoptedAt, log.bounds(of: group).first <= index
            else { continue }
            found[group] = index
        }
        return found
    }

    /// Where a crash now would find the groups.
    private func persistedIndexes(
        _ groups: [GroupID: LogIndex]
    ) throws(RecordStoreError) -> [GroupID: LogIndex] {
        var indexes: [GroupID: LogIndex] = [:]
        for (group, store) in stores where groups[group] != nil && store.trust != .distrusted {
            do throws(RecordStoreError) {
                indexes[group] = try RecordStore.persistedAppliedIndex(engine: engine, group: group)
            } catch {
                guard stateGuard.failed(error, in: group, "failed to read its applied index") else {
                    throw error
                }
            }
        }
        return indexes
    }

    /// Whether entries could go that are applied, but not on disk.
    private func isHeldUp(
        _ spare: [GroupID: LogIndex], _ persisted: [GroupID: LogIndex]
    ) -> Bool {
        persisted.contains { group, index in
            guard let wanted = spare[group], let store = stores[group] else { return false }
            return index < min(wanted, store.appliedIndex)
        }
    }
}
