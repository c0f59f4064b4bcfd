import Cryptography
import NIOHTTP1
import Primitives
import Threading
import TransportSecurity
import XMLReading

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

    /// With pauses of up to 0.1, 0.2, 0.4, 0.8 and 1.6 seconds between them.
    private static let attemptsMax = 6

    private let location: S3Location
    private let scheme: String
    private let host: String
    private let root: String
    private let region: String
    private let authorities: String?
    private let credentials: CredentialChain

    init(_ location: S3Location, _ environment: AWSEnvironment) throws(ObjectStoreError) {
        let endpoint = location.endpoint ?? environment.endpoint(of: "S3")
        guard
            let region = location.region ?? environment.region()
                ?? endpoint.map({ _ in "us-east-1" })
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
        authorities = environment["AWS_CA_BUNDLE"]
        credentials = CredentialChain(environment, region: region)
    }

    /// - Returns: any response but one that asks for a retry.
    func send(_ request: Request) async throws -> HTTPExchange.Response {
        var cause = ""
        for attempt in 0..<Self.attemptsMax {
            if attempt > 0 {
                try await Task.sleep(for: .milliseconds(Int.random(in: 25...50) << attempt))
            }
            do {
                let response = try await exchange(request).send()
                let code = response.status < 300 ? nil : response.xml?.text(of: "Code")
                if code == "ExpiredToken" { await credentials.forget() }
                guard
                    [429, 500, 502, 503, 504].contains(response.status)
                        || ["ConditionalRequestConflict", "RequestTimeout", "ExpiredToken"]
                            .contains(code)
                else { return response }
                cause = Self.cause(response)
            } catch let error as ObjectStoreError {
                throw ObjectStoreError("\(location): \(error)")
            } catch {
                try Task.checkCancellation()
                cause = ErrorText.describe(error)
            }
        }
        throw failure(
            request,
            "\(scheme)://\(host) is unreachable after \(Self.attemptsMax) attempts: \(cause)")
    }

    func refusal(_ request: Request, _ response: HTTPExchange.Response) -> ObjectStoreError {
        failure(request, Self.cause(response))
    }

    func failure(_ request: Request, _ cause: String) -> ObjectStoreError {
        ObjectStoreError(
            "\(request.method.rawValue) s3://\(location.bucket)/\(request.key): \(cause)")
    }

    private static func cause(_ response: HTTPExchange.Response) -> String {
        let error = response.xml
        let words = [
            "HTTP \(response.status)", error?.text(of: "Code"), error?.text(of: "Message"),
        ]
        return String(
            words.compactMap(\.self).joined(separator: ": ").prefix(300)
                .filter { $0.unicodeScalars.allSatisfy { $0.value >= 0x20 } })
    }

    private func exchange(_ request: Request) async throws -> HTTPExchange {
        let path = root + HTTPExchange.escaped(request.key, keepingSlashes: true)
        let signer = RequestSigner(credentials: try await credentials.credentials(), region: region)
        let headers = try signer.sign(
            method: request.method.rawValue, path: path, query: request.query,
            headers: request.headers.merging(["host": host]) { $1 },
            bodySHA256: try request.bodySHA256 ?? Crypto.sha256(request.body),
            at: UTCTime(microseconds: wallClockMicroseconds()))
        let query = RequestSigner.canonical(query: request.query)
        return HTTPExchange(
            method: request.method,
            url: "\(scheme)://\(host)\(path)\(query.isEmpty ? "" : "?")\(query)",
            headers: headers, body: request.body, responseBytesMax: request.responseBytesMax,
            authorities: authorities)
    }
}
