import AccessModel
import ArgumentParser
import BearerTokens
import FHIRServer

/// The flags that name the identity providers of the FHIR API (docs/reference/fhir-access.md).
struct FHIRTokenOptions: ParsableArguments {
    @Option(
        help: "File or https URL of the JSON Web Key Set that signs FHIR access tokens.",
        transform: { text in
            do { return try KeySetSource(text) } catch { throw ValidationError("\(error)") }
        })
    var fhirJwks: KeySetSource?
    @Option(help: "PEM file of the CAs for an https --fhir-jwks. (default: the system's)")
    var fhirJwksTrustedCaFile: String?
    @Option(help: "The iss claim that FHIR access tokens must have.")
    var fhirIssuer: String?
    @Option(help: "The aud claim that FHIR access tokens must have, usually the FHIR base URL.")
    var fhirAudience: String?
    @Option(
        help:
            "YAML file of further identity providers, each with its key set, audiences, claim names and allowed scopes.",
        transform: { path in
            do { return try Issuer.read(file: path) } catch { throw ValidationError("\(error)") }
        })
    var fhirIssuersFile: [Issuer]?
    @Option(
        help: "The identity provider's authorization URL, for .well-known/smart-configuration.",
        transform: endpoint)
    var fhirAuthorizationEndpoint: String?
    @Option(
        help: "The identity provider's token URL, for .well-known/smart-configuration.",
        transform: endpoint)
    var fhirTokenEndpoint: String?
    @Option(
        help:
            "The identity provider's SMART capabilities, separated by commas, such as launch-standalone,client-public."
    )
    var fhirSmartCapabilities: String?

    func validate() throws {
        guard fhirJwks == nil else {
            guard fhirIssuer?.isEmpty == false, fhirAudience?.isEmpty == false else {
                throw ValidationError("--fhir-jwks needs --fhir-issuer and --fhir-audience")
            }
            return
        }
        let dependent = [
            ("--fhir-jwks-trusted-ca-file", fhirJwksTrustedCaFile), ("--fhir-issuer", fhirIssuer),
            ("--fhir-audience", fhirAudience),
        ]
        let discovery = [
            ("--fhir-token-endpoint", fhirTokenEndpoint),
            ("--fhir-authorization-endpoint", fhirAuthorizationEndpoint),
            ("--fhir-smart-capabilities", fhirSmartCapabilities),
        ]
        if let flag = (dependent + (issuers.isEmpty ? discovery : [])).first(where: { $0.1 != nil }
        )?.0 {
            throw ValidationError("\(flag) needs --fhir-jwks")
        }
    }

    /// The discovery flags describe the first.
    var issuers: [Issuer] {
        var all: [Issuer] = fhirIssuersFile ?? []
        if let fhirJwks, let fhirIssuer {
            let own = Issuer(
                keySet: fhirJwks, issuer: fhirIssuer, audience: fhirAudience,
                trustedCAFile: fhirJwksTrustedCaFile)
            all.insert(own, at: 0)
        }
        guard let first = all.first else { return [] }
        all[0].authorizationEndpoint = first.authorizationEndpoint ?? fhirAuthorizationEndpoint
        all[0].tokenEndpoint = first.tokenEndpoint ?? fhirTokenEndpoint
        all[0].capabilities += (fhirSmartCapabilities ?? "").split { $0 == "," || $0 == " " }.map(
            String.init)
        return all
    }

    func advertise(in settings: inout FHIRServerSettings) {
        settings.smart = smartConfiguration(of: nil)
        for base in issuers.flatMap(\.audiences.keys) {
            settings.smartByBase[base] = smartConfiguration(of: base)
        }
    }

    private func smartConfiguration(of base: String?) -> SMARTConfiguration? {
        guard let issuer = Issuer.advertised(for: base, among: issuers) else { return nil }
        var smart = SMARTConfiguration()
        smart.authorizationEndpoint = issuer.authorizationEndpoint
        smart.tokenEndpoint = issuer.tokenEndpoint
        (smart.issuer, smart.capabilities) = (issuer.identifier, issuer.capabilities)
        smart.scopes = issuer.limit?.narrowing(smart.scopes) ?? smart.scopes
        // The document is public, and a query may hold a secret.
        if case .url(let url) = issuer.keySet, !url.contains("?") { smart.keySetURL = url }
        return smart
    }
}

@Sendable private func endpoint(_ text: String) throws -> String {
    guard KeySetSource.isProtected(url: text) else {
        throw ValidationError("expected an https URL, or an http URL on loopback")
    }
    return text
}
