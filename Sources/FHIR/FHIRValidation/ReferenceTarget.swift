import FHIRSchema

/// The parsed value of `Reference.reference` (R4 "References", "Literal References").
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

    package init(_ text: String) {
        if let plain = text.withBytes(Self.parsePlain) {
            self = plain
        } else if let id = text.removing(prefix: "#") {
            self = .contained(id: id)
        } else if text.hasBytes(prefix: "http://") || text.hasBytes(prefix: "https://") {
            self = text.withBytes { bytes in
                // The base is at least `http://h/`, so a host is never taken for a type.
                guard let tail = Self.tail(of: bytes), tail.start > "https://".utf8.count else {
                    return .opaque
                }
                return .absolute(
                    base: Self.string(bytes[..<tail.start]), type: tail.type, id: tail.id,
                    version: tail.version)
            }
        } else if text.isAbsoluteURI {
            self = .opaque
        } else {
            self = text.withBytes(Self.parseRelative)
        }
    }

    /// The resource type that the text names.
    package var type: String? {
        switch self {
        case .relative(let type, _, _), .absolute(_, let type, _, _), .conditional(let type, _):
            type
        case .contained, .opaque, .malformed: nil
        }
    }

    /// `Type/id`, which most references are, in one pass.
    private static func parsePlain(_ bytes: UTF8Bytes) -> ReferenceTarget? {
        guard let slash = bytes.firstIndex(where: { !$0.isLetter }),
            bytes[slash] == UInt8(ascii: "/"),
            PrimitiveFormat.isID(UTF8Bytes(rebasing: bytes[(slash + 1)...])),
            let type = Schema.r4.resourceType(named: string(bytes[..<slash]))
        else { return nil }
        return .relative(type: type.name, id: string(bytes[(slash + 1)...]), version: nil)
    }

    private static func parseRelative(_ bytes: UTF8Bytes) -> ReferenceTarget {
        if let mark = bytes.firstIndex(of: UInt8(ascii: "?")) {
            let type = string(bytes[..<mark])
            guard Schema.r4.resourceType(named: type) != nil, mark + 1 < bytes.count else {
                return .malformed
            }
            return .conditional(type: type, query: string(bytes[(mark + 1)...]))
        }
        let end = bytes.firstIndex(of: UInt8(ascii: "#")) ?? bytes.count
        guard let tail = tail(of: UTF8Bytes(rebasing: bytes[..<end])), tail.start == 0 else {
            return .malformed
        }
        if end < bytes.count {
            return PrimitiveFormat.isID(UTF8Bytes(rebasing: bytes[(end + 1)...]))
                ? .opaque : .malformed
        }
        return .relative(type: tail.type, id: tail.id, version: tail.version)
    }

    /// Reads `Type/id` or `Type/id/_history/version` backwards from the end.
    private static func tail(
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
            guard id.withBytes(PrimitiveFormat.isID) else { return nil }
            version = id
            id = previousSegment()
            type = previousSegment()
        }
        guard Schema.r4.resourceType(named: type) != nil, id.withBytes(PrimitiveFormat.isID) else {
            return nil
        }
        return (start, type, id, version)
    }

    private static func string(_ bytes: Slice<UTF8Bytes>) -> String {
        String(decoding: UTF8Bytes(rebasing: bytes), as: UTF8.self)
    }
}
