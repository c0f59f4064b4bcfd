import FHIRCore
import FHIRDatabase
import HTTPTypes
import JSON
import NIOCore

extension HTTPField.Name {
    /// FHIR R4 "RESTful API", conditional create.
    static let ifNoneExist = Self("If-None-Exist")!
    static let prefer = Self("Prefer")!
    static let provenance = Self("X-Provenance")!
    /// RFC 7234 §5.5.
    static let warning = Self("Warning")!
    static let requestID = Self("X-Request-Id")!
    /// `Binary.securityContext` of raw content.
    static let securityContext = Self("X-Security-Context")!
}

extension HTTPFields {
    /// `self[name]`, for a field that most requests have. The subscript joins even one value, in unspecialised code.
    func value(of name: HTTPField.Name) -> String? {
        let values = self[values: name]
        return values.count > 1 ? self[name] : values.first
    }
}

/// A request's line and header fields, read as FHIR reads them.
struct RequestHead: Sendable {
    /// Of the URL and the headers' names and values together; more is 414 or 431.
    static let bytesMax = 80 << 10
    /// More header fields are 431.
    static let fieldsMax = 1_000

    var methodName: String
    /// nil for methods that FHIR R4 does not use here. HEAD is GET whose body is left out.
    var method: FHIRRequest.Method?
    var fields: HTTPFields
    private var path: String

    init(_ head: HTTPRequest) {
        methodName = head.method.rawValue
        method = head.method == .head ? .get : FHIRRequest.Method(rawValue: methodName)
        fields = head.headerFields
        path = head.path ?? "/"
    }

    struct Target {
        var path: [String]
        var query: [QueryItem]
    }

    func target() throws(FHIRFailure) -> Target {
        let target = try RequestTarget(path)
        return Target(path: Array(target.path.dropFirst()), query: target.query)
    }

    /// Prefixes of the headers whose text is matched, stored or returned. The others are either held to an ASCII syntax
    /// where they are read, or unused, like the Latin-1 that a proxy or `User-Agent` may add.
    private static let textFields = [
        "if-", "nhsd-", "content-type", "x-security-context", "x-correlation-id",
    ]

    /// Refuses text that was not sent as UTF-8. Criteria with a lost letter would match nothing, and create a duplicate.
    func checkEncoding() throws(FHIRFailure) {
        if Self.hasLostBytes(path) { throw .notUTF8("The URL") }
        for field in fields
        where Self.textFields.contains(where: { field.name.canonicalName.hasPrefix($0) }) {
            if Self.hasLostBytes(field.value) { throw .notUTF8("The header \(field.name.rawName)") }
        }
    }

    /// NIO's decoder replaces bytes that are not UTF-8 with U+FFFD. A client that means U+FFFD can percent-encode it.
    static func hasLostBytes(_ text: String) -> Bool { text.unicodeScalars.contains("\u{FFFD}") }

    /// The resource in `X-Provenance`. Its `recorded` defaults to the present.
    static func provenance(_ text: String) throws(FHIRFailure) -> JSONValue {
        if hasLostBytes(text) { throw .notUTF8("The header") }
        let json: JSONValue
        do { json = try JSONParser.parse(Array(text.utf8)) } catch {
            throw FHIRFailure(
                400, .structure,
                "It must be one resource in JSON: \(FHIRFailure(wrapping: error).diagnostics)"
            )
        }
        guard var tree = json.object, tree["resourceType"] == "Provenance",
            tree["target"] == nil || tree["target"]?.array?.isEmpty == true
        else {
            throw FHIRFailure(
                400, .value,
                "It must be a Provenance without 'target', which the server fills in")
        }
        if tree["recorded"] == nil { tree["recorded"] = .string(FHIRService.instantNow) }
        return .object(tree)
    }

    /// Whether the path is the mount or lies below it.
    func isUnder(_ mount: String) -> Bool {
        path.utf8.starts(with: mount.utf8)
            && [nil, UInt8(ascii: "/"), UInt8(ascii: "?")].contains(
                path.utf8.dropFirst(mount.utf8.count).first)
    }

    /// The base that the path names. The built-in base also takes the facades' paths, and those that name nothing.
    var baseName: String {
        let segment = path.utf8.prefix { $0 != UInt8(ascii: "?") }
            .drop { $0 != UInt8(ascii: "/") }.dropFirst().prefix { $0 != UInt8(ascii: "/") }
        guard let first = try? PercentCoding.decode(Substring(segment), plusIsSpace: false),
            first.hasPrefix(FHIRBase.builtInName + "-")
        else { return FHIRBase.builtInName }
        return first
    }

    /// For logs: nothing of the path but a resource type.
    var typeName: String? {
        let segments = path.prefix { $0 != "?" }.split(separator: "/")
        guard segments.count > 1, ResourceType.exists(segments[1]) else { return nil }
        return String(segments[1])
    }

    func admissionRequest(peer: SocketAddress?, requestID: String) -> FHIRAdmissionRequest {
        FHIRAdmissionRequest(
            authorization: fields.value(of: .authorization), peer: peer,
            requestID: requestID, method: methodName,
            path: String(decoding: path.utf8.prefix { $0 != UInt8(ascii: "?") }, as: UTF8.self),
            declaredBodyBytes: fields[.transferEncoding] != nil
                ? nil : fields.value(of: .contentLength).map { Int($0) ?? .max } ?? 0)
    }

    var hasBody: Bool {
        fields[.transferEncoding] != nil
            || fields.value(of: .contentLength).map { Int($0) != 0 } ?? false
    }

    /// Whether the head shows that the body, if there is one, takes little time to parse and validate.
    var isSmall: Bool {
        fields[.transferEncoding] == nil && fields[.contentEncoding] == nil
            && fields.value(of: .contentLength).map { Int($0) ?? .max } ?? 0
                <= EventLoopExecutor.briefBodyBytesMax
    }

    /// The client's `X-Request-Id`, if it is safe to repeat in a header and in a log.
    var requestID: String? {
        fields.value(of: .requestID).flatMap {
            $0.utf8.count <= Self.requestIDBytesMax && $0.isAlphanumeric(or: "-_.:+/=@") ? $0 : nil
        }
    }

    private static let requestIDBytesMax = 200
}

extension HTTPField.Name {
    static let emergencyReason = Self("X-Emergency-Reason")!
    static let sessionRole = Self("NHSD-Session-URID")!
    static let endUserOrganisation = Self("NHSD-End-User-Organisation-ODS")!
    /// On a request that the console forwards. It only takes rights away, so any client may send it.
    static let console = Self("X-Spine-Console")!
}
