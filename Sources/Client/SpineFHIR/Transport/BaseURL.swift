import Foundation

/// The URL of a FHIR base at one member.
package struct BaseURL: Sendable {
    /// Without a final slash.
    package let url: String
    /// What precedes the paths of PDS and EPS. They are mounted beside `/fhir` or `/fhir-NAME`, or else at the origin.
    package let root: String
    package let isSecure: Bool

    /// - Parameter mayBeOrigin: whether it may lack a path, as behind a proxy, or at another product.
    package init(_ text: String, mayBeOrigin: Bool = false) throws(FHIRError) {
        guard let parts = URLComponents(string: text), let scheme = parts.scheme?.lowercased(),
            scheme == "http" || scheme == "https", let host = parts.encodedHost, !host.isEmpty,
            parts.user == nil, parts.query == nil, parts.fragment == nil,
            1...65_535 ~= parts.port ?? 1,
            mayBeOrigin || !parts.percentEncodedPath.allSatisfy({ $0 == "/" })
        else {
            // The text may hold a password.
            throw .invalid(
                "an endpoint must be a base URL such as https://HOST:PORT/fhir, without a user or a query"
            )
        }
        let origin = "\(scheme)://\(host)" + (parts.port.map { ":\($0)" } ?? "")
        let segments = parts.percentEncodedPath.split(separator: "/").map { "/\($0)" }
        let isMounted = segments.last == "/fhir" || segments.last?.hasPrefix("/fhir-") == true
        url = origin + segments.joined()
        root = origin + (isMounted ? segments.dropLast().joined() : "")
        isSecure = scheme == "https"
    }
}

/// Keeps a caller's text from changing the meaning of a URL or a header.
package enum URLText {
    /// Percent-encodes all but RFC 3986's unreserved characters.
    package static func escaped(_ text: String) -> String {
        text.utf8.map { byte in
            isAlphanumeric(byte) || "-._~".utf8.contains(byte)
                ? String(Unicode.Scalar(byte))
                : (byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)
        }.joined()
    }

    static func query(_ items: [(name: String, value: String)]) -> String {
        items.map { "\(escaped($0.name))=\(escaped($0.value))" }.joined(separator: "&")
    }

    /// FHIR's `id`. Escaping would not do: `_history` and `$everything` are routes, and proxies resolve `..`.
    static func id(_ text: String?, _ what: String = "an id") throws(FHIRError) -> String {
        guard let text, (1...64).contains(text.utf8.count), text != ".", text != "..",
            text.utf8.allSatisfy({ isAlphanumeric($0) || "-.".utf8.contains($0) })
        else { throw .invalid("\(what) is needed, of 1 to 64 letters, digits, '-' and '.'") }
        return text
    }

    static func type(_ text: String?) throws(FHIRError) -> String {
        guard let text, text.first?.isUppercase == true, text.utf8.allSatisfy(isAlphanumeric)
        else { throw .invalid("a resourceType is needed, such as Patient") }
        return text
    }

    static func instance(_ type: String?, _ id: String?) throws(FHIRError) -> String {
        "\(try Self.type(type))/\(try Self.id(id))"
    }

    static func entityTag(_ version: String) throws(FHIRError) -> String {
        "W/\"\(try id(version, "a version"))\""
    }

    static func version(inEntityTag tag: String) -> String {
        tag.trimmingPrefix("W/").filter { $0 != "\"" }
    }

    /// Whether it can be a header's value or a part of a URL as it is.
    static func isVisibleASCII(_ text: some StringProtocol) -> Bool {
        !text.isEmpty && text.utf8.allSatisfy { (0x21...0x7E).contains($0) }
    }

    private static func isAlphanumeric(_ byte: UInt8) -> Bool {
        (0x30...0x39).contains(byte) || (0x61...0x7A).contains(byte | 0x20)
    }
}
