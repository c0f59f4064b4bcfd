import Cryptography
import NIOHTTP1
import OutgoingHTTP
import Primitives
import Synchronization
import Threading

/// Sends signed requests to one bucket, and retries those that fail for a passing reason.
struct S3Client: Sendable {
    struct Request: Sendable {
        var method = HTTPMethod.GET
        /// Empty for the bucket itself.
        var key = ""
        var query: [String: String] = [:]
        var headers: [String: String] = [:]
        var body: Bytes = []
        var bodySHA256: Bytes?
        var responseBytesMax = 16 << 20
    }

    /// Shared by the copies of a client.
    private final class History: Sendable {
        /// The endpoint has responded, so its address, its certificate and the source of credentials are right.
        let hasResponded = Atomic(false)
        let lastReport = Mutex<ContinuousClock.Instant?>(nil)
    }

    private static let reportInterval: Duration = .seconds(15)
    /// The AWS SDKs' longest back-off. A longer `Retry-After` is cut to it.
    private static let requestedWaitMax: Duration = .seconds(20)

    var retries = RetryPolicy.patient
    private let history = History()
    private let location: S3Location
    private let scheme: String
    private let host: String
    private let root: String
    private let region: String
    private let hasCustomEndpoint: Bool
    private let authorities: String?
    private let credentials: CredentialChain

    init(_ location: S3Location, _ environment: AWSEnvironment) throws(ObjectStoreError) {
        var (endpoint, named): (String?, String?) = (location.endpoint, location.region)
        if endpoint == nil { endpoint = try environment.endpoint(of: "S3") }
        if named == nil { named = try environment.region() }
        guard let region = named ?? endpoint.map({ _ in "us-east-1" })
        else {
            throw ObjectStoreError("\(location) has no region: set AWS_REGION, or add ?region=NAME")
        }
        // A wildcard certificate does not cover a bucket name with dots.
        let isVirtualHost = endpoint == nil && !location.bucket.contains(".")
        (scheme, host) = try S3Location.origin(
            of: endpoint
                ?? "https://\(isVirtualHost ? "\(location.bucket)." : "")s3.\(region).amazonaws.com"
        )
        root = isVirtualHost ? "/" : "/\(location.bucket)/"
        self.location = location
        self.region = region
        hasCustomEndpoint = endpoint != nil
        authorities = environment["AWS_CA_BUNDLE"]
        credentials = CredentialChain(environment, region: region)
    }

    /// - Returns: any response but one that asks for a retry.
    func send(_ request: Request) async throws -> HTTPExchange.Response {
        var (attempts, expirations) = (RetryPolicy.Attempts(retries), 0)
        while true {
            let hasResponded = history.hasResponded.load(ordering: .relaxed)
            var kind: RetryPolicy.Failure = hasResponded ? .outage : .suspectedMistake
            let cause: String
            var wait: Duration?
            do {
                let response = try await exchange(request, failures: attempts.count).send()
                let error = AWSError(response)
                switch (response.status, error.code) {
                // From a gateway, which may have no server behind it.
                case (502, _), (504, _): break
                case _ where error.isTransient, (_, "ConditionalRequestConflict"):
                    history.hasResponded.store(true, ordering: .relaxed)
                    kind = .outage
                case (_, "ExpiredToken"):
                    // Waiting does not help if the source returns the same credentials again.
                    await credentials.forget()
                    expirations += 1
                    kind = expirations < RetryPolicy.attemptsMin ? .outage : .suspectedMistake
                default:
                    history.hasResponded.store(true, ordering: .relaxed)
                    return response
                }
                cause = error.description
                wait = response.retryAfter.map { min($0, Self.requestedWaitMax, retries.outageMax) }
            } catch  where error is OutgoingError || error is ObjectStoreError && !hasResponded {
                throw ObjectStoreError("\(location): \(error)")
            } catch {
                try Task.checkCancellation()
                cause = OutgoingClient.describe(error)
            }
            guard try await attempts.pause(after: kind, atLeast: wait) else {
                throw failure(
                    request,
                    "\(scheme)://\(host) is unreachable after \(attempts.count) attempts: \(cause)")
            }
            if attempts.count >= RetryPolicy.attemptsMin { report(failure(request, cause)) }
        }
    }

    private func report(_ error: ObjectStoreError) {
        let isDue = history.lastReport.withLock { last in
            if let last, .now - last < Self.reportInterval { return false }
            last = .now
            return true
        }
        guard isDue else { return }
        retries.report?(
            "\(error); retrying for up to \(retries.outageMax.components.seconds) seconds")
    }

    func refusal(_ request: Request, _ response: HTTPExchange.Response) -> ObjectStoreError {
        let error = AWSError(response)
        let advice = error.regionAdvice(signedFor: region, hasCustomEndpoint: hasCustomEndpoint)
        return failure(request, (advice.map { "\($0). " } ?? "") + error.description)
    }

    func failure(_ request: Request, _ cause: String) -> ObjectStoreError {
        ObjectStoreError(
            "\(request.method.rawValue) s3://\(location.bucket)/\(request.key): \(cause)")
    }

    /// AWS advises repeating a slow request after a few seconds, because the repeat probably takes another path. Each
    /// waits twice as long, so that a slow link still succeeds.
    private static func timeoutSeconds(of request: Request, failures: Int) -> Int64 {
        min(600, Int64(4 + request.body.count >> 18) << min(failures, 8))
    }

    private func exchange(_ request: Request, failures: Int) async throws -> HTTPExchange {
        let path = root + HTTPExchange.escaped(request.key, keepingSlashes: true)
        let current = try await credentials.credentials()
        let signer = RequestSigner(credentials: current, region: region)
        let headers = try signer.sign(
            method: request.method.rawValue, path: path, query: request.query,
            headers: request.headers.merging(["host": host]) { $1 },
            bodySHA256: try request.bodySHA256 ?? Crypto.sha256(request.body),
            at: UTCTime(microseconds: wallClockMicroseconds()))
        let query = RequestSigner.canonical(query: request.query)
        return HTTPExchange(
            .s3,
            method: request.method,
            url: "\(scheme)://\(host)\(path)\(query.isEmpty ? "" : "?")\(query)",
            headers: headers, body: request.body, responseBytesMax: request.responseBytesMax,
            timeoutSeconds: Self.timeoutSeconds(of: request, failures: failures),
            authorities: authorities, secrets: current.sentSecrets)
    }
}
