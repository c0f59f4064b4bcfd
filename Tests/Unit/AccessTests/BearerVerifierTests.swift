import AccessModel
import Foundation
import JSON
import Logging
import Primitives
import Synchronization
import Testing

@testable import BearerTokens

/// With tokens of `LocalIssuer`. Tests/Process/Security/fhir_access_test.py covers the other algorithms and key sets by URL.
@Suite struct BearerVerifierTests {
    /// A key set in a temporary file, and a clock that the test advances.
    private final class Provider: Sendable {
        let path = NSTemporaryDirectory() + "jwks-\(UUID())"
        private let now = Mutex(ContinuousClock.now)

        deinit { unlink(path) }

        func publish(_ bytes: [UInt8], after delay: Duration = .seconds(5)) throws {
            try Data(bytes).write(to: URL(fileURLWithPath: path))
            now.withLock { $0 += delay }
        }

        func verifier() throws -> BearerVerifier {
            try BearerVerifier(
                [.init(keySet: .file(path), issuer: "i", audience: "a")],
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() },
                clock: { self.now.withLock { $0 } })
        }
    }

    private func token(_ key: LocalIssuer, issuer: String = "i", audience: String = "a")
        async throws -> String
    {
        try key.token(
            .init(
                issuer: issuer, audience: audience, subject: "s", scope: "patient/*.rs",
                patient: "ada", expiry: 1_000))
    }

    private func verdict(_ verifier: BearerVerifier, _ token: String, at now: Double = 0) async
        -> String
    {
        switch await verifier.verify(token, now: now) {
        case .success(let verified): verified.actor
        case .failure(let error): error.description
        }
    }

    @Test(arguments: [
        ("https://spine.example/fhir", "https://spine.example/fhir-eps"),
        ("https://spine.example/a/fhir/", "https://spine.example/a/fhir-eps"),
        ("https://fhir", "https://fhir/fhir-eps"), ("urn:spine:fhir", "urn:spine:fhir/fhir-eps"),
    ])
    func aBaseHasItsOwnAudience(configured: String, expected: String) {
        #expect(Audience.of(base: "fhir-eps", configured: configured) == expected)
        #expect(Audience.of(base: "fhir", configured: configured) == configured)
    }

    @Test func aCachedTokenIsValidForItsOwnBaseOnly() async throws {
        let (provider, key) = try (Provider(), LocalIssuer())
        try provider.publish(key.keySet)
        let (verifier, good) = (
            try provider.verifier(), try await token(key, audience: "a/fhir-eps")
        )
        _ = try await verifier.verify(good, base: "fhir-eps", now: 0).get()
        for (text, base) in [(good, "fhir"), (good, "fhir-ers"), ("fhir-eps " + good, "fhir")] {
            #expect((try? await verifier.verify(text, base: base, now: 0).get()) == nil)
        }
    }

    @Test func signatureIssuerAudienceAndExpiryAreChecked() async throws {
        let (provider, key) = try (Provider(), LocalIssuer())
        try provider.publish([0xEF, 0xBB, 0xBF] + key.keySet + [0x0D, 0x0A])
        let (verifier, good) = (try provider.verifier(), try await token(key))
        #expect(
            try await verifier.verify(good, now: 1_029).get().grant
                == SMARTGrant(scope: "patient/*.rs", patient: "ada"))
        // It is cached by now.
        #expect(await verdict(verifier, good, at: 1_030) == "The token has expired")

        let parts = good.split(separator: ".")
        let other = try await token(key, issuer: "j")
        func encoded(_ text: String) -> String {
            Base64.url.encode(Array(text.utf8))
        }
        let cases = [
            (other, "(iss)"), (try await token(key, audience: "b"), "(aud)"),
            (try await token(LocalIssuer()), "no key"),
            ("\(parts[0]).\(parts[1]).\(other.split(separator: ".")[2])", "signature is wrong"),
            ("\(parts[0]).\(parts[1]).", "signature is wrong"),
            ("\(parts[0]).\(parts[1])", "not a signed JWT"),
            (encoded(#"{"alg":"none"}"#) + ".\(parts[1]).", "algorithm must be"),
            (encoded(#"{"alg":"RS256"}"#) + ".\(parts[1]).\(parts[2])", "no key"),
            (encoded(#"{"alg":"ES256","crit":["b64"]}"#) + ".\(parts[1]).\(parts[2])", "critical"),
            (String(repeating: "a", count: 20_000), "longer than"), ("", "not a signed JWT"),
        ]
        for (token, cause) in cases {
            #expect(await verdict(verifier, token).contains(cause), "\(cause)")
        }
    }

    @Test func keysThatAnyoneCouldSignForAreSkipped() throws {
        func count(_ members: String) throws -> Int {
            try KeySet(Array(#"{"keys":[{\#(members)}]}"#.utf8)).keys.count
        }
        func rsa(bytes: Int, exponent: String) -> String {
            let modulus = Base64.url.encode([UInt8](repeating: 0xFF, count: bytes))
            return #""kty":"RSA","n":"\#(modulus)","e":"\#(exponent)""#
        }
        #expect(try count(rsa(bytes: 256, exponent: "AQAB")) == 1)
        #expect(try count(rsa(bytes: 255, exponent: "AQAB")) == 0)
        for exponent in ["AQ", "Ag", "", "!"] {
            #expect(try count(rsa(bytes: 256, exponent: exponent)) == 0, "\(exponent)")
        }
        let offCurve = Base64.url.encode([UInt8](repeating: 1, count: 32))
        #expect(try count(#""kty":"EC","crv":"P-256","x":"\#(offCurve)","y":"\#(offCurve)""#) == 0)
    }

    @Test(
        arguments: [
            (#""sub":"s","exp":1,"scp":["user/*.r","openid"]"#, "jwt:s user/*.r"),
            (
                #""client_id":"c","exp":1.5,"scope":"patient/*.r","patient":"Patient/p""#,
                "jwt:c patient/*.r p"
            ),
            (#""sub":"s","exp":1,"scope":"patient/*.r""#, "jwt:s"),
            (#""sub":"s""#, nil), (#""sub":"s","exp":"1""#, nil), (#""sub":"s","exp":1e999"#, nil),
            (#""exp":1"#, nil), (#""sub":"s","exp":1,"cnf":{"jkt":"k"}"#, nil),
            (#""sub":"s","exp":1,"cnf":{"x5t#S256":"c"}"#, nil),
            (#""sub":"s","exp":1,"cnf":{}"#, nil),
            (#""sub":"a\nb","exp":1"#, nil), (#""sub":"s","exp":1,"patient":"a,b""#, nil),
            (#""sub":"s","exp":1,"patient":7"#, nil), (#""sub":"s","exp":99,"nbf":31"#, nil),
        ] as [(String, String?)])
    func claimsAreReadStrictly(members: String, expected: String?) throws {
        let claims = try JSONParser.parse(Array(#"{"iss":"i","aud":["x","a"],\#(members)}"#.utf8))
        let token = try? VerifiedToken(
            claims: claims, issuer: Issuer(keySet: .file(""), issuer: "i", audience: "a"))
        let summary = token.flatMap { token -> String? in
            guard (try? token.checkPeriod(at: 0)) != nil else { return nil }
            let words: [String?] = [
                token.actor, token.grant.scopes.first?.description, token.grant.patient,
            ]
            return words.compactMap(\.self).joined(separator: " ")
        }
        #expect(summary == expected)
    }

    @Test func rotationEndsCachedTokensAndABrokenFileDoesNot() async throws {
        let (provider, old, new) = try (Provider(), LocalIssuer(), LocalIssuer())
        try provider.publish(old.keySet)
        let (verifier, first, second) = (
            try provider.verifier(), try await token(old), try await token(new)
        )
        #expect(await verdict(verifier, first) == "jwt:s")
        try provider.publish(new.keySet, after: .zero)
        #expect(await verdict(verifier, second).contains("no key"), "reloads are rate-limited")
        try provider.publish(new.keySet)
        #expect(await verdict(verifier, first).contains("no key"))
        #expect(await verdict(verifier, second) == "jwt:s")
        try provider.publish(Array("{".utf8))
        #expect(await verdict(verifier, second) == "jwt:s")
        for sample in [#"failing{issuer="default"} 1"#, #"valid_seconds{issuer="default"} 3595"#] {
            #expect(verifier.metrics().contains(sample))
        }
        try provider.publish(Array("{".utf8), after: .seconds(3_600))
        #expect(await verdict(verifier, second).contains("could not be loaded"))
        try provider.publish(new.keySet)
        #expect(await verdict(verifier, second) == "jwt:s")
        try provider.publish(Array(#"{"keys":[]}"#.utf8))
        #expect(await verdict(verifier, second).contains("no key"))
    }

    @Test(arguments: [
        ("-----BEGIN", "not JSON"), ("{}", "no array"),
        (#"{"keys":[{"kty":"oct","k":"AA"}]}"#, "neither RSA"),
        (#"{"keys":[{"kty":"RSA","n":"AQAB","e":"AQAB"}]}"#, "2048"),
        (#"{"keys":[{"d":"AA"}]}"#, "private key"),
        (#"{"keys":[{"use":"enc"}]}"#, "not for signatures"),
        (#"{"keys":[{"kty":"EC","crv":"P-256","x":"","y":""}]}"#, "malformed"),
    ])
    func anUnusableKeySetNamesItsFault(text: String, cause: String) throws {
        let provider = Provider()
        try provider.publish(Array(text.utf8))
        let error = #expect(throws: BearerError.self) { try provider.verifier() }
        #expect(error?.description.contains(cause) == true, "\(error?.description ?? "")")
    }

    @Test func aTokenIsKnownOnlyWhereVerifyWouldAcceptIt() async throws {
        let (provider, key) = (Provider(), try LocalIssuer())
        try provider.publish(key.keySet)
        let (verifier, text) = (try provider.verifier(), try await token(key))
        #expect(verifier.known(text, base: "fhir", now: 0) == nil)
        let verified: VerifiedToken = try await verifier.verify(text, now: 0).get()
        #expect(verifier.known(text, base: "fhir", now: 0) == verified)
        #expect(verifier.known(text, base: "other", now: 0) == nil)
        #expect(verifier.known(text, base: "fhir", now: 2_000) == nil)
        #expect(verifier.known("f" + text.dropFirst(), base: "fhir", now: 0) == nil)
        try provider.publish(LocalIssuer().keySet)
        #expect(verifier.known(text, base: "fhir", now: 0) == nil)
        _ = await verifier.verify(text, now: 0)
        #expect(verifier.known(text, base: "fhir", now: 0) == nil)
    }

    @Test func aKeySetURLNeedsTLSOrLoopback() {
        for url in [
            "https://id.example/k", "http://localhost:1/k", "http://127.0.0.1/k",
            "http://[::1]:1/k",
        ] {
            #expect(KeySetSource.isProtected(url: url), "\(url)")
        }
        for url in [
            "http://id.example/k", "http://127.0.0.1.example/k", "https://a:b@id.example",
            "ftp://localhost/k",
        ] {
            #expect(throws: BearerError.self) { try KeySetSource(url) }
        }
    }

    @Test func theCacheIsBoundedAndKeepsTokensInUse() throws {
        let token = try VerifiedToken(
            claims: ["iss": "i", "aud": "a", "sub": "s", "exp": 1],
            issuer: Issuer(keySet: .file(""), issuer: "i", audience: "a"))
        var cache = TokenCache(bytesMax: 40)
        cache.add(token, text: "busy", generation: 2)
        for number in 1_000..<1_100 {
            cache.add(token, text: "\(number)", generation: 2)
            #expect(cache.find("busy", generation: 2) == token)
        }
        #expect(cache.find("1080", generation: 2) == nil)
        cache.add(token, text: "late", generation: 1)
        #expect(cache.find("late", generation: 2) == nil)
        #expect(cache.find("busy", generation: 3) == nil)
    }
}
