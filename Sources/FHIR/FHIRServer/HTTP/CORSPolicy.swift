import RPC
import FHIRDatabase

/// The web origins whose scripts may use the service (Fetch Standard, "CORS protocol").
package struct CORSPolicy: Sendable {
    private static let preflightCacheSeconds = 600
    private static let exposedHeaders =
        "ETag, Location, Content-Location, Last-Modified, Retry-After, Warning, Allow, Expires, "
        + "X-Correlation-Id, X-Progress, X-Request-Id, X-Search-Plan, X-Security-Context, WWW-Authenticate, "
        + "Accept-Ranges, Content-Range"

    private var origins: Set<String> = []

    /// Allows no origin.
    package init() {}

    /// `--fhir-cors-origins`: `*`, or `http[s]://host[:port]` separated by commas.
    package init?(list: String) {
        for text in HeaderElement.split(list.lowercased(), at: ",") {
            if text == "*" {
                origins.insert(text)
                continue
            }
            guard var origin = BaseURL.checked(text), origin.count(where: { $0 == "/" }) == 2 else {
                return nil
            }
            // Browsers leave the default port out.
            let defaultPort = origin.hasPrefix("https:") ? ":443" : ":80"
            if origin.hasSuffix(defaultPort) { origin.removeLast(defaultPort.count) }
            origins.insert(origin)
        }
    }

    var isEnabled: Bool { !origins.isEmpty }

    func allows(_ origin: String) -> Bool {
        origins.contains("*") || origins.contains(origin.lowercased())
    }

    /// The response to a preflight request; nil for other requests, and while CORS is off.
    func preflight(_ head: RequestHead) throws(FHIRFailure) -> ServerResponse? {
        guard isEnabled, head.methodName == "OPTIONS", let origin = head.fields[.origin],
            head.fields[.accessControlRequestMethod] != nil
        else { return nil }
        guard allows(origin) else { throw Self.forbidden }
        var headers = MessageHeaders()
        headers[.accessControlAllowMethods] = "GET, HEAD, POST, PUT, PATCH, DELETE"
        headers[.accessControlMaxAge] = String(Self.preflightCacheSeconds)
        let names = HeaderElement.list(head.fields[.accessControlRequestHeaders]).map(\.name)
            .filter { MessageHeaders.Name($0) != nil }
        if !names.isEmpty { headers[.accessControlAllowHeaders] = names.joined(separator: ", ") }
        return ServerResponse(status: 204, headers: headers)
    }

    func addHeaders(to response: inout MessageHeaders, for request: MessageHeaders) {
        guard isEnabled else { return }
        response[.vary] = response[.vary].map { $0 + ", Origin" } ?? "Origin"
        guard let origin = request[.origin], allows(origin) else { return }
        response[.accessControlAllowOrigin] = origins.contains("*") ? "*" : origin
        response[.accessControlExposeHeaders] = Self.exposedHeaders
    }

    private static let forbidden = FHIRFailure(
        403, .businessRule, "The request's Origin is not in --fhir-cors-origins")
}
