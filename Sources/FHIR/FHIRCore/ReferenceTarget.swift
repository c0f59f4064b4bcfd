/// The parsed value of `Reference.reference` (R4 "References", "Literal References").
///
/// It is strict, and the search index stores what it finds. `ResourceURL` also reads the links that a client can follow.
package enum ReferenceTarget: Equatable, Sendable {
    /// `#id`. An empty id refers to the resource that contains the referring one.
    case contained(id: String)
    /// `Patient/1` or `Patient/1/_history/2`.
    case relative(type: String, id: String, version: String?)
    /// An HTTP URL that ends like a relative reference. The base ends with a slash.
    case absolute(base: String, type: String, id: String, version: String?)
    /// `Patient?identifier=…`, which a transaction replaces.
    case conditional(type: String, query: String)
    /// Any other absolute URI, such as `urn:uuid:…`, or a resource that is contained in another
    /// one (`Observation/1#patient`).
    case opaque
    case malformed

    package init(_ text: String) { self = text.withBytes(Self.parse) }

    /// The resource type that the text names.
    package var type: String? {
        switch self {
        case .relative(let type, _, _), .absolute(_, let type, _, _), .conditional(let type, _):
            type
        case .contained, .opaque, .malformed: nil
        }
    }

    /// `http://server/base/` of a RESTful `fullUrl`. Its id need not be valid, because a transaction may replace it.
    package static func base(ofEntry fullURL: String?) -> String? {
        guard let fullURL, let slash: String.Index = fullURL.utf8.lastIndex(of: UInt8(ascii: "/")),
            case .absolute(let base, _, _, _) = ReferenceTarget(fullURL[...slash] + "0")
        else { return nil }
        return base
    }

    /// The `fullUrl` and version of the entry that a reference names (R4 "Bundle", "Resolving references in Bundles").
    ///
    /// - Parameter base: of the referring entry. Without it, a relative reference stays relative.
    package static func entry(named text: String, base: String?) -> (url: String, version: String?)
    {
        switch ReferenceTarget(text) {
        case .relative(let type, let id, let version): ("\(base ?? "")\(type)/\(id)", version)
        case .absolute(let base, let type, let id, let version): ("\(base)\(type)/\(id)", version)
        default: (text, nil)
        }
    }

    private static func parse(_ bytes: UTF8Bytes) -> ReferenceTarget {
        let end: Int = bytes.firstIndex { !$0.isLetter } ?? bytes.count
        // Most references are `Type/id`, which needs one pass.
        if end < bytes.count, bytes[end] == UInt8(ascii: "/") {
            let (type, id): (String, String) = (string(bytes[..<end]), string(bytes[(end + 1)...]))
            if ResourceID.isValid(id), ResourceType.exists(type) {
                return .relative(type: type, id: id, version: nil)
            }
        }
        if bytes.first == UInt8(ascii: "#") { return .contained(id: string(bytes[1...])) }
        if bytes.starts(with: "http://".utf8) || bytes.starts(with: "https://".utf8) {
            // The base is at least `http://h/`, so a host is never taken for a type.
            guard let tail = tail(of: bytes), tail.start > "https://".utf8.count else {
                return .opaque
            }
            return .absolute(
                base: string(bytes[..<tail.start]), type: tail.type, id: tail.id,
                version: tail.version)
        }
        // RFC 3986, section 3.1.
        let afterScheme: UInt8? = bytes[end...].first {
            !$0.isLetter && !"0123456789+-.".utf8.contains($0)
        }
        return end > 0 && afterScheme == UInt8(ascii: ":") ? .opaque : parseRelative(bytes)
    }

    private static func parseRelative(_ bytes: UTF8Bytes) -> ReferenceTarget {
        if let mark = bytes.firstIndex(of: UInt8(ascii: "?")) {
            let type = string(bytes[..<mark])
            guard ResourceType.exists(type), mark + 1 < bytes.count else {
                return .malformed
            }
            return .conditional(type: type, query: string(bytes[(mark + 1)...]))
        }
        let end = bytes.firstIndex(of: UInt8(ascii: "#")) ?? bytes.count
        guard let tail = tail(of: UTF8Bytes(rebasing: bytes[..<end])), tail.start == 0 else {
            return .malformed
        }
        if end < bytes.count {
            return ResourceID.isValid(string(bytes[(end + 1)...]))
                ? .opaque : .malformed
        }
        return .relative(type: tail.type, id: tail.id, version: tail.version)
    }

    /// Reads `Type/id` or `Type/id/_history/version` backwards from the end.
    fileprivate static func tail(
        of bytes: UTF8Bytes
    ) -> (start: Int, type: String, id: String, version: String?)? {
        var start = bytes.count + 1
        func previousSegment() -> String {
            guard start > 0 else { return "" }
            let end = start - 1
            start = bytes[..<end].lastIndex(of: UInt8(ascii: "/")).map { $0 + 1 } ?? 0
            return string(bytes[start..<end])
        }
        var id = previousSegment()
        var type = previousSegment()
        var version: String?
        if type == "_history" {
            guard ResourceID.isValid(id) else { return nil }
            version = id
            id = previousSegment()
            type = previousSegment()
        }
        guard ResourceType.exists(type), ResourceID.isValid(id) else {
            return nil
        }
        return (start, type, id, version)
    }

    fileprivate static func string(_ bytes: Slice<UTF8Bytes>) -> String {
        String(decoding: UTF8Bytes(rebasing: bytes), as: UTF8.self)
    }
}

/// The resource that a link leads to, whatever its encoding, fragment, query, canonical version, operation or scheme.
///
/// Access control and the audit log use it, because there a missed link is worse than a false one.
package struct ResourceURL: Hashable, Sendable {
    /// The text before the type, without the last slash; nil for a relative link.
    package let base: String?
    package let type: String
    package let id: String
    package let version: String?

    package init?(_ text: String) {
        guard let parsed: ResourceURL = text.withBytes({ Self($0) }) else { return nil }
        self = parsed
    }

    private init?(_ bytes: UTF8Bytes) {
        let path: Slice<UTF8Bytes> = bytes.prefix {
            $0 != UInt8(ascii: "#") && $0 != UInt8(ascii: "?") && $0 != UInt8(ascii: "|")
        }
        let plain: ResourceURL? = Self(path: UTF8Bytes(rebasing: path))
        if let plain, plain.id.utf8.first != UInt8(ascii: ".") {
            self = plain
            return
        }
        guard path.contains(where: { "/%\\".utf8.contains($0) }),
            let url: ResourceURL = Self.normalized(path).withUnsafeBufferPointer(Self.init(path:))
                ?? plain
        else { return nil }
        self = url
    }

    private init?(path bytes: UTF8Bytes) {
        guard let last: Int = bytes.lastIndex(of: UInt8(ascii: "/")) else { return nil }
        let suffix: Slice<UTF8Bytes> = bytes[(last + 1)...]
        let hasSuffix: Bool =
            suffix.isEmpty || suffix.first == UInt8(ascii: "$")
            || suffix.elementsEqual("_history".utf8)
        let path: UTF8Bytes = hasSuffix ? UTF8Bytes(rebasing: bytes[..<last]) : bytes
        guard let tail = ReferenceTarget.tail(of: path) else { return nil }
        base = tail.start == 0 ? nil : ReferenceTarget.string(bytes[..<(tail.start - 1)])
        (type, id, version) = (tail.type, tail.id, tail.version)
    }

    /// The URL as the router may get it from a client or proxy: decoded once, and without white space, backslashes, dot
    /// segments or repeated slashes (RFC 3986, section 6.2.2; WHATWG URL, "URL parsing").
    private static func normalized(_ text: some Sequence<UInt8>) -> [UInt8] {
        let slash: UInt8 = UInt8(ascii: "/")
        var rest: ArraySlice<UInt8> = text.filter { !"\t\n\r".utf8.contains($0) }.drop {
            $0 <= 0x20
        }
        while let last: UInt8 = rest.last, last <= 0x20 { rest.removeLast() }
        var decoded: [UInt8] = []
        while var byte: UInt8 = rest.popFirst() {
            if byte == UInt8(ascii: "%"), rest.count >= 2,
                let value = UInt8(String(decoding: rest.prefix(2), as: UTF8.self), radix: 16)
            {
                (byte, rest) = (value, rest.dropFirst(2))
            }
            decoded.append(byte == UInt8(ascii: "\\") ? slash : byte)
        }
        let start: Int = pathStart(in: decoded)
        var segments: [ArraySlice<UInt8>] = []
        for segment in decoded[start...].split(separator: slash)
        where !segment.elementsEqual(".".utf8) {
            if segment.elementsEqual("..".utf8) {
                _ = segments.popLast()
            } else {
                segments.append(segment)
            }
        }
        let origin: [UInt8] = start == 0 ? [] : Array(decoded[..<start]) + [slash]
        return origin + Array(segments.joined(separator: [slash]))
    }

    /// The offset after the scheme and host; 0 if there is no host.
    private static func pathStart(in url: [UInt8]) -> Int {
        let slash: UInt8 = UInt8(ascii: "/")
        guard let first: Int = url.firstIndex(of: slash), url[first...].starts(with: "//".utf8),
            first == 0 || url[first - 1] == UInt8(ascii: ":")
        else { return 0 }
        return url[(first + 2)...].firstIndex(of: slash) ?? url.count
    }

    /// The host is in lower case and without a default port. It is empty if the URL has none.
    private static func location(of base: String) -> (host: String, path: [UInt8]) {
        let url: [UInt8] = normalized(base.utf8)
        let start: Int = pathStart(in: url)
        let origin: String = String(decoding: url[..<start], as: UTF8.self).lowercased()
        var host: Substring = origin.drop { $0 != "/" }
        for port in [":80", ":443"] where host.hasSuffix(port) { host.removeLast(port.count) }
        return (String(host), Array(url[start...].drop { $0 == UInt8(ascii: "/") }))
    }

    package var key: [UInt8] { Array("\(type)/\(id)".utf8) }

    /// The scheme is ignored, because a pointer may name this base under a proxy's.
    ///
    /// - Parameter bases: the URLs or paths of one base, which include its former ones.
    package func isLocal(to bases: [String]) -> Bool {
        guard let base, !bases.contains(base) else { return true }
        let own: (host: String, path: [UInt8]) = Self.location(of: base)
        return own.host.isEmpty && own.path.isEmpty
            || bases.map(Self.location).contains {
                $0.path == own.path && (own.host.isEmpty || $0.host == own.host)
            }
    }
}

private typealias UTF8Bytes = UnsafeBufferPointer<UInt8>

extension UInt8 {
    fileprivate var isLetter: Bool { (self | 0x20) &- 0x61 < 26 }
}

extension String {
    fileprivate func withBytes<Result>(_ body: (UTF8Bytes) -> Result) -> Result {
        utf8.withContiguousStorageIfAvailable(body) ?? Array(utf8).withUnsafeBufferPointer(body)
    }
}
