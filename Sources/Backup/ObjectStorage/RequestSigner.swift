import Cryptography
import OutgoingHTTP
import Primitives

/// AWS Signature Version 4.
struct RequestSigner {
    var credentials: AWSCredentials
    var region: String
    var service = "s3"

    /// The query as it is both signed and sent.
    static func canonical(query: [String: String]) -> String {
        query.map { (HTTPExchange.escaped($0.key), HTTPExchange.escaped($0.value)) }
            .sorted { $0.0 < $1.0 }.map { "\($0)=\($1)" }.joined(separator: "&")
    }

    /// - Parameters:
    ///   - path: percent-encoded.
    ///   - headers: with names in lower case, `host` among them.
    /// - Returns: the headers to send, with the signature.
    func sign(
        method: String, path: String, query: [String: String], headers: [String: String],
        bodySHA256: Bytes, at time: UTCTime
    ) throws(CryptoError) -> [(String, String)] {
        let date = time.wholeSeconds.filter { $0 != "-" && $0 != ":" }
        var headers = headers
        headers["x-amz-date"] = date
        headers["x-amz-content-sha256"] = Hex.encode(bodySHA256)
        headers["x-amz-security-token"] = credentials.sessionToken
        let sorted = headers.sorted { $0.key < $1.key }
        let names = sorted.map(\.key).joined(separator: ";")
        let request = [
            method, path, Self.canonical(query: query),
            sorted.map { "\($0.key):\($0.value)\n" }.joined(), names, Hex.encode(bodySHA256),
        ].joined(separator: "\n")
        let scope = [String(date.prefix(8)), region, service, "aws4_request"]
        let message = [
            "AWS4-HMAC-SHA256", date, scope.joined(separator: "/"),
            Hex.encode(try Crypto.sha256(request.utf8)),
        ].joined(separator: "\n")
        var key = Bytes("AWS4\(credentials.secretKey)".utf8)
        for part in scope + [message] { key = try Crypto.hmacSHA256(key: key, Bytes(part.utf8)) }
        let authorization =
            "AWS4-HMAC-SHA256 Credential=\(credentials.accessKey)/\(scope.joined(separator: "/")),"
            + "SignedHeaders=\(names),Signature=\(Hex.encode(key))"
        return sorted.map { ($0.key, $0.value) } + [("authorization", authorization)]
    }
}
