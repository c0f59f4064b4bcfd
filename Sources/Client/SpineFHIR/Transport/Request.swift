import Foundation
import NIOHTTP1

/// One request, for any endpoint.
package struct Request: Sendable {
    var method: HTTPMethod
    /// Percent-encoded, with its query. It follows the base, or for a facade the root.
    var target: String
    var repetition: Attempts.Repetition
    var isFacade = false
    var headers: HTTPHeaders = [:]
    var body: FHIRJSON?
    var contentType = "application/fhir+json"

    static func get(_ target: String) -> Request {
        Request(method: .GET, target: target, repetition: .read)
    }

    /// A command's request. The commands make only writes that can be repeated.
    package static func command(
        _ method: HTTPMethod, _ target: String, headers: HTTPHeaders, isRead: Bool
    ) -> Request {
        Request(
            method: method, target: target, repetition: method == .GET || isRead ? .read : .guarded,
            headers: headers)
    }

    static func facade(
        _ method: HTTPMethod, _ target: String, requestID: UUID = UUID(), body: FHIRJSON? = nil
    ) -> Request {
        Request(
            method: method, target: target, repetition: method == .GET ? .read : .identified,
            isFacade: true, headers: ["X-Request-ID": requestID.uuidString.lowercased()], body: body
        )
    }

    func confirmingPatient(because reason: String?) throws(FHIRError) -> Request {
        guard let reason else { return self }
        guard reason.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F }) else {
            throw .invalid("the reason for confirming a patient must be one line of text")
        }
        var request = self
        request.headers.replaceOrAdd(name: "X-Confirm-Patient", value: reason)
        return request
    }

    func url(at base: BaseURL) -> String {
        (isFacade ? base.root : base.url) + (target.isEmpty ? "" : "/" + target)
    }

    /// The request's own `Accept` and `Content-Type` replace the defaults.
    func headers(token: String?, hasBody: Bool) -> HTTPHeaders {
        var all: HTTPHeaders = headers
        if !all.contains(name: "Accept") { all.add(name: "Accept", value: "application/fhir+json") }
        if hasBody, !all.contains(name: "Content-Type") {
            all.add(name: "Content-Type", value: contentType)
        }
        if let token { all.replaceOrAdd(name: "Authorization", value: "Bearer \(token)") }
        return all
    }

    /// Whether this refusal of a repeated request shows that no earlier attempt was applied. A facade looks for its
    /// receipt after it has admitted the caller, and before it evaluates the request.
    func isSettled(by refusal: FHIRError) -> Bool {
        repetition == .identified && [400, 404, 409, 412, 422].contains(refusal.status)
    }
}

/// A response of any status, as it arrived.
package struct Reply {
    package var status: Int
    package var headers: HTTPHeaders
    /// nil if it exceeds `Transport.responseBytesMax`, and empty if a sink has taken it.
    package var body: [UInt8]?
    /// The request's token, which a proxy's error page may echo.
    package var token: String?
    var followsLostResponse: Bool = false
}

/// A successful response.
struct Response: Sendable {
    var status: Int
    var headers: HTTPHeaders = [:]
    var body: FHIRJSON
    /// An earlier attempt may have been applied.
    var followsLostResponse = false

    var entityTag: String? { headers.first(name: "ETag") }

    /// Those of an OperationOutcome and of the headers.
    var warnings: [String] { (FHIRIssue.warnings(in: body) + headers.warnings).withoutRepeats }
}

extension HTTPHeaders {
    /// The texts of the `Warning` headers (RFC 7234 §5.5).
    package var warnings: [String] {
        self["Warning"].flatMap { header -> [String] in
            let quoted = header.matches(of: /\d{3} \S+ "((?:[^"\\]|\\.)*)"/)
            return quoted.isEmpty
                ? [header] : quoted.map { String($0.1).replacing(/\\(.)/) { $0.1 } }
        }
    }
}

extension [String] {
    var withoutRepeats: [String] {
        var seen: Set<String> = []
        return filter { seen.insert($0).inserted }
    }
}
