import Logging
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import RocksDBEngine
import StorageEngine
import Synchronization
import Threading

/// The thread that removes erased replicas from the disk: it compacts their key ranges, and has the log segments with
/// their entries truncated (docs/operations/space.md). `DATA-DIR/erased` lists them until both are done, so a start
/// continues. Both steps are harmless to a new replica of the same keyspace. It also runs `QuotaCompaction`.
final class SpaceReclaimer: NodeComponent {
    static let fileName = "erased"
    private static let interval: UInt64 = 500_000_000
    private static let pauseAfterFailure: UInt64 = 10_000_000_000
    /// From an erasure to the start of a new log segment, so that the erasures of a rebalancing share one.
    private static let logDelay: UInt64 = 5_000_000_000

    private struct Erasure {
        var keyspace: KeyspaceID
        /// Of the engine, after the rows were deleted.
        var sequence: UInt64
        var erasedAt = monotonicNanoseconds()
        var isCompacted = false
        /// No segment from this one on has its entries.
        var cleanSegment: SegmentNumber?
    }

    let context: NodeContext
    private let storage: NodeStorage
    private let trimmer: LogTrimmer
    private let stateGuard: StateGuard
    private let hasAllMembers: @Sendable () -> Bool
    /// Only the thread removes elements, so its offsets stay valid. Held while the file is written.
    private let erasures: Mutex<[Erasure]>
    /// Erasures that have been compacted since the start, and how many of them the space monitor has seen.
    private let progress = Mutex((compacted: 0, acknowledged: 0))
    /// Nothing is ever posted: it ends the thread.
    private let mailbox = Mailbox<Never>(capacity: 1)

    /// - Parameter hasAllMembers: whether every member is reachable.
    init(
        _ context: NodeContext, storage: NodeStorage, trimmer: LogTrimmer, stateGuard: StateGuard,
        hasAllMembers: @escaping @Sendable () -> Bool
    ) throws(ConfigurationError) {
        self.context = context
        self.storage = storage
        self.trimmer = trimmer
        self.stateGuard = stateGuard
        self.hasAllMembers = hasAllMembers
        // A damaged name at worst compacts a range in vain, which is no reason not to start.
        let text = try DataDirectory.readFile("\(storage.directory.path)/\(Self.fileName)") ?? ""
        erasures = Mutex(
            text.split(separator: "\n").map { $0.split(separator: " ") }.compactMap { words in
                guard words.count == 2, words[0] == "keyspace" else { return nil }
                return KeyspaceID(groupName: String(words[1])).map {
                    Erasure(keyspace: $0, sequence: storage.engine.sequence)
                }
            })
    }

    /// Call it after the replica's rows are deleted and its log is reset. Blocks; durable when it returns.
    func add(_ keyspace: KeyspaceID) throws(ConfigurationError) {
        let erasure = Erasure(keyspace: keyspace, sequence: storage.engine.sequence)
        try erasures.withLock { erasures throws(ConfigurationError) in
            erasures.append(erasure)
            try write(erasures)
        }
    }

    /// A token for `acknowledge` if space has been freed since the last one; otherwise nil.
    var freed: Int? { progress.withLock { $0.compacted > $0.acknowledged ? $0.compacted : nil } }

    /// The alarms reflect the freed space. Until then the erasures stay listed, so that a crash cannot leave NOSPACE on.
    func acknowledge(_ token: Int) { progress.withLock { $0.acknowledged = token } }

    /// The caller then cancels the compaction that may be in flight.
    func close() { mailbox.close() }

    /// The thread's body.
    func run() {
        var nothing: [Never] = []
        var pause = Self.interval
        var overQuota = QuotaCompaction(context, storage: storage)
        while mailbox.take(into: &nothing, until: monotonicNanoseconds() + pause) {
            pause = Self.interval
            do {
                // The log first: on a full disk, compaction may need its space.
                try releaseLog()
                try compactNext()
                try forgetFinished()
                try overQuota.runIfDue()
            } catch let error as LogError {
                return context.fatal("the log cannot be written: \(error)")
            } catch {
                guard !mailbox.hasClosed else { return }
                pause = Self.pauseAfterFailure
                let what =
                    "failed to free the disk space of an erased replica or of deleted records"
                if stateGuard.takesOver(error, what) { continue }
                logger.warning("\(what); retrying", metadata: ["error": "\(error)"])
            }
        }
    }

    private func compactNext() throws(StorageError) {
        let all = erasures.withLock { $0 }
        guard let index = all.firstIndex(where: { !$0.isCompacted }),
            !storage.engine.hasView(before: all[index].sequence)
        else { return }
        for span in RecordStore.spans(of: all[index].keyspace) {
            try storage.engine.compactRange(span)
        }
        erasures.withLock { $0[index].isCompacted = true }
        progress.withLock { $0.compacted += 1 }
    }

    /// All groups share the segments, so this truncates every group's log. A member that is down would then need a
    /// snapshot of each, so it is waited for unless the disk is full.
    private func releaseLog() throws(LogError) {
        let all = erasures.withLock { $0 }
        guard !all.isEmpty else { return }
        let (left, watch) = (
            storage.directory.logReserve.disk?.left ?? .max, configuration.spaceWatch
        )
        let fitsSegment = left >= watch.leftToClear + UInt64(configuration.logSegmentBytes)
        guard !fitsSegment || hasAllMembers() else { return }
        if let first = all.first(where: { $0.cleanSegment == nil }) {
            if !fitsSegment {
                trimmer.releaseSegments(below: storage.log.newestSegment)
            } else if monotonicNanoseconds() >= first.erasedAt + Self.logDelay {
                let segment = try storage.log.beginSegment()
                trimmer.releaseSegments(below: segment)
                erasures.withLock { erasures in
                    for index in all.indices where erasures[index].cleanSegment == nil {
                        erasures[index].cleanSegment = segment
                    }
                }
            }
        }
        try storage.log.removeFreeSegments()
    }

    private func forgetFinished() throws(ConfigurationError) {
        guard freed == nil, erasures.withLock({ !$0.isEmpty }) else { return }
        let oldest = storage.log.oldestSegment
        func isFinished(_ erasure: Erasure) -> Bool {
            erasure.isCompacted && erasure.cleanSegment.map { $0 <= oldest } == true
        }
        let finished = try erasures.withLock { erasures throws(ConfigurationError) in
            let finished = erasures.filter(isFinished)
            if !finished.isEmpty { try write(erasures.filter { !isFinished($0) }) }
            erasures.removeAll(where: isFinished)
            return finished
        }
        for erasure in finished {
            logger.notice(
                "freed the disk space of an erased replica",
                metadata: ["keyspace": "\(erasure.keyspace)"])
        }
    }

    private func write(_ erasures: [Erasure]) throws(ConfigurationError) {
        let lines = Set(erasures.map { "keyspace \($0.keyspace)\n" }).sorted()
        try DataDirectory.replace(
            Self.fileName, in: storage.directory.path, with: "version 1\n" + lines.joined())
    }
}
