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

    var issuers: [Issuer] {
        guard let fhirJwks, let fhirIssuer else { return fhirIssuersFile ?? [] }
        return [
            Issuer(
                keySet: fhirJwks, issuer: fhirIssuer, audience: fhirAudience,
                trustedCAFile: fhirJwksTrustedCaFile)
        ] + (fhirIssuersFile ?? [])
    }

    /// SMART's document has room for one provider.
    var smartConfiguration: SMARTConfiguration? {
        guard let first = issuers.first else { return nil }
        var smart = SMARTConfiguration()
        smart.authorizationEndpoint = fhirAuthorizationEndpoint
        smart.tokenEndpoint = fhirTokenEndpoint
        smart.issuer = first.identifier
        smart.capabilities = (fhirSmartCapabilities ?? "").split { $0 == "," || $0 == " " }.map(
            String.init)
        // The document is public, and a query may hold a secret.
        if case .url(let url) = first.keySet, !url.contains("?") { smart.keySetURL = url }
        return smart
    }
}

@Sendable private func endpoint(_ text: String) throws -> String {
    guard KeySetSource.isProtected(url: text) else {
        throw ValidationError("expected an https URL, or an http URL on loopback")
    }
    return text
}
