import ArgumentParser
@preconcurrency import Glibc
import Foundation

/// Standard output and standard error, whose reader may leave at any time, as `head` does. The command then runs to
/// its end, and has its usual exit code.
enum StandardStreams {
    /// `EX_IOERR`.
    private static let outputLost = ExitCode(74)

    /// Call it before the first write.
    static func prepare() {
        signal(SIGPIPE, SIG_IGN)
        // The next file to be opened would take the number of a closed stream, and receive its text.
        for stream in [STDOUT_FILENO, STDERR_FILENO] where fcntl(stream, F_GETFD) < 0 {
            let sink = open("/dev/null", O_WRONLY)
            guard sink >= 0, sink != stream else { continue }
            dup2(sink, stream)
            close(sink)
        }
    }

    /// - Returns: whether the text was written.
    @discardableResult static func writeError(_ text: String) -> Bool {
        (try? FileHandle.standardError.write(contentsOf: Data(text.utf8))) != nil
    }

    /// Whether standard output has one of the `poll` events, or has lost its reader.
    static func isOutputReady(for events: Int32) -> Bool {
        var descriptor = pollfd(fd: STDOUT_FILENO, events: Int16(events), revents: 0)
        return poll(&descriptor, 1, 0) > 0
    }

    static var isOutputClosed: Bool { isOutputReady(for: 0) }

    /// Flushes standard output. Output that was lost for another cause than a closed pipe, such as a full disk, is an
    /// error.
    static func finish() -> ExitCode? {
        let cause: String = fflush(stdout) == 0 ? "" : " (\(String(cString: strerror(errno))))"
        guard ferror(stdout) != 0, !isOutputClosed else { return nil }
        complain("the command has ended, but its output could not be written\(cause)")
        return outputLost
    }
}
