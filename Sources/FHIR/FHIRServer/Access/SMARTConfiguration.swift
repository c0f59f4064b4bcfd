import FHIRDatabase
import JSON

/// Tells clients about the external authorization server (SMART App Launch 2, "Conformance").
package struct SMARTConfiguration: Sendable {
    package var authorizationEndpoint: String?
    package var tokenEndpoint: String?
    /// The authorization server's capabilities, such as `launch-standalone`.
    package var capabilities: [String] = []
    package var scopes: [String] = ["system/*.cruds", "user/*.cruds", "patient/*.cruds"]
    package var issuer: String?
    package var keySetURL: String?

    package init() {}

    private static let enforced = [
        "permission-patient", "permission-user", "permission-v1", "permission-v2",
    ]

    /// The body of `.well-known/smart-configuration`.
    var document: JSONValue {
        var document = JSONObject()
        // SMART has the issuer omitted without this capability.
        if capabilities.contains("sso-openid-connect") {
            document["issuer"] = issuer.map(JSONValue.string)
        }
        document["jwks_uri"] = keySetURL.map(JSONValue.string)
        document["authorization_endpoint"] = authorizationEndpoint.map(JSONValue.string)
        document["token_endpoint"] = tokenEndpoint.map(JSONValue.string)
        document["grant_types_supported"] =
            authorizationEndpoint == nil
            ? ["client_credentials"] : ["authorization_code", "client_credentials"]
        document["scopes_supported"] = .array(scopes.map(JSONValue.string))
        document["code_challenge_methods_supported"] = ["S256"]
        document["capabilities"] = .array(
            Set(Self.enforced + capabilities).sorted().map(JSONValue.string))
        return .object(document)
    }

    /// Adds the members of `CapabilityStatement.rest.security` that SMART 1 clients look for.
    func describe(in security: inout JSONObject) {
        let endpoints = [("authorize", authorizationEndpoint), ("token", tokenEndpoint)].compactMap
        {
            name, url in url.map { ["url": .string(name), "valueUri": .string($0)] as JSONValue }
        }
        if !endpoints.isEmpty {
            let uris: JSONValue = [
                "url": "http://fhir-registry.smarthealthit.org/StructureDefinition/oauth-uris",
                "extension": .array(endpoints),
            ]
            security["extension"] = [uris]
        }
        let coding: JSONValue = [
            "system": "http://terminology.hl7.org/CodeSystem/restful-security-service",
            "code": "SMART-on-FHIR",
        ]
        security["service"] = [["coding": [coding]]]
    }
}

extension FHIRService {
    var smart: SMARTConfiguration? { settings.smartByBase[db.mount] ?? settings.smart }

    func smartConfiguration() throws(FHIRFailure) -> FHIRAnswer {
        guard let smart else {
            throw FHIRFailure(
                404, .notSupported,
                "This base accepts no SMART tokens: the server has no --fhir-jwks, and no issuer in --fhir-issuers-file names the base"
            )
        }
        var answer = FHIRAnswer(status: 200, body: smart.document)
        answer.contentType = "application/json"
        return answer
    }
}
