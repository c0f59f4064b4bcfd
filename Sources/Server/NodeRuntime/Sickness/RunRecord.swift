import Glibc
import Logging
import MultiRaft
import Primitives
import Synchronization
import WireProtocol

/// `DATA-DIR/runs`: the lengths of the latest crashed runs, and of this one so far. A clean stop removes the file. It
/// is not synced, because its loss only delays the detection of a crash loop. Calls block.
final class RunRecord: Sendable {
    static let fileName = "runs"

    let history: CrashHistory
    /// When the previous run began, if it has crashed.
    let crashedRun: UTCTime?
    private let path: String
    private let logger: Logger
    /// Held while the file is written.
    private let hasStopped = Mutex(false)

    init(directory: String, logger: Logger) throws(ConfigurationError) {
        path = "\(directory)/\(Self.fileName)"
        self.logger = logger
        var (history, lasted) = (CrashHistory(), Int64(0))
        // A crash may have torn the file.
        for line in (try DataDirectory.readFile(path) ?? "").split(separator: "\n") {
            guard let seconds = UInt16(line) else { continue }
            history.crashed(afterSeconds: Int(seconds))
            lasted = Int64(seconds)
        }
        self.history = history
        var status = stat()
        crashedRun =
            stat(path, &status) == 0
            ? UTCTime(microseconds: 0).adding(seconds: Int64(status.st_mtim.tv_sec) - lasted - 1)
            : nil
    }

    func reached(seconds: Int) {
        let text = (history.runSeconds + [seconds]).map { "\($0)\n" }.joined()
        let count = text.utf8.count
        hasStopped.withLock { hasStopped in
            guard !hasStopped else { return }
            // In place, so that a full disk needs no new block.
            let file = open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600)
            guard file >= 0 else { return warn() }
            defer { _ = close(file) }
            if write(file, text, count) != count || ftruncate(file, off_t(count)) != 0 { warn() }
        }
    }

    func stoppedCleanly() {
        hasStopped.withLock { hasStopped in
            hasStopped = true
            if unlink(path) != 0, errno != ENOENT { warn() }
        }
    }

    private func warn() {
        let reason = String(cString: strerror(errno))
        logger.warning(
            "failed to update the file that detects crash loops",
            metadata: ["path": "\(path)", "error": "\(reason)"])
    }
}
