/// A URL of `$content`, in any form that a client may have given it.
package struct ContentLink: Equatable, Sendable {
    package let target: ResourceURL
    /// The content's SHA-256 in hexadecimal.
    package let digest: String

    package init?(_ text: String) {
        guard let mark = text.utf8.firstIndex(of: UInt8(ascii: "?")),
            text[..<mark].hasSuffix("$content") || text[..<mark].hasSuffix("%24content"),
            let url = ResourceURL(text),
            let value = text.utf8[mark...].dropFirst().prefix(while: { $0 != UInt8(ascii: "#") })
                .split(separator: UInt8(ascii: "&"))
                .first(where: { $0.starts(with: "sha256=".utf8) })?.dropFirst("sha256=".count),
            value.count == 64, value.allSatisfy("0123456789abcdefABCDEF".utf8.contains)
        else { return nil }
        (target, digest) = (url, String(decoding: value, as: UTF8.self).lowercased())
    }

    /// Whether a page of this base may have given it in place of content. Any other link is an ordinary URL.
    package func isStandIn(under bases: [String]) -> Bool {
        target.version != nil && target.isLocal(to: bases)
    }
}
