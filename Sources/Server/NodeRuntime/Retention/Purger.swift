import Glibc
import Logging
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import RocksDBEngine
import StorageEngine
import Synchronization
import Threading

/// The thread that removes expunged versions from this member's files (docs/client/records.md, "Expunge"). It has the
/// log truncated, and compacts the whole replica, because a record's terms are spread over its index.
/// `DATA-DIR/expunged` lists the replicas until both are done, so a start continues.
final class Purger: NodeComponent {
    static let fileName = "expunged"
    private static let interval: UInt64 = 1_000_000_000
    private static let pauseAfterFailure: UInt64 = 10_000_000_000
    /// A purge waits a second for each MiB of state, within this range, so that steady expunges cost little rewriting.
    private static let delaySeconds: ClosedRange<Int> = 10...86_400

    /// Replicas, each with the time of its first expunge in seconds since 1970.
    private struct Replicas {
        var waiting: [KeyspaceID: Int] = [:]
        var inRound: [KeyspaceID: Int] = [:]
        var isStored = true
    }

    /// The purge of the expunges that were applied before it began.
    private struct Round {
        /// Of the engine. An earlier view keeps the versions in the compacted tables.
        var sequence: UInt64
        var cleanSegment: SegmentNumber
        /// From then on the log is not kept for followers.
        var deadline: Int
        var uncompacted: [KeySpan]
        /// The MANIFEST names keys of the old tables, so it is replaced after them.
        var hasOverfilledManifest: Bool = false
    }

    let context: NodeContext
    private let storage: NodeStorage
    /// Held while the file is written.
    private let replicas: Mutex<Replicas>
    private let wakeups = Mailbox<Bool>(capacity: 1)

    init(_ context: NodeContext, storage: NodeStorage) throws(ConfigurationError) {
        self.context = context
        self.storage = storage
        var listed = Replicas()
        let text = try DataDirectory.readFile("\(storage.directory.path)/\(Self.fileName)") ?? ""
        for line in text.split(separator: "\n").dropFirst() {
            let words = line.split(separator: " ")
            if words.count == 2, let keyspace = KeyspaceID(groupName: String(words[0])),
                let since = Int(words[1]), since >= 0
            {
                listed.waiting[keyspace] = min(since, time(nil))
            } else {
                // The damaged line may have named any of them.
                for (_, store) in storage.stores { listed.waiting[store.keyspace] = 0 }
            }
        }
        replicas = Mutex(listed)
    }

    /// Notes that a replica's files may hold expunged versions. From any thread; the first call of a round syncs a file.
    func add(_ keyspace: KeyspaceID) {
        replicas.withLock { replicas in
            guard replicas.waiting[keyspace] == nil else { return }
            replicas.waiting[keyspace] = time(nil)
            // The thread repeats a failed write, and reports it.
            replicas.isStored = (try? write(replicas)) != nil
            wakeups.postRegardless(true)
        }
    }

    /// The caller then cancels the compaction that may be in flight.
    func close() { wakeups.close() }

    /// The thread's body.
    ///
    /// - Parameter hasAllMembers: whether every member is reachable.
    func run(trimmer: LogTrimmer, stateGuard: StateGuard, hasAllMembers: () -> Bool) {
        var (round, next, received): (Round?, UInt64?, [Bool]) = (nil, nil, [])
        repeat {
            var pause = Self.interval
            do {
                try storeIfNeeded()
                if round == nil { round = try beginRound(hasAllMembers: hasAllMembers()) }
                try advance(&round, trimmer)
            } catch let error as LogError {
                return context.fatal("the log cannot be written: \(error)")
            } catch {
                guard !wakeups.hasClosed else { return }
                pause = Self.pauseAfterFailure
                let what = "failed to purge expunged records from the disk"
                if !stateGuard.takesOver(error, what) {
                    logger.warning("\(what); retrying", metadata: ["error": "\(error)"])
                }
            }
            let isIdle = round == nil && replicas.withLock { $0.waiting.isEmpty && $0.isStored }
            next = isIdle ? nil : monotonicNanoseconds() + pause
        } while wakeups.take(into: &received, until: next)
    }

    /// A member that is down would need a snapshot of every group, so it gets a second delay to return.
    private func beginRound(hasAllMembers: Bool) throws -> Round? {
        guard let since = replicas.withLock({ $0.waiting.values.min() }) else { return nil }
        let delay = min(
            max(storage.stateBytes >> 20, Self.delaySeconds.lowerBound),
            Self.delaySeconds.upperBound)
        guard time(nil) >= since + (hasAllMembers ? delay : 2 * delay) else { return nil }
        let watch = configuration.spaceWatch
        guard storage.hasSpaceToCompact(keeping: watch.leftToClear),
            storage.directory.logReserve.disk?.left ?? .max
                >= watch.leftToClear + UInt64(configuration.logSegmentBytes)
        else { throw ConfigurationError("the disk is too full; add 2 GiB") }
        let keyspaces: [KeyspaceID] = replicas.withLock { replicas in
            (replicas.inRound, replicas.waiting) = (replicas.waiting, [:])
            return Array(replicas.inRound.keys)
        }
        return Round(
            sequence: storage.engine.sequence, cleanSegment: try storage.log.beginSegment(),
            deadline: since + 2 * delay, uncompacted: keyspaces.flatMap(RecordStore.spans))
    }

    private func advance(_ round: inout Round?, _ trimmer: LogTrimmer) throws {
        guard let current = round else { return }
        trimmer.releaseSegments(
            below: current.cleanSegment, despiteFollowers: time(nil) >= current.deadline)
        try storage.log.removeFreeSegments()
        if !current.uncompacted.isEmpty {
            guard !storage.engine.hasView(before: current.sequence) else { return }
            for span in current.uncompacted.reversed() {
                try storage.engine.compactRange(span)
                round?.uncompacted.removeLast()
            }
            guard !current.hasOverfilledManifest else { return }
            round?.uncompacted = [try storage.engine.overfillManifest()]
            round?.sequence = storage.engine.sequence
            round?.hasOverfilledManifest = true
        } else if storage.log.oldestSegment >= current.cleanSegment {
            let purged: [KeyspaceID: Int] = replicas.withLock { replicas in
                defer { (replicas.inRound, replicas.isStored) = ([:], false) }
                return replicas.inRound
            }
            round = nil
            try storeIfNeeded()
            for keyspace in purged.keys {
                logger.notice(
                    "purged expunged records from the disk", metadata: ["keyspace": "\(keyspace)"])
            }
        }
    }

    private func storeIfNeeded() throws(ConfigurationError) {
        try replicas.withLock { replicas throws(ConfigurationError) in
            guard !replicas.isStored else { return }
            try write(replicas)
            replicas.isStored = true
        }
    }

    private func write(_ replicas: Replicas) throws(ConfigurationError) {
        let lines = replicas.waiting.merging(replicas.inRound) { min($0, $1) }.map {
            "\($0) \($1)\n"
        }
        try DataDirectory.replace(
            Self.fileName, in: storage.directory.path, with: "version 1\n" + lines.sorted().joined()
        )
    }
}
