import Foundation
import JSON
import SnapshotArchive
import Synchronization

/// Keeps the content of a Binary that is too large for a transaction in a file of the state directory. The resource then has
/// `file:` and the content's SHA-256 as its `data`, which no base64 can equal.
struct LargeBinaries {
    /// More than this exceeds `WritePlan`'s limit in base64, so such a version is always written alone.
    static let inlineBytesMax = 9 << 20
    private static let prefix = "file:"
    /// A multiple of 3, so that the chunks need no padding.
    private static let chunkBytes = 3 << 18

    let directory: String

    /// The value of a Binary's `data` for this content.
    func data(for content: Data) throws -> JSONValue {
        guard content.count > Self.inlineBytesMax else {
            return .string(content.base64EncodedString())
        }
        let digest = try Self.sha256(content)
        if access("\(directory)/\(digest)", F_OK) != 0 {
            try content.write(to: URL(fileURLWithPath: "\(directory)/\(digest)"), options: .atomic)
        }
        return .string(Self.prefix + digest)
    }

    /// Moves large inline content out, so that a version has one form however the source sent it.
    func storing(_ resource: JSONValue) throws -> JSONValue {
        guard resource["resourceType"] == "Binary", let text = resource["data"]?.string,
            text.utf8.count > Self.inlineBytesMax, let content = Data(base64Encoded: text)
        else { return resource }
        return resource.setting("data", to: try data(for: content))
    }

    /// Mapped into memory; nil if the resource's content is not in a file.
    func content(of resource: JSONValue?) throws -> Data? {
        guard let digest = Self.fileName(in: resource) else { return nil }
        return try Data(
            contentsOf: URL(fileURLWithPath: "\(directory)/\(digest)"), options: .alwaysMapped)
    }

    static func fileName(in resource: JSONValue?) -> String? {
        guard resource?["resourceType"] == "Binary", let text = resource?["data"]?.string,
            text.hasPrefix(prefix)
        else { return nil }
        return SHA256Digest(hex: String(text.dropFirst(prefix.count)))?.description
    }

    /// The JSON of a Binary, piece by piece, with `data` last.
    static func chunks(of resource: JSONValue, content: Data) -> @Sendable () -> [UInt8] {
        var head = JSONObject(["resourceType": "Binary"])
        for member in resource.object?.members ?? [] where member.name != "data" {
            head[member.name] = member.value
        }
        let start = Array(JSONValue.object(head).serialized().dropLast() + #","data":""#.utf8)
        let position = Mutex(0)
        return {
            let offset = position.withLock { offset in
                defer { offset += chunkBytes }
                return offset
            }
            guard offset < content.count else { return [] }
            let end = min(offset + chunkBytes, content.count)
            var chunk = offset == 0 ? start : []
            chunk += content.subdata(in: offset..<end).base64EncodedData()
            if end == content.count { chunk += #""}"#.utf8 }
            return chunk
        }
    }

    /// Gives a version of the target the source's `data` wherever the content is equal. The target's history has only the
    /// digest of content that is in its bucket.
    static func aligning(_ stored: JSONValue, with source: JSONValue) throws -> JSONValue {
        var aligned = stored
        for path in AttachmentGaps.paths(in: stored) + (fileName(in: source) == nil ? [] : [[]]) {
            guard let digest = try digest(of: source[path: path]),
                try digest == self.digest(of: stored[path: path])
            else { continue }
            aligned = aligned.changing(path[...]) {
                $0.setting("data", to: source[path: path]?["data"])
            }
        }
        return aligned
    }

    private static func digest(of holder: JSONValue?) throws -> String? {
        guard let text = holder?["data"]?.string else { return AttachmentGaps.sha256(of: holder) }
        return try fileName(in: holder)
            ?? Data(base64Encoded: text, options: .ignoreUnknownCharacters).map(sha256)
    }

    static func sha256(_ content: Data) throws -> String {
        try content.withUnsafeBytes { try SHA256Digest(of: $0).description }
    }
}
