import Cryptography
import Foundation
import NIOHTTP1
import OutgoingHTTP
import Primitives
import Threading
import XMLReading

/// Asks AWS STS for the temporary credentials of a role.
struct RoleRequest {
    enum Proof {
        case webIdentity(token: String)
        case credentials(AWSCredentials)
    }

    let role: String
    /// Named as in a profile.
    let settings: [String: String]
    let proof: Proof

    func send(_ environment: AWSEnvironment, region: String) async throws -> AWSCredentials {
        var form: [String: String] = [
            "Version": "2011-06-15", "RoleArn": role,
            "RoleSessionName": settings["role_session_name"] ?? "spine-backup",
        ]
        form["DurationSeconds"] = settings["duration_seconds"]
        let action: String
        let secrets: [String]
        switch proof {
        case .webIdentity(let token):
            (action, form["WebIdentityToken"]) = ("AssumeRoleWithWebIdentity", token)
            secrets = [token]
        case .credentials(let source):
            secrets = source.sentSecrets
            (action, form["ExternalId"]) = ("AssumeRole", settings["external_id"])
        }
        form["Action"] = action
        let body = Bytes(RequestSigner.canonical(query: form).utf8)
        let url = try environment.endpoint(of: "STS") ?? "https://sts.\(region).amazonaws.com/"
        let response = try await HTTPExchange(
            .credentials, method: .POST, url: url, headers: try headers(url, body, region: region),
            body: body,
            timeoutSeconds: 10, authorities: environment["AWS_CA_BUNDLE"], secrets: secrets
        ).send(to: "STS", retrying: .brief)
        guard let fields = response.xml?.child(action + "Result")?.child("Credentials"),
            let found = CredentialChain.credentials(token: "SessionToken", fields.text(of:))
        else {
            throw ObjectStoreError("STS did not grant role \(role): \(AWSError(response))")
        }
        return found
    }

    private func headers(_ url: String, _ body: Bytes, region: String) throws -> [(String, String)]
    {
        let type = "application/x-www-form-urlencoded"
        guard case .credentials(let credentials) = proof else { return [("content-type", type)] }
        guard let parts = URLComponents(string: url), let host = parts.encodedHost else {
            throw ObjectStoreError("the endpoint of STS is not a URL")
        }
        return try RequestSigner(credentials: credentials, region: region, service: "sts").sign(
            method: "POST", path: parts.path.isEmpty ? "/" : parts.percentEncodedPath, query: [:],
            headers: ["content-type": type, "host": host + (parts.port.map { ":\($0)" } ?? "")],
            bodySHA256: try Crypto.sha256(body), at: UTCTime(microseconds: wallClockMicroseconds()))
    }
}
