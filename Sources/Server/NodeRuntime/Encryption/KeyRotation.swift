import Logging
import ReplicatedLog
import RocksDBEngine
import Synchronization
import Threading

/// Rotates the master key, and runs the thread that brings all data under the current data key. That thread also
/// converts a directory that was in clear text (docs/operations/encryption.md).
final class KeyRotation: NodeComponent {
    /// Between two rounds at least, while some data can only be waited for.
    private static let pause: UInt64 = 1_000_000_000
    /// A round reads the header of every table. The pause is this many times as long as that takes.
    private static let pauseFactor: UInt64 = 20
    private static let pauseAfterFailure: UInt64 = 10_000_000_000
    /// Between two log lines about what is being waited for.
    private static let reportInterval: UInt64 = 60_000_000_000

    /// The data that is still in clear text or under an earlier key, as of the last round.
    struct Remaining: Sendable {
        var files = 0
        var bytes = 0
        var segments = 0
    }

    let context: NodeContext
    let keys: DataKeys
    let remaining = Mutex(Remaining())
    let failedReloads = Atomic(0)
    private let settings: EncryptionSettings
    private let storage: NodeStorage
    private let trimmer: LogTrimmer
    private let stateGuard: StateGuard
    /// A rotation wakes the thread.
    private let mailbox = Mailbox<Bool>(capacity: 1)

    /// nil if the directory is not encrypted.
    init?(_ context: NodeContext, storage: NodeStorage, trimmer: LogTrimmer, stateGuard: StateGuard)
    {
        guard let keys = storage.directory.keys, let settings = context.configuration.encryption
        else { return nil }
        self.context = context
        self.keys = keys
        self.settings = settings
        self.storage = storage
        self.trimmer = trimmer
        self.stateGuard = stateGuard
    }

    func start(in threads: ThreadGroup) {
        logger.info(
            "encryption at rest is on",
            metadata: ["key": "\(keys.fingerprint)", "rewriting": "\(keys.keyring.isRewriting)"])
        threads.start("spine-reencrypt") { self.run() }
    }

    func close() { mailbox.close() }

    /// Reads the master key again. After a failure the node continues with the key that it has.
    func reload() {
        let before = keys.fingerprint
        do throws(ConfigurationError) {
            guard try keys.rotate(to: try settings.source.load()) else {
                return logger.notice(
                    "the encryption key is unchanged", metadata: ["key": "\(before)"])
            }
            logger.notice(
                "rotated the encryption key",
                metadata: ["key": "\(keys.fingerprint)", "previous": "\(before)"])
            mailbox.postRegardless(true)
        } catch {
            failedReloads.add(1, ordering: .relaxed)
            logger.error(
                "failed to reload the encryption key; the node keeps the one in use",
                metadata: ["key": "\(before)", "error": "\(error)"])
        }
    }

    private func run() {
        var wakeups: [Bool] = []
        var next: UInt64?
        var reportAt = monotonicNanoseconds() + Self.reportInterval
        repeat {
            do {
                var listing: UInt64 = 0
                let waiting = try rewrite(listingNanoseconds: &listing)
                let now = monotonicNanoseconds()
                next = waiting.map { _ in now + max(Self.pause, listing * Self.pauseFactor) }
                if let waiting, now >= reportAt {
                    logger.info("re-encryption is waiting", metadata: ["for": "\(waiting)"])
                    reportAt = now + Self.reportInterval
                }
            } catch let error as LogError {
                return context.fatal("the log cannot be written: \(error)")
            } catch {
                if !stateGuard.takesOver(error, "re-encryption failed") {
                    logger.warning(
                        "re-encryption failed and will be retried", metadata: ["error": "\(error)"])
                }
                next = monotonicNanoseconds() + Self.pauseAfterFailure
            }
        } while mailbox.take(into: &wakeups, until: next)
    }

    /// One round. Returns what it is waiting for; nil when nothing remains.
    private func rewrite(listingNanoseconds: inout UInt64) throws -> String? {
        let keyring = keys.keyring
        guard keyring.isRewriting else { return nil }
        let segments = try releaseLogSegments(keyring)
        // A state that was set aside stays readable until its replacement is whole.
        let parent = storage.directory.stateParent
        let start = monotonicNanoseconds()
        let stale = try storage.engine.staleFiles(alsoIn: [
            "\(parent)/state.damaged", "\(parent)/state.discarded",
        ])
        listingNanoseconds = monotonicNanoseconds() - start
        let bytes = stale.reduce(0) { $0 + $1.bytes }
        remaining.withLock { $0 = Remaining(files: stale.count, bytes: bytes, segments: segments) }
        try reencrypt(stale.filter(\.canBeReencrypted))
        if let file = stale.first(where: { !$0.canBeReencrypted }) ?? stale.first {
            return file.path
        }
        guard segments == 0 else { return "the truncation of \(segments) log segments" }

        for name in [
            ScrubPlace.fileName, Dispute.fileName, RestoredPolicy.fileName,
            RestoredKeyspaces.fileName, RestoredSettings.fileName,
        ] {
            try SensitiveFile(name, in: storage.directory.path, keys: keys).reencrypt()
        }
        guard try keys.retireKeys(before: keyring.current) else { return "the next round" }
        logger.notice(
            "all data is encrypted under the current key; earlier keys are retired",
            metadata: ["key": "\(keys.fingerprint)"])
        return nil
    }

    /// The log is not rewritten: it continues in a new segment, and the earlier ones are truncated.
    ///
    /// - Returns: how many of those remain.
    private func releaseLogSegments(_ keyring: Keyring) throws -> Int {
        let first: SegmentNumber
        if let known = keyring.firstSegment {
            first = known
        } else {
            try requireSpace(configuration.logSegmentBytes, in: storage.directory.logReserve)
            first = try storage.log.beginSegment()
            try keys.logUses(keyring.current, from: first)
        }
        trimmer.releaseSegments(below: first)
        try storage.log.removeFreeSegments()
        return max(Int(first.rawValue) - Int(storage.log.oldestSegment.rawValue), 0)
    }

    /// A file that fails does not hold up the others.
    private func reencrypt(_ files: [RocksDBEngine.StaleFile]) throws {
        var failure: (any Error)?
        var due = monotonicNanoseconds()
        for file in files where !mailbox.hasClosed {
            do {
                try requireSpace(file.bytes, in: storage.directory.reserve)
                try storage.engine.reencrypt(file) { [self] bytes in
                    let rate = Double(settings.rewriteBytesPerSecond)
                    let now = monotonicNanoseconds()
                    due = max(due + UInt64(Double(bytes) / rate * 1e9), now)
                    return sleep(until: due)
                }
                remaining.withLock {
                    $0.files -= 1
                    $0.bytes -= file.bytes
                }
            } catch {
                failure = failure ?? error
            }
        }
        if let failure { throw failure }
    }

    /// - Returns: false if the node is stopping.
    private func sleep(until time: UInt64) -> Bool {
        var wakeups: [Bool] = []
        while monotonicNanoseconds() < time, mailbox.take(into: &wakeups, until: time) {}
        return !mailbox.hasClosed
    }

    /// Re-encryption must not raise the NOSPACE alarm.
    private func requireSpace(_ bytes: Int, in reserve: SpaceReserve) throws(ConfigurationError) {
        guard let left = reserve.disk?.left, left < configuration.spaceWatch.leftMin + UInt64(bytes)
        else { return }
        throw ConfigurationError(
            "\(reserve.directory) needs \(bytes) free bytes beyond the disk reserve")
    }
}
