import AccessModel
import FHIRServer
import JSON
import NIOCore
import RPC
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

extension HTTP1Response {
    /// Trusted Types without a policy make the browser refuse `innerHTML` and every other sink of markup.
    private static let contentSecurityPolicy = [
        "default-src 'none'", "script-src 'self'", "style-src 'self'", "img-src 'self'",
        "connect-src 'self'", "base-uri 'none'", "form-action 'none'", "frame-ancestors 'none'",
        "require-trusted-types-for 'script'", "trusted-types 'none'",
    ].joined(separator: "; ")

    /// With the headers that every response of the console has.
    var hardened: HTTP1Response {
        var response = self
        response.headers += [
            ("content-security-policy", Self.contentSecurityPolicy),
            ("x-content-type-options", "nosniff"), ("x-frame-options", "DENY"),
            ("referrer-policy", "no-referrer"), ("cross-origin-resource-policy", "same-origin"),
        ]
        if status == 401 { response.headers.append(("www-authenticate", "Bearer")) }
        return response
    }

    func adding(_ name: String, _ value: String) -> HTTP1Response {
        var response = self
        response.headers.append((name, value))
        return response
    }

    static func json(_ value: JSONValue, status: Int = 200) -> HTTP1Response {
        HTTP1Response(
            status: status, headers: [("content-type", "application/json")],
            body: ByteBuffer(bytes: value.serialized()))
    }

    static func json(message: some SwiftProtobuf.Message) throws -> HTTP1Response {
        let bytes: [UInt8] = try message.jsonUTF8Bytes()
        return HTTP1Response(
            status: 200, headers: [("content-type", "application/json")],
            body: ByteBuffer(bytes: bytes))
    }

    static func failure(_ status: Int, _ message: String) -> HTTP1Response {
        json(["error": .string(message)], status: status)
    }

    init(_ denial: AccessDenial) {
        switch denial {
        case .noCredentials: self = .failure(401, "send a token as Authorization: Bearer TOKEN")
        case .invalidToken: self = .failure(401, "the token is invalid or has expired")
        case .permissionDenied(let right): self = .failure(403, "permission denied: \(right)")
        case .secretKeys, .approvalRequired: self = .failure(403, EtcdError(denial).message)
        case .throttled(let limit, _): self = Self.failure(429, limit).adding("retry-after", "1")
        case .auditUnavailable, .policyUnconfirmed, .overloaded:
            self = .failure(503, EtcdError(denial).message)
        }
    }

    init(_ error: EtcdError) {
        let status =
            switch RPCStatus(error).code {
            case .invalidArgument: 400
            case .notFound: 404
            case .failedPrecondition: 412
            default: 503
            }
        self = .failure(status, error.message)
    }

    init(_ response: FHIRReader.Response) {
        self.init(
            status: response.status, headers: [("content-type", "application/fhir+json")],
            body: ByteBuffer(bytes: response.body))
        if let seconds = response.retryAfterSeconds {
            headers.append(("retry-after", "\(seconds)"))
        }
    }
}

extension JSONValue {

    /// Milliseconds since 1970, as JavaScript counts them; null for 0, which means never.
    static func time(microseconds: UInt64) -> JSONValue {
        microseconds == 0 ? .null : .integer(microseconds / 1_000)
    }
}
