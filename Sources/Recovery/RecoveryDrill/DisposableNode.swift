import BackupRepository
import Foundation
import RecoveryRepository
import SpineClient

/// A single `spined` on loopback, for a drill. It is killed when this object goes.
final class DisposableNode {
    private let process: pid_t
    private let log: String
    private var hasEnded = false
    let endpoint: String
    let fhirOrigin: String
    let credentials: SpineClient.Credentials

    init(
        program: String, dataDirectory: String, key: EphemeralKey, log: String,
        credentials: SpineClient.Credentials
    )
        throws
    {
        self.credentials = credentials
        let ports = try Self.freePorts(3)
        let urls = ports.map { "http://127.0.0.1:\($0)" }
        endpoint = "127.0.0.1:\(ports[0])"
        fhirOrigin = urls[2]
        self.log = log
        let words = [
            program, "--name", "drill", "--data-dir", dataDirectory, "--listen-client-urls",
            urls[0],
            "--listen-peer-urls", urls[1], "--listen-fhir-urls", urls[2],
            "--encryption-key-file", "/proc/self/fd/0",
        ]
        // Without the caller's variables, which may hold credentials or spined's flags.
        let variables = ProcessInfo.processInfo.environment.filter {
            ["PATH", "LD_LIBRARY_PATH"].contains($0.key)
        }
        let (arguments, environment) = (
            words.map { strdup($0) }, variables.map { strdup("\($0)=\($1)") }
        )
        defer { for pointer in arguments + environment { free(pointer) } }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_addopen(&actions, 1, log, O_WRONLY | O_CREAT, 0o600)
        posix_spawn_file_actions_adddup2(&actions, 1, 2)
        posix_spawn_file_actions_adddup2(&actions, try key.makePipe(), 0)
        var started: pid_t = 0
        errno = posix_spawnp(
            &started, program, &actions, nil, arguments + [nil], environment + [nil])
        guard errno == 0 else {
            throw Workspace.failure("start the server (see --spined)", program)
        }
        process = started
    }

    deinit { stop() }

    func stop() {
        guard !hasEnded else { return }
        hasEnded = true
        kill(process, SIGKILL)
        waitpid(process, nil, 0)
    }

    /// Returns when a linearizable read succeeds.
    func waitUntilServing(isSecured: Bool = true) async throws {
        var settings = SpineClient.Settings()
        if isSecured { settings.credentials = credentials }
        let client = try SpineClient(endpoints: [endpoint], settings: settings)
        let deadline = ContinuousClock.now + .seconds(600)
        while (try? await client.retention()) == nil {
            hasEnded = waitpid(process, nil, WNOHANG) == process
            guard !hasEnded, .now < deadline, !Task.isCancelled else {
                await client.close()
                let last =
                    (try? String(contentsOfFile: log, encoding: .utf8))?.split(separator: "\n").last
                    ?? ""
                throw BackupProblem(.refused, "the disposable node did not serve: \(last)")
            }
            try? await Task.sleep(for: .milliseconds(20))
        }
        await client.close()
    }

    private static func freePorts(_ count: Int) throws -> [UInt16] {
        let sockets = (0..<count).map { _ in socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0) }
        defer { for descriptor in sockets { close(descriptor) } }
        return try sockets.map { descriptor in
            var address = sockaddr_in()
            address.sin_family = sa_family_t(AF_INET)
            address.sin_addr.s_addr = INADDR_LOOPBACK.bigEndian
            var length = socklen_t(MemoryLayout<sockaddr_in>.size)
            let isBound = withUnsafeMutablePointer(to: &address) {
                $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                    bind(descriptor, $0, length) == 0 && getsockname(descriptor, $0, &length) == 0
                }
            }
            guard isBound else { throw Workspace.failure("find a free port on", "127.0.0.1") }
            return UInt16(bigEndian: address.sin_port)
        }
    }
}
