import NIOHTTP1
import OutgoingHTTP
import XMLReading

/// An error response of S3 or STS.
struct AWSError: CustomStringConvertible {
    /// The AWS SDKs retry these whatever their status, which is often 400.
    private static let transientCodes: Set<String?> = [
        "RequestTimeout", "RequestTimeoutException", "PriorRequestNotComplete", "SlowDown",
        "Throttling",
        "ThrottlingException", "ThrottledException", "RequestThrottled",
        "RequestThrottledException",
        "RequestLimitExceeded", "TooManyRequestsException", "BandwidthLimitExceeded",
        "IDPCommunicationError", "KMS.ThrottlingException", "KMS.KMSInternalException",
    ]
    /// Other elements, such as `CanonicalRequest` and `Token-0`, repeat the request's credentials.
    private static let details = [
        "Endpoint", "ArgumentName", "Header", "Condition", "StorageClass", "RequestTime",
        "ServerTime", "RequestId",
    ]

    private let response: HTTPExchange.Response
    private let document: XMLTree?

    init(_ response: HTTPExchange.Response) {
        self.response = response
        // The body of a success is an object or credentials.
        document = response.status < 300 ? nil : response.xml
    }

    var code: String? { field("Code") }
    var isTransient: Bool { response.isTransient || Self.transientCodes.contains(code) }

    /// Of a read: the object is archived, or is encrypted with a key that only its writer has (SSE-C).
    var isUnreadableObject: Bool {
        code == "InvalidObjectState"
            || code == "InvalidRequest"
                && field("Message")?.contains("Server Side Encryption") == true
    }

    /// Of a read: the cause may be this object's KMS key or owner, or the caller's role.
    var isDenial: Bool { code == "AccessDenied" || code?.hasPrefix("KMS.") == true }

    var description: String {
        guard response.status >= 300 else {
            return "HTTP \(response.status) with an unexpected body"
        }
        guard let code else { return response.summary }
        let message: String = [code, field("Message")].compactMap(\.self).joined(separator: ": ")
        let details: String = Self.details.compactMap { name in field(name).map { "\(name) \($0)" }
        }.joined(separator: ", ")
        return "HTTP \(response.status): \(response.quote(message))"
            + (details.isEmpty ? "" : " (\(response.quote(details)))")
    }

    /// What to do if S3 says that the bucket is elsewhere.
    ///
    /// - Parameter region: the one that the request was signed for.
    func regionAdvice(signedFor region: String, hasCustomEndpoint: Bool) -> String? {
        let isRedirect = [301, 302, 307].contains(response.status)
        guard isRedirect || [400, 403].contains(response.status) else { return nil }
        let named = response.headers.first(name: "x-amz-bucket-region") ?? field("Region")
        guard let actual = named.map(response.quote), !actual.isEmpty else {
            return isRedirect || code == "IllegalLocationConstraintException"
                ? "the bucket is not at this endpoint for region \(region): find its region with "
                    + "`aws s3api get-bucket-location`, and set ?region=NAME in the s3:// URL" : nil
        }
        guard actual != region else {
            return isRedirect
                ? "the bucket is in region \(actual): set ?endpoint=URL to that region's endpoint"
                : nil
        }
        return
            "the bucket is in region \(actual), not \(region): set ?region=\(actual) in the s3:// URL"
            + (hasCustomEndpoint && isRedirect ? ", and use that region's endpoint" : "")
    }

    /// STS wraps its `Error` in another element, and S3 does not.
    private func field(_ name: String) -> String? {
        let text = document?.child("Error")?.text(of: name) ?? document?.text(of: name)
        return text?.isEmpty == false ? text : nil
    }
}
