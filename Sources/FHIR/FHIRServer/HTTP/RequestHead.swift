import FHIRCore
import FHIRDatabase
import JSON
import NIOCore
import RPC

/// A request's line and header fields, read as FHIR reads them.
final class RequestHead: Sendable {
    /// Of the URL and the headers' names and values together; more is 414 or 431.
    static let bytesMax = 80 << 10
    /// More header fields are 431.
    static let fieldsMax = 1_000

    let request: ServerRequest
    /// nil for methods that FHIR R4 does not use here. HEAD is GET whose body is left out.
    let method: FHIRRequest.Method?
    /// nil for a body in chunks.
    let declaredBodyBytes: Int?

    init(_ request: ServerRequest) {
        self.request = request
        method =
            request.method == "GET" || request.method == "HEAD"
            ? .get : FHIRRequest.Method(rawValue: request.method)
        // The decoder has checked the digits, so only an overflow fails here.
        declaredBodyBytes =
            request.headers.contains(.transferEncoding)
            ? nil : request.headers[.contentLength].map { Int($0) ?? .max } ?? 0
    }

    var methodName: String { request.method }
    var fields: MessageHeaders { request.headers }
    private var path: String { request.target }

    struct Target {
        var path: [String]
        var query: [QueryItem]
    }

    func target() throws(FHIRFailure) -> Target {
        var target = try RequestTarget(path)
        target.path.removeFirst()
        return Target(path: target.path, query: target.query)
    }

    /// Prefixes of the headers whose text is matched, stored or returned. The others are either held to an ASCII syntax
    /// where they are read, or unused, like the Latin-1 that a proxy or `User-Agent` may add.
    private static let textFields: [MessageHeaders.Name] = [
        "if-", "nhsd-", "content-type", "x-security-context", "x-correlation-id",
    ].map { MessageHeaders.Name($0)! }

    /// Refuses text that was not sent as UTF-8. Criteria with a lost letter would match nothing, and create a duplicate.
    func checkEncoding() throws(FHIRFailure) {
        if Self.hasLostBytes(path) { throw .notUTF8("The URL") }
        for field in fields.fields
        where Self.hasLostBytes(field.value)
            && Self.textFields.contains(where: field.name.starts(with:))
        {
            throw .notUTF8("The header \(field.name.text)")
        }
    }

    /// NIO's decoder replaces bytes that are not UTF-8 with U+FFFD. A client that means U+FFFD can percent-encode it.
    static func hasLostBytes(_ text: String) -> Bool {
        var text: String = text
        return text.withUTF8 { $0.reduce(0, |) >= 0x80 } && text.unicodeScalars.contains("\u{FFFD}")
    }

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
    func isUnder(_ mount: [UInt8]) -> Bool {
        withPath { path in
            path.count >= mount.count && mount.indices.allSatisfy { path[$0] == mount[$0] }
                && (path.count == mount.count || path[mount.count] == UInt8(ascii: "/")
                    || path[mount.count] == UInt8(ascii: "?"))
        }
    }

    /// The bytes before the query.
    func withBarePath<Value>(_ body: (UnsafeBufferPointer<UInt8>) -> Value) -> Value {
        withPath { body(UnsafeBufferPointer(rebasing: $0.prefix { $0 != UInt8(ascii: "?") })) }
    }

    private func withPath<Value>(_ body: (UnsafeBufferPointer<UInt8>) -> Value) -> Value {
        var path: String = path
        return path.withUTF8(body)
    }

    /// The base that the path names. The built-in base also takes the facades' paths, and those that name nothing.
    var baseName: String {
        let segment: String = withBarePath { path in
            String(
                decoding: path.drop { $0 != UInt8(ascii: "/") }.dropFirst()
                    .prefix { $0 != UInt8(ascii: "/") }, as: UTF8.self)
        }
        guard let first = try? PercentCoding.decode(segment, plusIsSpace: false),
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
        var request = FHIRAdmissionRequest(
            authorization: fields[.authorization], peer: peer, requestID: requestID,
            method: methodName, declaredBodyBytes: declaredBodyBytes)
        request.statesOverride =
            method != .get
            && (fields.contains(.mergeOverride) || fields.contains(.confirmPatient)
                || withBarePath { $0.suffix(9).elementsEqual("unprotect".utf8) })
        return request
    }

    /// Whether it asks for a public description, which a member serves without a quorum.
    var describesServer: Bool {
        ["metadata", ".well-known"].contains((try? target())?.path.first)
    }

    var hasBody: Bool { declaredBodyBytes != 0 }

    /// Whether the head shows that the body, if there is one, takes little time to parse and validate.
    var isSmall: Bool {
        declaredBodyBytes ?? .max <= EventLoopExecutor.briefBodyBytesMax
            && !fields.contains(.contentEncoding)
    }

    /// The client's `X-Request-Id`, if it is safe to repeat in a header and in a log.
    var requestID: String? {
        fields[.requestID].flatMap {
            $0.utf8.count <= Self.requestIDBytesMax && $0.isAlphanumeric(or: "-_.:+/=@") ? $0 : nil
        }
    }

    private static let requestIDBytesMax = 200
}
