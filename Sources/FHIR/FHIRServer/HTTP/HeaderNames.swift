import RPC
import Telemetry

extension MessageHeaders.Name {
    static var accept: Self { Self(token: "Accept") }
    static var acceptEncoding: Self { Self(token: "Accept-Encoding") }
    static var acceptLanguage: Self { Self(token: "Accept-Language") }
    static var acceptRanges: Self { Self(token: "Accept-Ranges") }
    static var accessControlAllowHeaders: Self { Self(token: "Access-Control-Allow-Headers") }
    static var accessControlAllowMethods: Self { Self(token: "Access-Control-Allow-Methods") }
    static var accessControlAllowOrigin: Self { Self(token: "Access-Control-Allow-Origin") }
    static var accessControlExposeHeaders: Self { Self(token: "Access-Control-Expose-Headers") }
    static var accessControlMaxAge: Self { Self(token: "Access-Control-Max-Age") }
    static var accessControlRequestHeaders: Self { Self(token: "Access-Control-Request-Headers") }
    static var accessControlRequestMethod: Self { Self(token: "Access-Control-Request-Method") }
    static var allow: Self { Self(token: "Allow") }
    static var authorization: Self { Self(token: "Authorization") }
    static var cacheControl: Self { Self(token: "Cache-Control") }
    static var contentDigest: Self { Self(token: "Content-Digest") }
    static var contentEncoding: Self { Self(token: "Content-Encoding") }
    static var contentRange: Self { Self(token: "Content-Range") }
    static var contentSecurityPolicy: Self { Self(token: "Content-Security-Policy") }
    static var contentType: Self { Self(token: "Content-Type") }
    static var date: Self { Self(token: "Date") }
    static var forwarded: Self { Self(token: "Forwarded") }
    static var ifMatch: Self { Self(token: "If-Match") }
    static var ifModifiedSince: Self { Self(token: "If-Modified-Since") }
    static var ifNoneMatch: Self { Self(token: "If-None-Match") }
    static var ifRange: Self { Self(token: "If-Range") }
    static var lastModified: Self { Self(token: "Last-Modified") }
    static var location: Self { Self(token: "Location") }
    static var origin: Self { Self(token: "Origin") }
    static var prefer: Self { Self(token: "Prefer") }
    static var range: Self { Self(token: "Range") }
    static var reprDigest: Self { Self(token: "Repr-Digest") }
    static var retryAfter: Self { Self(token: "Retry-After") }
    static var secFetchSite: Self { Self(token: "Sec-Fetch-Site") }
    static var trailer: Self { Self(token: "Trailer") }
    static var userAgent: Self { Self(token: "User-Agent") }
    static var vary: Self { Self(token: "Vary") }
    static var warning: Self { Self(token: "Warning") }
    static var xContentTypeOptions: Self { Self(token: "X-Content-Type-Options") }
    static var eTag: Self { Self(token: "ETag") }
    static var wwwAuthenticate: Self { Self(token: "WWW-Authenticate") }
    static var traceparent: Self { Self(token: TraceContext.headerName) }

    static var forwardedFor: Self { Self(token: "X-Forwarded-For") }
    static var forwardedHost: Self { Self(token: "X-Forwarded-Host") }
    static var forwardedPort: Self { Self(token: "X-Forwarded-Port") }
    static var forwardedPrefix: Self { Self(token: "X-Forwarded-Prefix") }
    static var forwardedProto: Self { Self(token: "X-Forwarded-Proto") }
    /// FHIR R4 "RESTful API", conditional create.
    static var ifNoneExist: Self { Self(token: "If-None-Exist") }
    static var confirmPatient: Self { Self(token: "X-Confirm-Patient") }
    static var mergeOverride: Self { Self(token: "X-Merge-Override") }
    static var provenance: Self { Self(token: "X-Provenance") }
    static var pseudonymKey: Self { Self(token: PseudonymKey.header) }
    static var requestID: Self { Self(token: "X-Request-Id") }
    static var correlationID: Self { Self(token: "X-Correlation-Id") }
    /// `Binary.securityContext` of raw content.
    static var securityContext: Self { Self(token: "X-Security-Context") }
    static var emergencyReason: Self { Self(token: "X-Emergency-Reason") }
    static var sessionRole: Self { Self(token: "NHSD-Session-URID") }
    static var endUserOrganisation: Self { Self(token: "NHSD-End-User-Organisation-ODS") }
    /// On a request that the console forwards. It only takes rights away, so any client may send it.
    static var console: Self { Self(token: "X-Spine-Console") }
    /// A forwarding member passes `RequestArrival.earliest` on in it.
    static var arrival: Self { Self(token: "Spine-Arrival") }
}
