import Foundation

/// Makes another service's text fit for an error message or a log line.
package enum RemoteText {
    /// The rest is cut. AWS's denials, which name a role and a key, take about half of it.
    private static let bytesMax = 1_000
    /// Hiding a shorter value, such as a version number, would only garble the text.
    private static let secretLengthMin = 4

    /// One bounded line, with control characters escaped.
    ///
    /// - Parameter secrets: of the request, which the service may echo.
    package static func quote(_ text: String, hiding secrets: [String] = []) -> String {
        var text = text.trimmingCharacters(in: .whitespacesAndNewlines)
        for secret in secrets.sorted(by: { $0.count > $1.count })
        where secret.count >= secretLengthMin {
            text = text.replacingOccurrences(of: secret, with: "********")
        }
        var line = ""
        for scalar in text.unicodeScalars {
            guard line.utf8.count < bytesMax else { return line + "..." }
            switch scalar.properties.generalCategory {
            case .control, .format, .lineSeparator, .paragraphSeparator:
                line += scalar.escaped(asASCII: true)
            default: line.unicodeScalars.append(scalar)
            }
        }
        return line
    }

    /// The query's values, as sent and decoded.
    package static func secrets(inQueryOf url: String) -> [String] {
        guard let parts = URLComponents(string: url) else { return [] }
        return ((parts.percentEncodedQueryItems ?? []) + (parts.queryItems ?? [])).map {
            $0.value ?? $0.name
        }
    }

    /// `HTTP status 502: BODY`.
    package static func describe(status: Int, body: String, hiding secrets: [String] = []) -> String
    {
        let text = quote(body, hiding: secrets)
        return "HTTP status \(status)" + (status / 100 == 3 ? " (redirects are not followed)" : "")
            + (text.isEmpty ? "" : ": \(text)")
    }
}
