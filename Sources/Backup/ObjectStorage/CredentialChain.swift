import TextFiles
import Foundation
import JSON
import NIOHTTP1
import OutgoingHTTP
import Primitives
import Threading
import TransportSecurity
import XMLReading

struct AWSCredentials: Equatable, Sendable, CustomStringConvertible {
    var accessKey: String
    var secretKey: String
    var sessionToken: String?
    var expiry: UTCTime?
    /// AWS goes on accepting an instance's credentials while EC2 cannot renew them ("static stability").
    var outlastsExpiry: Bool = false

    /// The secret key is never sent.
    var sentSecrets: [String] { sessionToken.map { [$0] } ?? [] }

    func isValid(at time: UTCTime) -> Bool { outlastsExpiry || expiry.map { time < $0 } ?? true }

    var description: String { "credentials of \(accessKey)" }
}

/// Finds credentials where the AWS SDKs do: the environment, a web identity token (EKS), the shared files, the
/// container endpoint (ECS, EKS Pod Identity), and instance metadata (IMDSv2).
actor CredentialChain {
    /// Credentials are fetched again after this time, so that rotated files are noticed, and this long before they
    /// expire.
    private static let refreshSeconds: Int64 = 300
    /// The least time between two refreshes of credentials that are still valid.
    private static let retrySeconds: Int64 = 10

    private let environment: AWSEnvironment
    private let region: String
    private var cached: (credentials: AWSCredentials, until: UTCTime)?
    /// Requests share one search, because the sources throttle.
    private var isSearching: Bool = false
    private var failureOfSearch: (any Error)?

    init(_ environment: AWSEnvironment, region: String) {
        self.environment = environment
        self.region = region
    }

    /// If a refresh fails, returns the cached credentials for as long as they are valid.
    func credentials(now: UTCTime = UTCTime(microseconds: wallClockMicroseconds())) async throws
        -> AWSCredentials
    {
        while true {
            if let cached, isSearching || now < cached.until, cached.credentials.isValid(at: now) {
                return cached.credentials
            }
            guard isSearching else { break }
            // Unlike the wait for a shared task, this one can be cancelled.
            try await Task.sleep(for: .milliseconds(20))
            if let failureOfSearch { throw failureOfSearch }
        }
        (isSearching, failureOfSearch) = (true, nil)
        defer { isSearching = false }
        let retry = now.adding(seconds: Self.retrySeconds)
        cached?.until = retry
        do {
            let found = try await find()
            let until = now.adding(seconds: Self.refreshSeconds)
            let early = found.expiry?.adding(seconds: -Self.refreshSeconds) ?? until
            cached = (found, max(retry, min(until, early)))
            return found
        } catch {
            try Task.checkCancellation()
            guard let cached, cached.credentials.isValid(at: now) else {
                failureOfSearch = error
                throw error
            }
            return cached.credentials
        }
    }

    func forget() { cached = nil }

    private func find() async throws -> AWSCredentials {
        if let found = try variables() { return found }
        if let found = try await webIdentity() { return found }
        if let found = try await profile(environment.profileName) { return found }
        if let found = try await container() { return found }
        if let found = try await instance() { return found }
        throw Self.notFound()
    }

    private static func notFound(_ detail: String = "") -> ObjectStoreError {
        ObjectStoreError(
            "no AWS credentials were found: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY or "
                + "AWS_PROFILE, or attach a role" + detail)
    }

    private func variables() throws -> AWSCredentials? {
        guard let accessKey = environment["AWS_ACCESS_KEY_ID"] else { return nil }
        guard let secretKey = environment["AWS_SECRET_ACCESS_KEY"] else {
            throw ObjectStoreError("AWS_ACCESS_KEY_ID is set, but AWS_SECRET_ACCESS_KEY is not")
        }
        return AWSCredentials(
            accessKey: accessKey, secretKey: secretKey,
            sessionToken: environment["AWS_SESSION_TOKEN"])
    }

    /// - Parameter dependants: the profiles that lead to this one through `source_profile`.
    private func profile(_ name: String, dependants: [String] = []) async throws -> AWSCredentials?
    {
        let settings = try await offload { [environment] in try environment.profile(name) }
        // As in botocore, a source's keys come before its role, so that a profile can be its own source.
        if settings["role_arn"] == nil || !dependants.isEmpty,
            let accessKey = settings["aws_access_key_id"],
            let secretKey = settings["aws_secret_access_key"]
        {
            return AWSCredentials(
                accessKey: accessKey, secretKey: secretKey,
                sessionToken: settings["aws_session_token"])
        }
        let interactive = ["mfa_serial", "sso_session", "sso_start_url", "credential_process"]
        if let setting = interactive.first(where: { settings[$0] != nil }) {
            throw ObjectStoreError(
                "AWS profile \(name) uses \(setting), which is not supported; run "
                    + "eval \"$(aws configure export-credentials --format env)\" first")
        }
        if let role = settings["role_arn"] {
            return try await RoleRequest(
                role: role, settings: settings,
                proof: try await proof(of: name, settings, dependants)
            ).send(environment, region: region)
        }
        guard environment["AWS_PROFILE"] == nil && dependants.isEmpty || !settings.isEmpty else {
            throw ObjectStoreError("AWS profile \(name) was not found")
        }
        return nil
    }

    private func proof(of name: String, _ settings: [String: String], _ dependants: [String])
        async throws -> RoleRequest.Proof
    {
        guard !dependants.contains(name) else {
            throw ObjectStoreError("the source_profile of AWS profile \(name) leads back to it")
        }
        if let file = settings["web_identity_token_file"] {
            return .webIdentity(token: try await token(in: file))
        }
        let source: AWSCredentials?
        switch (settings["source_profile"], settings["credential_source"]?.lowercased()) {
        case (let other?, nil): source = try await profile(other, dependants: dependants + [name])
        case (nil, "environment"): source = try variables()
        case (nil, "ecscontainer"): source = try await container()
        case (nil, "ec2instancemetadata"): source = try await instance()
        default:
            throw ObjectStoreError(
                "AWS profile \(name) has role_arn, so it needs one of source_profile, web_identity_token_file and "
                    + "credential_source (Environment, EcsContainer or Ec2InstanceMetadata)")
        }
        guard let source else {
            throw ObjectStoreError("the source of AWS profile \(name) has no credentials")
        }
        return .credentials(source)
    }

    private func webIdentity() async throws -> AWSCredentials? {
        guard let file = environment["AWS_WEB_IDENTITY_TOKEN_FILE"],
            let role = environment["AWS_ROLE_ARN"]
        else { return nil }
        return try await RoleRequest(
            role: role,
            settings: environment["AWS_ROLE_SESSION_NAME"].map { ["role_session_name": $0] } ?? [:],
            proof: .webIdentity(token: try await token(in: file))
        ).send(environment, region: region)
    }

    private func container() async throws -> AWSCredentials? {
        let relative = environment["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI"]
        guard
            let url = relative.map({ "http://169.254.170.2\($0)" })
                ?? environment["AWS_CONTAINER_CREDENTIALS_FULL_URI"]
        else { return nil }
        var authorization = environment["AWS_CONTAINER_AUTHORIZATION_TOKEN"]
        if let file = environment["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"] {
            authorization = try await token(in: file)
        }
        let response = try await HTTPExchange(
            .credentials, url: url, headers: authorization.map { [("authorization", $0)] } ?? [],
            timeoutSeconds: 5, secrets: authorization.map { [$0] } ?? []
        ).send(to: "the container's credential endpoint", retrying: .immediate)
        guard let found = Self.credentials(json: response) else {
            throw ObjectStoreError(
                "the container's credential endpoint gave no credentials: \(AWSError(response))")
        }
        return found
    }

    private func instance() async throws -> AWSCredentials? {
        guard environment["AWS_EC2_METADATA_DISABLED"]?.lowercased() != "true" else { return nil }
        let base = environment["AWS_EC2_METADATA_SERVICE_ENDPOINT"] ?? "http://169.254.169.254"
        func fetch(_ method: HTTPMethod, _ path: String, _ header: (String, String)) async throws
            -> HTTPExchange.Response
        {
            let url = "\(base.hasSuffix("/") ? base.dropLast() : base[...])/latest/\(path)"
            let isFirst = method == .PUT
            let cause: String
            do {
                // Outside EC2, nothing responds to the first request.
                let response = try await HTTPExchange(
                    .credentials, method: method, url: url, headers: [header], timeoutSeconds: 1,
                    secrets: isFirst ? [] : [header.1]
                ).send(retrying: .immediate, mayBeAbsent: isFirst)
                if response.status == 200 { return response }
                cause = AWSError(response).description
            } catch {
                cause = OutgoingClient.describe(error)
            }
            throw Self.notFound(". Instance metadata, \(path): \(cause)")
        }
        let lifetime = ("x-aws-ec2-metadata-token-ttl-seconds", "300")
        guard let token = try await fetch(.PUT, "api/token", lifetime).body else { return nil }
        let session = ("x-aws-ec2-metadata-token", String(decoding: token, as: UTF8.self))
        let roles = "meta-data/iam/security-credentials/"
        guard let role = try await fetch(.GET, roles, session).body?.prefix(while: { $0 > 0x20 })
        else { return nil }
        let path = roles + HTTPExchange.escaped(String(decoding: role, as: UTF8.self))
        var found: AWSCredentials? = Self.credentials(json: try await fetch(.GET, path, session))
        found?.outlastsExpiry = true
        return found
    }

    private func token(in file: String) async throws -> String {
        do {
            return try await offload { try TextFile.read(file, bytesMax: 1 << 20) }
                .trimmingCharacters(in: .whitespacesAndNewlines)
        } catch let error as TextError {
            throw ObjectStoreError("cannot read the token file: \(error)")
        }
    }

    private static func credentials(json response: HTTPExchange.Response) -> AWSCredentials? {
        guard response.status == 200, let json = try? JSONParser.parse(response.body ?? []) else {
            return nil
        }
        return credentials(token: "Token") { json[$0]?.string }
    }

    static func credentials(token: String, _ field: (String) -> String?) -> AWSCredentials? {
        guard let accessKey = field("AccessKeyId"), let secretKey = field("SecretAccessKey") else {
            return nil
        }
        return AWSCredentials(
            accessKey: accessKey, secretKey: secretKey, sessionToken: field(token),
            expiry: field("Expiration").flatMap { try? UTCTime(parsing: $0) })
    }
}
