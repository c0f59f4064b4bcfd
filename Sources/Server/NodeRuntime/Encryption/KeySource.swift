import Cryptography
import Foundation
import Primitives

/// Where a master key comes from. Errors quote neither the key, nor a command or its output, which may contain it.
package struct KeySource: Sendable {
    enum Origin: Sendable {
        case file(String)
        case command(String)
    }

    package static let timeoutSecondsDefault = 30

    let origin: Origin
    let flag: String
    private let timeoutSeconds: Int

    /// Takes the values of the flags `PREFIX-file` and `PREFIX-command`; nil if neither is given.
    package init?(
        file: String?, command: String?, prefix: String = "--encryption-key",
        timeoutSeconds: Int = Self.timeoutSecondsDefault
    ) throws(ConfigurationError) {
        switch (file, command) {
        case (nil, nil): return nil
        case (let file?, nil): (origin, flag) = (.file(file), "\(prefix)-file")
        case (nil, let command?): (origin, flag) = (.command(command), "\(prefix)-command")
        case (_?, _?):
            throw ConfigurationError("give only one of \(prefix)-file and \(prefix)-command")
        }
        self.timeoutSeconds = timeoutSeconds
        // An unset shell variable must not turn encryption off.
        guard file != "", command != "" else { throw ConfigurationError("\(flag) is empty") }
        guard (1...3600).contains(timeoutSeconds) else {
            throw ConfigurationError(
                "--encryption-key-timeout: \(timeoutSeconds) must be from 1 to 3600 seconds")
        }
    }

    /// Blocks for at most the timeout.
    func load() throws(ConfigurationError) -> MasterKey {
        let content: Bytes
        let subject: String
        switch origin {
        case .file(let path): (content, subject) = (try contents(of: path), path)
        case .command(let command): (content, subject) = (try output(of: command), "the output")
        }
        do throws(KeyError) { return try MasterKey(file: content) } catch {
            throw failure("\(subject) \(error)")
        }
    }

    private func contents(of path: String) throws(ConfigurationError) -> Bytes {
        // Non-blocking, because it may be a pipe.
        let descriptor = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK)
        guard descriptor >= 0 else {
            let reason = Self.lastError
            throw failure(
                MasterKey.isSpelledOut(in: path)
                    ? "takes the name of a file, not the key itself"
                    : "cannot read \(path): \(reason)")
        }
        defer { close(descriptor) }
        let deadline = ContinuousClock.now + .seconds(timeoutSeconds)
        var content: Bytes = []
        while try receive(from: descriptor, path, into: &content) != .end {
            guard ContinuousClock.now < deadline else {
                throw failure("\(path) gave no key within \(timeoutSeconds) s")
            }
        }
        return content
    }

    private func output(of command: String) throws(ConfigurationError) -> Bytes {
        var ends: [Int32] = [0, 0]
        guard pipe(&ends) == 0 else { throw failure("cannot create a pipe: \(Self.lastError)") }
        defer { close(ends[0]) }
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        let process = try spawn(command, output: ends[1])
        var (status, isRunning) = (Int32(0), true)
        defer {
            if isRunning {
                kill(-process, SIGKILL)
                waitpid(process, nil, 0)
            }
        }
        let deadline = ContinuousClock.now + .seconds(timeoutSeconds)
        var content: Bytes = []
        // The command's exit ends the wait, not the pipe's end: it may leave an agent behind that holds the pipe.
        while isRunning {
            guard ContinuousClock.now < deadline else {
                throw failure(
                    "the command did not finish within \(timeoutSeconds) s and was killed "
                        + "(--encryption-key-timeout)")
            }
            if try receive(from: ends[0], "the output", into: &content) == .end { usleep(5_000) }
            let ended = waitpid(process, &status, WNOHANG)
            isRunning = ended == 0
            guard ended >= 0 else {
                throw failure("cannot wait for the command: \(Self.lastError)")
            }
        }
        guard status == 0 else {
            let signal = status & 0x7F
            let outcome =
                signal == 0 ? "exited with status \(status >> 8)" : "was ended by signal \(signal)"
            throw failure("the command \(outcome); run it by hand to see its messages")
        }
        while try receive(from: ends[0], "the output", into: &content) == .more {}
        return content
    }

    /// Runs the shell in its own process group, with default signal handling and no input. Closes `output`.
    private func spawn(_ command: String, output: Int32) throws(ConfigurationError) -> pid_t {
        defer { close(output) }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_adddup2(&actions, output, 1)
        posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
        posix_spawn_file_actions_addopen(&actions, 2, "/dev/null", O_WRONLY, 0)

        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        var signals = sigset_t()
        sigemptyset(&signals)
        posix_spawnattr_setsigmask(&attributes, &signals)
        sigfillset(&signals)
        posix_spawnattr_setsigdefault(&attributes, &signals)
        posix_spawnattr_setflags(
            &attributes,
            Int16(POSIX_SPAWN_SETPGROUP | POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF))

        let words: [String] = ["sh", "-c", command]
        let arguments = words.map { strdup($0) }
        let environment = ProcessInfo.processInfo.environment.map { strdup("\($0)=\($1)") }
        defer { for pointer in arguments + environment { free(pointer) } }
        var process: pid_t = 0
        errno = posix_spawn(
            &process, "/bin/sh", &actions, &attributes, arguments + [nil], environment + [nil])
        guard errno == 0 else { throw failure("cannot start /bin/sh: \(Self.lastError)") }
        return process
    }

    private enum Progress { case more, waiting, end }

    /// Appends the bytes that arrive within 20 ms.
    private func receive(
        from descriptor: Int32, _ subject: String, into content: inout Bytes
    ) throws(ConfigurationError) -> Progress {
        var wanted = pollfd(fd: descriptor, events: Int16(POLLIN), revents: 0)
        guard poll(&wanted, 1, 20) > 0 else { return .waiting }
        var buffer = Bytes(repeating: 0, count: 4096)
        let count = read(descriptor, &buffer, buffer.count)
        guard count >= 0 else {
            if errno == EINTR || errno == EAGAIN { return .waiting }
            throw failure("cannot read \(subject): \(Self.lastError)")
        }
        content += buffer[..<count]
        guard content.count <= KeyText.fileBytesMax else {
            throw failure("\(subject) has more than \(KeyText.fileBytesMax) bytes; a key has 32")
        }
        return count == 0 ? .end : .more
    }

    private static var lastError: String { String(cString: strerror(errno)) }

    private func failure(_ reason: String) -> ConfigurationError {
        ConfigurationError("\(flag): \(reason)")
    }
}
