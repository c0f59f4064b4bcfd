import CDispatch
import Glibc
import Logging
import Synchronization

/// Reports the node's state to systemd (sd_notify(3)). Does nothing without `NOTIFY_SOCKET`.
///
/// Ready does not mean that the cluster has a quorum: the first member of a cluster must be able to start alone.
final class ServiceManager: Sendable {
    private static let interval = Duration.seconds(2)
    /// Each report during the start allows this much more time.
    private static let extensionMicroseconds = 60_000_000

    private struct State {
        var status = ""
        var isStarting = true
        var isStopping = false
        var hasWarned = false
    }

    private let socketName = getenv("NOTIFY_SOCKET").map { String(cString: $0) } ?? ""
    private let logger: Logger
    private let state = Mutex(State())

    init(logger: Logger) { self.logger = logger }

    /// Names the current step of the start. Replaying a log or fetching a snapshot can take any
    /// time, so the start's timeout is extended until `ready` or `stopping`.
    func starting(_ status: String) {
        guard !socketName.isEmpty else { return }
        let isFirst = state.withLock { state in
            defer { state.status = status }
            return state.status.isEmpty
        }
        _ = extendTimeout()
        guard isFirst else { return }
        Task {
            repeat { try await Task.sleep(for: Self.interval) } while extendTimeout()
        }
    }

    /// Runs `wait`, during which a member is not ready for clients.
    ///
    /// - Parameter isJoining: the member catches up with a running cluster. Otherwise it can only
    ///   be waiting for the other founders of a new or restored cluster, which may be started after it.
    func catchingUp<Value>(isJoining: Bool, _ wait: () async throws -> Value) async rethrows
        -> Value
    {
        guard !isJoining else {
            starting("Catching up with the cluster")
            return try await wait()
        }
        let notice = Task {
            try await Task.sleep(for: Self.interval)
            ready("Waiting for a majority of the members before serving clients")
        }
        defer { notice.cancel() }
        let value: Value = try await wait()
        notice.cancel()
        _ = await notice.result
        return value
    }

    func ready(_ status: String) {
        state.withLock { state in
            state.isStarting = false
            if !state.isStopping { send("READY=1", status: status, &state) }
        }
    }

    /// - Parameter delay: the shutdown delay, which must not count against the stop's timeout.
    func stopping(_ status: String, after delay: Duration = .zero) {
        state.withLock { state in
            guard !state.isStopping else { return }
            (state.isStarting, state.isStopping) = (false, true)
            send("STOPPING=1", status: status, &state)
            guard delay > .zero else { return }
            let microseconds = Int(delay / .microseconds(1)) + Self.extensionMicroseconds
            send("EXTEND_TIMEOUT_USEC=\(microseconds)", status: status, &state)
        }
    }

    /// - Returns: whether the node is still starting.
    private func extendTimeout() -> Bool {
        state.withLock { state in
            guard state.isStarting else { return false }
            let status = state.status
            send("EXTEND_TIMEOUT_USEC=\(Self.extensionMicroseconds)", status: status, &state)
            return true
        }
    }

    /// Called under the lock, so that reports arrive in order. A newline would begin a new field.
    private func send(_ field: String, status: String, _ state: inout State) {
        guard !socketName.isEmpty else { return }
        let line = status.utf8.map { $0 < 0x20 ? 0x20 : $0 }
        let message = Array("\(field)\nSTATUS=".utf8) + line + [0x0A]
        guard let code = Self.send(message, to: socketName), !state.hasWarned else { return }
        state.hasWarned = true
        logger.warning(
            "cannot notify the service manager",
            metadata: ["socket": "\(socketName)", "error": "\(String(cString: strerror(code)))"])
    }

    /// - Parameter name: an absolute path, or `@` and a name in the abstract namespace.
    /// - Returns: the error number, if it failed.
    private static func send(_ message: [UInt8], to name: String) -> Int32? {
        var path = Array(name.utf8)
        switch path.first {
        case UInt8(ascii: "@"): path[0] = 0
        case UInt8(ascii: "/"): path.append(0)
        default: return EAFNOSUPPORT
        }
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        guard path.count <= MemoryLayout.size(ofValue: address.sun_path) else {
            return ENAMETOOLONG
        }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: path) }
        let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return errno }
        defer { close(descriptor) }
        // A full queue is waited for, because a lost READY=1 fails the start; but not for ever.
        var timeout = timeval(tv_sec: 5, tv_usec: 0)
        setsockopt(
            descriptor, SOL_SOCKET, SO_SNDTIMEO, &timeout, socklen_t(MemoryLayout<timeval>.size))
        let length = socklen_t(MemoryLayout<sa_family_t>.size + path.count)
        return withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                sendto(descriptor, message, message.count, 0, $0, length) < 0 ? errno : nil
            }
        }
    }
}
