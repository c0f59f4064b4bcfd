import RPC
import Telemetry

extension MessageHeaders.Name {
    static let accept: Self = Self("Accept")!
    static let acceptEncoding: Self = Self("Accept-Encoding")!
    static let acceptLanguage: Self = Self("Accept-Language")!
    static let acceptRanges: Self = Self("Accept-Ranges")!
    static let accessControlAllowHeaders: Self = Self("Access-Control-Allow-Headers")!
    static let accessControlAllowMethods: Self = Self("Access-Control-Allow-Methods")!
    static let accessControlAllowOrigin: Self = Self("Access-Control-Allow-Origin")!
    static let accessControlExposeHeaders: Self = Self("Access-Control-Expose-Headers")!
    static let accessControlMaxAge: Self = Self("Access-Control-Max-Age")!
    static let accessControlRequestHeaders: Self = Self("Access-Control-Request-Headers")!
    static let accessControlRequestMethod: Self = Self("Access-Control-Request-Method")!
    static let allow: Self = Self("Allow")!
    static let authorization: Self = Self("Authorization")!
    static let cacheControl: Self = Self("Cache-Control")!
    static let contentDigest: Self = Self("Content-Digest")!
    static let contentEncoding: Self = Self("Content-Encoding")!
    static let contentRange: Self = Self("Content-Range")!
    static let contentSecurityPolicy: Self = Self("Content-Security-Policy")!
    static let contentType: Self = Self("Content-Type")!
    static let date: Self = Self("Date")!
    static let forwarded: Self = Self("Forwarded")!
    static let ifMatch: Self = Self("If-Match")!
    static let ifModifiedSince: Self = Self("If-Modified-Since")!
    static let ifNoneMatch: Self = Self("If-None-Match")!
    static let ifRange: Self = Self("If-Range")!
    static let lastModified: Self = Self("Last-Modified")!
    static let location: Self = Self("Location")!
    static let origin: Self = Self("Origin")!
    static let prefer: Self = Self("Prefer")!
    static let range: Self = Self("Range")!
    static let reprDigest: Self = Self("Repr-Digest")!
    static let retryAfter: Self = Self("Retry-After")!
    static let secFetchSite: Self = Self("Sec-Fetch-Site")!
    static let trailer: Self = Self("Trailer")!
    static let userAgent: Self = Self("User-Agent")!
    static let vary: Self = Self("Vary")!
    static let warning: Self = Self("Warning")!
    static let xContentTypeOptions: Self = Self("X-Content-Type-Options")!
    static let eTag: Self = Self("ETag")!
    static let wwwAuthenticate: Self = Self("WWW-Authenticate")!
    static let traceparent: Self = Self(TraceContext.headerName)!

    static let forwardedFor: Self = Self("X-Forwarded-For")!
    static let forwardedHost: Self = Self("X-Forwarded-Host")!
    static let forwardedPort: Self = Self("X-Forwarded-Port")!
    static let forwardedPrefix: Self = Self("X-Forwarded-Prefix")!
    static let forwardedProto: Self = Self("X-Forwarded-Proto")!
    /// FHIR R4 "RESTful API", conditional create.
    static let ifNoneExist: Self = Self("If-None-Exist")!
    static let confirmPatient: Self = Self("X-Confirm-Patient")!
    static let mergeOverride: Self = Self("X-Merge-Override")!
    static let provenance: Self = Self("X-Provenance")!
    static let pseudonymKey: Self = Self(PseudonymKey.header)!
    static let requestID: Self = Self("X-Request-Id")!
    static let correlationID: Self = Self("X-Correlation-Id")!
    /// `Binary.securityContext` of raw content.
    static let securityContext: Self = Self("X-Security-Context")!
    static let emergencyReason: Self = Self("X-Emergency-Reason")!
    static let sessionRole: Self = Self("NHSD-Session-URID")!
    static let endUserOrganisation: Self = Self("NHSD-End-User-Organisation-ODS")!
    /// On a request that the console forwards. It only takes rights away, so any client may send it.
    static let console: Self = Self("X-Spine-Console")!
    /// A forwarding member passes `RequestArrival.earliest` on in it.
    static let arrival: Self = Self("Spine-Arrival")!
}
