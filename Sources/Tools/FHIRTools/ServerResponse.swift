import Foundation
import JSON
import NIOHTTP1
import OutgoingHTTP

/// A response to a command, and how its user reads a failure.
struct ServerResponse {
    var status: Int
    var headers: HTTPHeaders
    var body: [UInt8]
    /// The request's token, which a proxy's error page may echo.
    var secrets: [String]
    var side: Servers.Side

    var isSuccess: Bool { 200..<300 ~= status }
    var json: JSONValue? { try? JSONParser.parse(body) }
    /// The errors of an OperationOutcome.
    var issues: [JSONValue] {
        (json?["issue"]?.array ?? []).filter { ["error", "fatal"].contains($0["severity"]) }
    }
    var cause: String {
        let texts = issues.prefix(5).map { $0.located($0.diagnostics ?? "") }
        let advice =
            status == 401 ? " (set the token with \(side.tokenOrigin))" : ""
        guard texts.isEmpty else {
            return "HTTP \(status): \(texts.joined(separator: " "))\(advice)"
        }
        guard status != 404 else {
            return "HTTP 404: check that \(side.urlFlag) is a FHIR base"
        }
        // A proxy's own message. A resource may hold a patient's data.
        let isMessage = !isSuccess && json?["resourceType"] == nil
        let text =
            isMessage
            ? RemoteText.quote(String(decoding: body, as: UTF8.self), hiding: secrets) : ""
        return "HTTP \(status)" + (text.isEmpty ? "" : ": \(text)")
    }
    /// A detail that the server gives programs (docs/reference/fhir-http.md).
    func detail(_ name: String) -> JSONValue? {
        issues.first?["extension"]?.array?.first {
            $0["url"] == .string("urn:spine:issue:" + name)
        }
    }
    /// The failure is due to the resource that was sent, so other requests may succeed.
    var isRejection: Bool { [400, 409, 410, 412, 413, 422].contains(status) }

    /// Without the position in a generated transaction, which means nothing to the user.
    func cause(ofEntry index: Int, _ target: String) -> String {
        cause.replacing("Bundle.entry[\(index)].resource", with: target.prefix { $0.isLetter })
            .replacing("Bundle.entry[\(index)]: ", with: "").replacing("Entry \(index): ", with: "")
    }

    /// Seconds, at most 60.
    var retryAfter: Double? {
        RetryAfter.wait(in: headers).map { min($0 / Duration.seconds(1), 60) }
    }
}

extension JSONValue {
    /// The text of an `OperationOutcome.issue`.
    var diagnostics: String? { self["diagnostics"]?.string ?? self["details"]?["text"]?.string }

    /// The text after this issue's element, unless it starts with that.
    func located(_ text: String) -> String {
        guard let path = self["expression"]?.array?.first?.string, !text.hasPrefix(path) else {
            return text
        }
        return "\(path): \(text)"
    }
}
