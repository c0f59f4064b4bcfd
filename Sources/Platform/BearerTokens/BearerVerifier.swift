import Foundation
import JSON
import Logging
import Primitives
import Synchronization
import TransportSecurity

/// Verifies OAuth 2 bearer tokens in JWT form, following RFC 8725.
package final class BearerVerifier: Sendable {
    package struct Settings: Sendable {
        package var keySet: KeySetSource
        package var issuer: String
        package var audience: String
        /// PEM file of the CAs for an https key set; nil for the system's.
        package var trustedCAFile: String?

        package init(
            keySet: KeySetSource, issuer: String, audience: String, trustedCAFile: String? = nil
        ) {
            self.keySet = keySet
            self.issuer = issuer
            self.audience = audience
            self.trustedCAFile = trustedCAFile
        }
    }

    /// A longer token is refused.
    package static let tokenBytesMax = 16 << 10

    private let settings: Settings
    private let loader: KeySetLoader
    private let cache = Mutex(TokenCache())

    /// Blocks: reads the files.
    ///
    /// - Parameter clock: times the reloads of the key set.
    package init(
        _ settings: Settings, logger: Logger,
        clock: @escaping @Sendable () -> ContinuousClock.Instant = { .now }
    ) throws(BearerError) {
        self.settings = settings
        if let file = settings.trustedCAFile {
            do {
                _ = try ClientSecurity(
                    authorities: file, certificate: nil, protocols: [], logger: logger)
            } catch {
                throw BearerError("cannot use the key set's CA file: \(error)")
            }
        }
        do {
            loader = try KeySetLoader(
                settings.keySet, authorities: settings.trustedCAFile, logger: logger, clock: clock)
        } catch {
            throw BearerError("cannot use the key set \(settings.keySet): \(error)")
        }
    }

    /// - Parameters:
    ///   - base: the name of the keyspace of the FHIR base that the token must be for.
    ///   - now: seconds since 1970; nil for this machine's clock.
    package func verify(_ token: String, base: String = "fhir", now: Double? = nil) async
        -> Result<VerifiedToken, BearerError>
    {
        do throws(BearerError) {
            let verified = try await verified(token, base: base)
            try verified.checkPeriod(at: now ?? Date().timeIntervalSince1970)
            return .success(verified)
        } catch {
            return .failure(error)
        }
    }

    private func verified(_ token: String, base: String) async throws(BearerError) -> VerifiedToken
    {
        guard token.utf8.count <= Self.tokenBytesMax else {
            throw BearerError("The token is longer than \(Self.tokenBytesMax) bytes")
        }
        guard var keys = await loader.keys() else {
            throw BearerError(
                "The identity provider's keys could not be loaded; the server's log has the cause",
                isUnavailable: true)
        }
        // A keyspace's name has no space, so no token can pose as an entry for another base.
        let entry = "\(base) \(token)"
        if let known = cache.withLock({ $0.find(entry, generation: keys.generation) }) {
            return known
        }
        let parts = Array(token.utf8).split(
            separator: UInt8(ascii: "."), omittingEmptySubsequences: false)
        guard parts.count == 3, let header = Self.object(parts[0]),
            let claims = Self.object(parts[1]),
            let signature = Base64.url.decode(parts[2])
        else { throw BearerError("The token is not a signed JWT") }
        guard let algorithm = header["alg"]?.string.flatMap(KeySet.Algorithm.init) else {
            throw BearerError("The token's algorithm must be one of \(KeySet.Algorithm.names)")
        }
        // RFC 7515 §4.1.11. Keys that the header offers (jwk, jku, x5c, x5u) are never used.
        guard header["crit"] == nil else {
            throw BearerError("The token has critical header parameters, which are not supported")
        }
        let id = header["kid"]?.string
        if keys.set.keys(id: id, algorithm: algorithm).isEmpty {
            keys = await loader.keys(isKeyMissing: true) ?? keys
        }
        let candidates = keys.set.keys(id: id, algorithm: algorithm)
        let message = Bytes(token.utf8.dropLast(parts[2].count + 1))
        for key in candidates
        where KeySet.isSigned(message, signature: signature, by: key, with: algorithm) {
            let verified = try VerifiedToken(
                claims: claims, issuer: settings.issuer, audience: settings.audience, base: base)
            cache.withLock { $0.add(verified, text: entry, generation: keys.generation) }
            return verified
        }
        throw BearerError(
            candidates.isEmpty
                ? "The key set has no key for the token's kid and algorithm"
                : "The token's signature is wrong")
    }

    private static func object(_ encoded: ArraySlice<UInt8>) -> JSONValue? {
        guard let bytes = Base64.url.decode(encoded), let json = try? JSONParser.parse(bytes),
            json.object != nil
        else { return nil }
        return json
    }
}
