import RPC
import FHIRDatabase
import JSON
import NIOCore

import struct Foundation.Data

/// The content of a Binary in its native form (FHIR R4 binary.html, "Serving Binary Resources").
enum RawBinary {
    private static let unknownType = "application/octet-stream"

    /// The Binary that holds a request's body.
    static func resource(_ content: ByteBufferView, id: String?, fields: MessageHeaders)
        -> JSONValue
    {
        var binary = JSONObject(["resourceType": "Binary"])
        if let id { binary["id"] = .string(id) }
        binary["contentType"] = .string(fields[.contentType] ?? unknownType)
        if let reference = fields[.securityContext] {
            binary["securityContext"] = ["reference": .string(reference)]
        }
        if !content.isEmpty { binary["data"] = .string(Data(content).base64EncodedString()) }
        return .object(binary)
    }

    /// Applies `X-Security-Context` to a Binary that was sent as a resource.
    static func addingContext(from fields: MessageHeaders, to sent: JSONValue) throws(FHIRFailure)
        -> JSONValue
    {
        guard let reference: String = fields[.securityContext], var binary = sent.object,
            binary["securityContext"]?["reference"]?.string != reference
        else { return sent }
        guard binary["securityContext"] == nil else {
            throw FHIRFailure(
                400, .value,
                "X-Security-Context differs from the resource's. Send only one of them",
                expression: "Binary.securityContext")
        }
        binary.set("securityContext", to: ["reference": .string(reference)], after: "contentType")
        return .object(binary)
    }

    /// Whether a body that does not parse was meant as a Binary resource, and so is not content.
    static func startsLikeResource(_ body: ByteBufferView) -> Bool {
        let start = String(decoding: body.prefix(512).filter { $0 > 0x20 }, as: UTF8.self)
        return start.contains(#""resourceType":"Binary""#) || start.contains("<Binaryxmlns")
    }

    /// Whether `Accept` ranks the content above the resource. `*/*` alone does not.
    static func isPreferred(_ binary: JSONValue, by ranges: [HeaderElement]) -> Bool {
        let stored = HeaderElement(binary["contentType"]?.string ?? "").name
        var content = 0.0
        var resource = 0.0
        for range in ranges where !range.isWildcard {
            if range.isFHIRType || ResourceFormat(range) != nil && range.name != stored {
                resource = max(resource, range.quality)
            } else {
                content = max(content, range.quality)
            }
        }
        return content > resource
    }

    /// The content that is in the resource itself.
    static func content(of binary: JSONValue) throws(FHIRFailure) -> [UInt8] {
        let text = (binary["data"] ?? "").string
        guard let text, let data = Data(base64Encoded: Data(text.utf8.filter { $0 > 0x20 })) else {
            throw FHIRFailure(
                406, .notSupported,
                "Binary.data is not base64. Read the resource as application/fhir+json")
        }
        return Array(data)
    }

    /// Adds the content's headers, with those that keep a browser from running it under the service's origin.
    static func describe(_ binary: JSONValue, in headers: inout MessageHeaders) {
        let type = headerValue(binary["contentType"]).flatMap { type in
            let parts = HeaderElement(type).name.split(separator: "/")
            return parts.count == 2 && parts.allSatisfy { $0.isAlphanumeric(or: "!#$&^_.+-") }
                ? type : nil
        }
        headers[.contentType] = type ?? unknownType
        headers[.securityContext] = headerValue(binary["securityContext"]?["reference"])
        headers[.xContentTypeOptions] = "nosniff"
        headers[.contentSecurityPolicy] = "sandbox; default-src 'none'"
    }

    /// nil unless the value is printable ASCII of a length that clients accept in a header.
    private static func headerValue(_ value: JSONValue?) -> String? {
        guard let text = value?.string, (1...2048).contains(text.utf8.count),
            text.utf8.allSatisfy({ (0x20...0x7E).contains($0) }), MessageHeaders.isValid(text)
        else { return nil }
        return text
    }
}

extension FHIRRoute {
    var isContent: Bool {
        if case .operation(FHIROperation.content.name, _, _, _) = self { true } else { false }
    }

    /// Whether the method reads or writes one Binary, so that a body may be its content.
    func carriesBinary(_ method: FHIRRequest.Method) -> Bool {
        switch (self, method) {
        case (.type("Binary"), .post), (.type("Binary"), .put), (.instance("Binary", _), .put),
            (.instance("Binary", _), .get), (.version("Binary", _, _), .get):
            true
        default: false
        }
    }
}
