import Cryptography
import Foundation
import NodeRuntime
import Primitives
import RecoveryRepository

/// A master key that exists only in memory and in pipes. A data directory that outlives the drill cannot be read.
final class EphemeralKey {
    private let text: Bytes
    /// They stay open, because a key's path is resolved again after it was read.
    private var pipes: [Int32] = []

    init() throws { text = Bytes(Hex.encode(try Crypto.randomBytes(32)).utf8) }

    deinit { for descriptor in pipes { close(descriptor) } }

    /// A descriptor from which the key can be read once.
    func makePipe() throws -> Int32 {
        var ends: [Int32] = [0, 0]
        guard pipe(&ends) == 0 else { throw Workspace.failure("create", "a pipe") }
        defer { close(ends[1]) }
        pipes.append(ends[0])
        _ = fcntl(ends[0], F_SETFD, FD_CLOEXEC)
        guard write(ends[1], text, text.count) == text.count else {
            throw Workspace.failure("write to", "a pipe")
        }
        return ends[0]
    }

    func settings() throws -> EncryptionSettings? {
        try KeySource(file: "/proc/self/fd/\(makePipe())", command: nil).map {
            try EncryptionSettings(source: $0)
        }
    }
}
