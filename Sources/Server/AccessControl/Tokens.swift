import AccessModel
import Cryptography
import Primitives
import Synchronization

/// Issues and checks login tokens. A token is a user's name and generation and the time of the login, with their
/// HMAC under the policy's key, so every member accepts it without any shared state.
final class Tokens: Sendable {
    /// A token that is in use at a member stays valid there, as etcd's simple tokens do, but not for longer than this.
    static let lifetimeSecondsMax: UInt64 = 12 * 3_600
    private static let cachedMax = 10_000
    private static let textBytesMax = 512

    private struct Claims {
        var name: String
        var generation: UInt64
        var issued: UInt64
        var lastUsed: UInt64
    }

    private struct State {
        var key: Bytes = []
        var cached: [String: Claims] = [:]
    }

    private let idleSeconds: UInt64
    private let state = Mutex(State())

    init(idleSeconds: UInt64) { self.idleSeconds = idleSeconds }

    func issue(for principal: Principal, key: Bytes, nowSeconds now: UInt64) throws(CryptoError)
        -> String
    {
        var writer = ByteWriter()
        writer.writeVarint(principal.generation)
        writer.writeVarint(now)
        writer.writeString(principal.name)
        return Hex.encode(writer.bytes) + "."
            + Hex.encode(try Crypto.hmacSHA256(key: key, writer.bytes))
    }

    /// nil if the token is not valid.
    func verify(_ token: String, under snapshot: PolicySnapshot, nowSeconds now: UInt64)
        -> Principal?
    {
        let key = snapshot.policy.tokenKey
        guard !key.isEmpty, token.utf8.count <= Self.textBytesMax else { return nil }
        let claims = state.withLock { state -> Claims? in
            if state.key != key { state = State(key: key) }
            let cached: Claims? = state.cached[token]
            guard var claims = cached ?? Self.decode(token, key: key), isLive(claims, at: now)
            else { return nil }
            if claims.lastUsed < now || cached == nil {
                claims.lastUsed = max(claims.lastUsed, now)
                if state.cached.count >= Self.cachedMax { evict(&state.cached, at: now) }
                state.cached[token] = claims
            }
            return claims
        }
        return claims.flatMap { snapshot.principal(named: $0.name, generation: $0.generation) }
    }

    private func isLive(_ claims: Claims, at now: UInt64) -> Bool {
        now <= claims.lastUsed + idleSeconds
            && now <= claims.issued + max(idleSeconds, Self.lifetimeSecondsMax)
    }

    /// A young token needs no entry to stay valid.
    private func evict(_ cached: inout [String: Claims], at now: UInt64) {
        cached = cached.filter { isLive($0.value, at: now) && $0.value.issued + idleSeconds < now }
        if cached.count > Self.cachedMax / 2 { cached = [:] }
    }

    private static func decode(_ token: String, key: Bytes) -> Claims? {
        let parts = token.split(separator: ".", omittingEmptySubsequences: false).map {
            Hex.decode(String($0))
        }
        guard parts.count == 2, let payload = parts[0], let code = parts[1],
            let expected = try? Crypto.hmacSHA256(key: key, payload),
            Crypto.areEqual(code, expected)
        else { return nil }
        var reader = ByteReader(payload)
        guard let generation = try? reader.readVarint("generation"),
            let issued = try? reader.readVarint("issued"), let name = try? reader.readString("name")
        else { return nil }
        return Claims(name: name, generation: generation, issued: issued, lastUsed: issued)
    }
}
