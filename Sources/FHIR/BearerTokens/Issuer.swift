import AccessModel
import JSON

/// One identity provider, and how its claims are read (docs/reference/identity-providers.md).
package struct Issuer: Sendable {
    /// The issuer of `--fhir-issuer`. Its actors have no prefix.
    static let defaultName = "default"

    package internal(set) var name: String = Self.defaultName
    /// The claim `iss`.
    package let identifier: String
    package let keySet: KeySetSource
    /// PEM file of the CAs for an https key set; nil for the system's.
    let trustedCAFile: String?
    /// `--fhir-audience`, from which that of every base follows.
    let audience: String?
    /// Otherwise, by base.
    package internal(set) var audiences: [String: [String]] = [:]
    /// The first that a token has counts.
    var subjectClaims: [String] = ["sub", "client_id"]
    var clientClaims: [String] = ["client_id", "azp", "appid"]
    var userClaims: [String] = ["fhirUser"]
    var nameClaims: [String] = ["name"]
    /// CIS2's ID token has this one.
    var roleClaims: [String] = ["selected_roleid"]
    var organisationClaims: [String] = []
    /// They add up. nil for `scope`, or else `scp`.
    var scopeClaims: [String]?
    var patientClaim = "patient"
    var namesPatientByNumber = false
    /// The values of which each claim must have one. A final `*` stands for any text.
    var required: [(claim: String, values: [String])] = []
    var forbidden: [String] = []
    /// Scopes for every token.
    var granted: [String] = []
    /// Scopes for a word of the scope claims.
    var roles: [String: [String]] = [:]
    /// The cluster's roles for a word of the scope claims, on the records API.
    var recordsRoles: [String: [String]] = [:]
    /// nil for the flags, whose tokens count as they are spelled.
    package internal(set) var limit: ScopeLimit?
    /// For SMART's discovery.
    package var authorizationEndpoint, tokenEndpoint: String?
    package var capabilities: [String] = []

    package init(
        keySet: KeySetSource, issuer: String, audience: String?, trustedCAFile: String? = nil
    ) {
        (self.keySet, identifier, self.audience, self.trustedCAFile) = (
            keySet, issuer, audience, trustedCAFile
        )
    }

    /// Two providers may give the same subject to different people.
    var actorPrefix: String { name == Self.defaultName ? "jwt:" : "jwt:\(name):" }

    /// Empty if the base takes no tokens of this issuer.
    func audiences(of base: String) -> [String] {
        guard let audience, base != Audience.records else { return audiences[base] ?? [] }
        return [Audience.of(base: base, configured: audience)]
    }

    /// SMART's discovery has one provider for a base: the first with endpoints, or else the first. One that names the
    /// base comes before that of the flags, which serves every base but names only the built-in one.
    ///
    /// - Parameter base: nil for a base that no issuer names.
    package static func advertised(for base: String?, among issuers: [Issuer]) -> Issuer? {
        let serving: [Issuer] =
            issuers.filter { $0.audience == nil ? $0.audiences[base ?? ""] != nil : base == "fhir" }
            + issuers.filter { $0.audience != nil }
        return serving.first { $0.tokenEndpoint ?? $0.authorizationEndpoint != nil }
            ?? serving.first
    }

    func checkConditions(_ claims: JSONValue, base: String) throws(BearerError) {
        guard claims["iss"] == .string(identifier) else { throw .unknownIssuer }
        let expected = audiences(of: base)
        let isBase: Bool = base != Audience.records
        guard !expected.isEmpty else {
            throw BearerError(
                "Issuer \(name) has no audience for the \(isBase ? "base \(base)" : "records API")")
        }
        guard
            (claims["aud"]?.array ?? [claims["aud"] ?? .null]).contains(where: {
                $0.string.map(expected.contains) == true
            })
        else {
            throw BearerError(
                expected[0] == audience
                    ? "The token's audience (aud) is not this server's --fhir-audience"
                    : "The token's audience (aud) is not \(isBase ? "this base" : "the records API")'s, \(expected.joined(separator: " or "))"
            )
        }
        for (claim, patterns) in required {
            let isMet = Self.texts(Self.claim(claim, in: claims)).contains { value in
                patterns.contains {
                    $0.hasSuffix("*") ? value.hasPrefix($0.dropLast()) : value == $0
                }
            }
            guard isMet else {
                throw BearerError(
                    "A token of issuer \(name) needs the claim \(claim)"
                        + (patterns == ["*"]
                            ? "" : " with the value \(patterns.joined(separator: " or "))")
                )
            }
        }
        for claim in forbidden where Self.claim(claim, in: claims) != nil {
            throw BearerError("A token of issuer \(name) must not have the claim \(claim)")
        }
    }

    /// The words of the scope claims.
    func words(in claims: JSONValue) -> [String] {
        let values: [JSONValue?] =
            scopeClaims?.map { Self.claim($0, in: claims) } ?? [
                claims[present: "scope"] ?? claims["scp"]
            ]
        // An element of an array is one word, since the name of a role may have spaces.
        return values.flatMap { value -> [String] in
            value?.string?.utf8.split(separator: 0x20).map { String(decoding: $0, as: UTF8.self) }
                ?? Self.texts(value)
        }
    }

    /// Separated by spaces.
    func scopes(in claims: JSONValue) -> String {
        let words: [String] = words(in: claims)
        guard let limit else { return words.joined(separator: " ") }
        return limit.narrowing(
            granted + words.flatMap { roles[$0] ?? [ScopeLimit.standardSpelling(of: $0)] }
        ).joined(separator: " ")
    }

    /// Dots lead into objects, but may also be part of a member's name, as in a URL.
    static func claim(_ path: String, in claims: JSONValue) -> JSONValue? {
        if let whole = claims[present: path] { return whole }
        for dot in path.indices where path[dot] == "." {
            if let inner = claims[String(path[..<dot])],
                let found = claim(String(path[dot...].dropFirst()), in: inner)
            {
                return found
            }
        }
        return nil
    }

    /// Providers differ in whether they quote numbers and Booleans.
    static func texts(_ value: JSONValue?) -> [String] {
        (value?.array ?? [value ?? .null]).filter {
            $0 != .null && $0.object == nil && $0.array == nil
        }
        .map { $0.string ?? String(decoding: $0.serialized(), as: UTF8.self) }
    }
}
