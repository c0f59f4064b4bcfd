import FHIRCore
import AccessModel
import RecordModel
import YAMLReading

/// The file of `--fhir-issuers-file`. A mistake could widen access, so nothing in it is ignored.
extension Issuer {
    private static let countMax = 32

    /// Blocks.
    package static func read(file path: String) throws(BearerError) -> [Issuer] {
        try parse(try KeySetSource.readFile(path))
    }

    package static func parse(_ bytes: [UInt8]) throws(BearerError) -> [Issuer] {
        let document: YAMLValue
        do { document = try YAMLValue(parsing: bytes) } catch { throw BearerError("\(error)") }
        guard case .mapping(let entries) = document, 1...countMax ~= entries.count else {
            throw BearerError(
                "expected the settings of 1 to \(countMax) issuers, each under its name")
        }
        return try entries.map(Issuer.init(entry:))
    }

    private init(entry: YAMLValue.Entry) throws(BearerError) {
        guard 1...32 ~= entry.key.utf8.count,
            entry.key.allSatisfy({ $0.isASCII && ($0.isLowercase || $0.isNumber || $0 == "-") })
        else {
            throw entry.fault("an issuer's name has 1 to 32 lower-case letters, digits and hyphens")
        }
        let settings = try entry.settings([
            "issuer", "jwks", "trusted-ca-file", "audiences", "allow", "claims", "require",
            "forbid", "grant", "roles", "authorization-endpoint", "token-endpoint",
            "smart-capabilities", "records-roles",
        ])
        func needed(_ key: String) throws(BearerError) -> YAMLValue.Entry {
            guard let found = settings[key] else {
                throw entry.fault("the setting \(key) is missing")
            }
            return found
        }
        self.init(
            keySet: try needed("jwks").keySet(), issuer: try needed("issuer").text(), audience: nil,
            trustedCAFile: try settings["trusted-ca-file"]?.text())
        name = entry.key
        for base in try needed("audiences").entries() {
            guard KeyspaceID(name: base.key)?.isFHIR == true || base.key == Audience.records else {
                throw base.fault("expected a base, fhir or fhir-NAME, or else records")
            }
            audiences[base.key] = try base.texts()
        }
        if let claims = settings["claims"] { try readClaimNames(claims) }
        for claim in try settings["require"]?.entries() ?? [] {
            required.append((claim.key, try claim.texts()))
        }
        forbidden = try settings["forbid"]?.texts() ?? []
        if audiences[Audience.records] != nil || settings["records-roles"] != nil {
            try readRecordsRoles(try needed("records-roles"))
        }
        let servesFHIR: Bool = audiences.keys.contains { $0 != Audience.records }
        let allowed: YAMLValue.Entry? = servesFHIR ? try needed("allow") : settings["allow"]
        let limit = ScopeLimit(try allowed?.scopes(within: nil) ?? [])
        granted = try settings["grant"]?.scopes(within: limit) ?? []
        for role in try settings["roles"]?.entries() ?? [] {
            roles[role.key] = try role.scopes(within: limit)
        }
        self.limit = limit
        authorizationEndpoint = try settings["authorization-endpoint"]?.endpoint()
        tokenEndpoint = try settings["token-endpoint"]?.endpoint()
        capabilities = try settings["smart-capabilities"]?.texts() ?? []
    }

    private mutating func readRecordsRoles(_ entry: YAMLValue.Entry) throws(BearerError) {
        guard audiences[Audience.records] != nil else {
            throw entry.fault("the setting audiences needs an entry for records")
        }
        for word in try entry.entries() {
            guard SMARTScope(ScopeLimit.standardSpelling(of: word.key)) == nil else {
                throw word.fault("a SMART scope cannot stand for a role on keys")
            }
            let names: [String] = try word.texts()
            if let name = names.first(where: { BuiltInRole(rawValue: $0) != nil }) {
                throw word.fault("the role \(name) is built in, and only a user can have it")
            }
            recordsRoles[word.key] = names
        }
    }

    private mutating func readClaimNames(_ entry: YAMLValue.Entry) throws(BearerError) {
        let names = try entry.settings([
            "subject", "client", "user", "name", "role", "organisation", "scopes", "patient",
            "nhs-number",
        ])
        guard names["patient"] == nil || names["nhs-number"] == nil else {
            throw entry.fault("give patient or nhs-number, not both")
        }
        subjectClaims = try names["subject"]?.texts() ?? subjectClaims
        clientClaims = try names["client"]?.texts() ?? clientClaims
        userClaims = try names["user"]?.texts() ?? userClaims
        nameClaims = try names["name"]?.texts() ?? nameClaims
        roleClaims = try names["role"]?.texts() ?? roleClaims
        organisationClaims = try names["organisation"]?.texts() ?? organisationClaims
        scopeClaims = try names["scopes"]?.texts()
        patientClaim = try (names["patient"] ?? names["nhs-number"])?.text() ?? patientClaim
        namesPatientByNumber = names["nhs-number"] != nil
    }
}

extension YAMLValue.Entry {
    fileprivate func fault(_ reason: String) -> BearerError {
        BearerError("line \(line): \(key): \(reason)")
    }

    fileprivate func entries() throws(BearerError) -> [Self] {
        guard case .mapping(let entries) = value, !entries.isEmpty else {
            throw fault("expected indented lines of NAME: VALUE")
        }
        return entries
    }

    fileprivate func settings(_ known: [String]) throws(BearerError) -> [String: Self] {
        var settings: [String: Self] = [:]
        for entry in try entries() {
            guard known.contains(entry.key) else {
                throw entry.fault("expected one of \(known.joined(separator: ", "))")
            }
            settings[entry.key] = entry
        }
        return settings
    }

    fileprivate func text() throws(BearerError) -> String {
        guard case .scalar(let text) = value, !text.isEmpty else {
            throw fault("expected one value")
        }
        return text
    }

    fileprivate func texts() throws(BearerError) -> [String] {
        guard case .sequence(let items) = value, !items.isEmpty else { return [try text()] }
        return try items.map { item throws(BearerError) in
            guard case .scalar(let text) = item, !text.isEmpty else {
                throw fault("expected a list of values")
            }
            return text
        }
    }

    fileprivate func endpoint() throws(BearerError) -> String {
        let url: String = try text()
        guard KeySetSource.isProtected(url: url) else {
            throw fault("expected an https URL, or an http URL on loopback")
        }
        return url
    }

    fileprivate func keySet() throws(BearerError) -> KeySetSource {
        let location = try text()
        do { return try KeySetSource(location) } catch { throw fault("\(error)") }
    }

    /// - Parameter limit: nil for the scopes of the limit itself.
    fileprivate func scopes(within limit: ScopeLimit?) throws(BearerError) -> [String] {
        let words: [String] = try texts().flatMap { $0.split(whereSeparator: \.isWhitespace) }.map {
            ScopeLimit.standardSpelling(of: String($0))
        }
        for word in words {
            guard limit == nil ? ScopeLimit.isValid(word) : ScopeLimit.grantsSomething(word),
                SMARTScope(word)?.type.map(ResourceType.all.contains) != false
            else { throw fault("\(word) is not a scope") }
            guard limit?.narrowing([word]).isEmpty != true else {
                throw fault("\(word) is outside the setting allow")
            }
        }
        return words
    }
}
