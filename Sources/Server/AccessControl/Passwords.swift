import AccessModel
import Cryptography
import Dispatch
import Primitives
import Synchronization
import Threading
import WireProtocol

/// Hashes and checks passwords one at a time, off the event loops, and limits failed logins.
final class Passwords: Sendable {
    static let queuedMax = 64
    /// Failed logins: at once, and then per second.
    private static let perUserAndHost = (burst: 10.0, rate: 0.5)
    private static let perHost = (burst: 30.0, rate: 2.0)
    private static let rememberedMax = 10_000

    private struct State {
        /// By host, and by host and user. A login takes a token, and gets it back if it succeeds.
        var failures: [[String]: TokenBucket] = [:]
        /// Keyed digests of the pairs of hash and password that matched, so that a repeated login costs no scrypt.
        var matched: Set<Bytes> = []
        var checking: [Bytes: Task<Bool, any Error>] = [:]

        mutating func take(_ key: [String], _ limit: (burst: Double, rate: Double))
            throws(AccessDenial)
        {
            if failures.count >= rememberedMax {
                failures = failures.filter { $0.key.first == key.first }
            }
            guard
                failures[key, default: TokenBucket()].take(
                    perSecond: limit.rate, burst: limit.burst,
                    nowNanoseconds: monotonicNanoseconds())
            else { throw .throttled("too many failed logins; wait a few seconds") }
        }
    }

    private let queue = DispatchQueue(label: "spine-passwords")
    private let slots = Slots(queuedMax)
    private let state = Mutex(State())
    private let digestKey: Bytes

    init() throws(CryptoError) { digestKey = try Crypto.randomBytes(32) }

    func hash(_ password: String) async throws -> Bytes {
        guard password.utf8.count <= PasswordHash.passwordBytesMax else {
            throw EtcdError.malformed(
                "a password has at most \(PasswordHash.passwordBytesMax) bytes")
        }
        return try await run { try PasswordHash.make(password) }
    }

    /// - Parameter user: empty for every name that is not a user's, so that invented names cannot fill the table.
    /// - Throws: `AccessDenial.throttled`, without checking the password.
    func verify(_ password: String, against hash: Bytes, user: String, host: String) async throws
        -> Bool
    {
        guard password.utf8.count <= PasswordHash.passwordBytesMax else { return false }
        let digest = try Crypto.hmacSHA256(key: digestKey, hash + password.utf8)
        let (pair, single) = ([host, user], [host])
        let check = try state.withLock { state throws -> Task<Bool, any Error>? in
            // Equal logins that arrive together count as one.
            if let check = state.checking[digest] { return check }
            // This limit does not depend on the password, so a throttled guess learns nothing.
            try state.take(pair, Self.perUserAndHost)
            if state.matched.contains(digest) {
                state.failures[pair]?.refund()
                return nil
            }
            try state.take(single, Self.perHost)
            let check = Task {
                try await self.check(password, hash, digest: digest, refunding: [pair, single])
            }
            state.checking[digest] = check
            return check
        }
        return try await check?.value ?? true
    }

    private func check(_ password: String, _ hash: Bytes, digest: Bytes, refunding keys: [[String]])
        async throws -> Bool
    {
        defer { state.withLock { $0.checking[digest] = nil } }
        guard try await run({ try PasswordHash.verify(password, against: hash) }) else {
            return false
        }
        state.withLock { state in
            if state.matched.count >= Self.rememberedMax { state.matched = [] }
            state.matched.insert(digest)
            for key in keys { state.failures[key]?.refund() }
        }
        return true
    }

    private func run<Value: Sendable>(_ work: @escaping @Sendable () throws -> Value) async throws
        -> Value
    {
        guard let slot = slots.take() else { throw EtcdError.tooManyRequests }
        defer { withExtendedLifetime(slot) {} }
        return try await withCheckedThrowingContinuation { continuation in
            queue.async { continuation.resume(with: Result(catching: work)) }
        }
    }
}
