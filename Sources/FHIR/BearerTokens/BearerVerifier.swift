import Foundation
import JSON
import Logging
import Primitives
import Synchronization
import OutgoingHTTP

/// Verifies OAuth 2 bearer tokens in JWT form, following RFC 8725.
package final class BearerVerifier: Sendable {
    private final class Provider: Sendable {
        let issuer: Issuer
        let loader: KeySetLoader
        let cache = Mutex(TokenCache())

        init(_ issuer: Issuer, _ loader: KeySetLoader) {
            (self.issuer, self.loader) = (issuer, loader)
        }
    }

    /// A longer token is refused.
    package static let tokenBytesMax = 16 << 10

    private let providers: [Provider]

    /// Blocks: reads the files.
    ///
    /// - Parameter clock: times the reloads of the key set.
    package init(
        _ issuers: [Issuer], logger: Logger,
        clock: @escaping @Sendable () -> ContinuousClock.Instant = { .now }
    ) throws(BearerError) {
        for (index, issuer) in issuers.enumerated() {
            guard
                let other = issuers[..<index].first(where: {
                    $0.name == issuer.name || $0.identifier == issuer.identifier
                })
            else { continue }
            throw BearerError(
                "issuers \(other.name) and \(issuer.name) have the same name or iss; that of --fhir-issuer is named default"
            )
        }
        providers = try issuers.map { issuer throws(BearerError) in
            if let file = issuer.trustedCAFile {
                do { try OutgoingClient.load(authorities: file) } catch {
                    throw BearerError("cannot use the key set's CA file: \(error)")
                }
            }
            do {
                return Provider(
                    issuer,
                    try KeySetLoader(
                        issuer.keySet, authorities: issuer.trustedCAFile, logger: logger,
                        clock: clock))
            } catch {
                throw BearerError("cannot use the key set \(issuer.keySet): \(error)")
            }
        }
    }

    /// Until the task is cancelled. An idle member then has current keys when a provider fails, and reports that.
    package func keepKeysCurrent() async {
        await withDiscardingTaskGroup { group in
            for provider in providers {
                group.addTask {
                    repeat {
                        _ = await provider.loader.keys()
                    } while (try? await Task.sleep(for: .seconds(5))) != nil
                }
            }
        }
    }

    /// In Prometheus's text format.
    package func metrics() -> String {
        let states = providers.map {
            (label: "issuer=\"\($0.issuer.name)\"", health: $0.loader.health)
        }
        return MetricLine.text([
            MetricLine(
                name: "spine_token_keys_failing",
                help: "1 while the issuer's key set cannot be loaded, or has no usable key.",
                type: "gauge",
                samples: states.map { ($0.label, $0.health.isFailing ? "1" : "0") }),
            MetricLine(
                name: "spine_token_keys_valid_seconds",
                help: "Time until the cached keys expire, unless they are loaded again.",
                type: "gauge",
                samples: states.map { ($0.label, "\($0.health.validFor.components.seconds)") }),
        ])
    }

    /// Whether the issuer of an actor's tokens may still serve the base.
    package func knows(actor: String, base: String) -> Bool {
        provider(ofActor: actor)?.issuer.audiences(of: base).isEmpty == false
    }

    private func provider(ofActor actor: String) -> Provider? {
        providers.filter { actor.utf8.starts(with: $0.issuer.actorPrefix.utf8) }.max {
            $0.issuer.actorPrefix.count < $1.issuer.actorPrefix.count
        }
    }

    /// nil if only the token's claims can tell.
    private func knownProvider(of token: String, base: String) -> Provider? {
        providers.count == 1
            ? providers[0]
            : providers.first { $0.cache.withLock { $0.contains(token, base: base) } }
    }

    /// The unverified claim only chooses the keys, so no provider can sign for another.
    private func provider(of token: String, base: String) throws(BearerError) -> Provider {
        if let known = knownProvider(of: token, base: base) { return known }
        guard
            let claims = Array(token.utf8).split(separator: UInt8(ascii: ".")).dropFirst().first
                .flatMap(Self.object)
        else {
            throw BearerError("The token is not a signed JWT")
        }
        guard let named = providers.first(where: { claims["iss"] == .string($0.issuer.identifier) })
        else { throw .unknownIssuer }
        return named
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

    /// `verify` for a token that it has accepted before with the current keys; nil if `verify` must decide.
    package func known(_ token: String, base: String, now: Double? = nil) -> VerifiedToken? {
        guard let provider = knownProvider(of: token, base: base),
            let generation = provider.loader.currentGeneration(),
            let known = provider.cache.withLock({
                $0.find(token, base: base, generation: generation)
            }),
            (try? known.checkPeriod(at: now ?? Date().timeIntervalSince1970)) != nil
        else { return nil }
        return known
    }

    private func verified(_ token: String, base: String) async throws(BearerError) -> VerifiedToken
    {
        guard token.utf8.count <= Self.tokenBytesMax else {
            throw BearerError("The token is longer than \(Self.tokenBytesMax) bytes")
        }
        let provider = try provider(of: token, base: base)
        guard var keys = await provider.loader.keys() else {
            throw BearerError(
                "The identity provider's keys could not be loaded; the server's log has the cause",
                isUnavailable: true)
        }
        if let known = provider.cache.withLock({
            $0.find(token, base: base, generation: keys.generation)
        }) {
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
        guard header[present: "crit"] == nil else {
            throw BearerError("The token has critical header parameters, which are not supported")
        }
        let id = header["kid"]?.string
        if keys.set.keys(id: id, algorithm: algorithm).isEmpty {
            keys = await provider.loader.keys(isKeyMissing: true) ?? keys
        }
        let candidates = keys.set.keys(id: id, algorithm: algorithm)
        let message = Bytes(token.utf8.dropLast(parts[2].count + 1))
        for key in candidates
        where KeySet.isSigned(message, signature: signature, by: key, with: algorithm) {
            let verified = try VerifiedToken(
                claims: claims, issuer: provider.issuer, base: base)
            guard self.provider(ofActor: verified.actor) === provider else {
                throw BearerError("The token's subject starts with the name of another issuer")
            }
            provider.cache.withLock {
                $0.add(verified, text: token, base: base, generation: keys.generation)
            }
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
