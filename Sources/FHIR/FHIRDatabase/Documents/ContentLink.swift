import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// A URL of `$content`, in any form that a client may have given it.
package struct ContentLink: Equatable, Sendable {
    let target: ResourceURL
    /// The content's SHA-256 in hexadecimal.
    package let digest: String

    package init?(_ text: String) {
        guard let mark = text.utf8.firstIndex(of: UInt8(ascii: "?")),
            let url = ResourceURL(text),
            text[..<mark].hasSuffix("$content") || text[..<mark].hasSuffix("%24content"),
            let item = text.utf8[mark...].dropFirst().prefix(while: { $0 != UInt8(ascii: "#") })
                .split(separator: UInt8(ascii: "&"))
                .first(where: { $0.starts(with: "sha256=".utf8) }),
            let bytes = Hex.decode(String(decoding: item.dropFirst(7), as: UTF8.self)),
            bytes.count == 32
        else { return nil }
        (target, digest) = (url, Hex.encode(bytes))
    }

    /// Whether a page of this base may have given it in place of content. Any other link is an ordinary URL.
    func isStandIn(under bases: [String]) -> Bool {
        target.version != nil && target.isLocal(to: bases)
    }
}

extension Database {
    /// Every URL and path under which a link may name this base.
    func linkBases(_ base: String) -> [String] {
        settings.localBases(base) + otherNames.urls + ["/" + mount]
    }

    /// The current version, if the caller may read it or find it. Without a bucket, either gives all its content.
    func shownVersion(_ type: String, _ id: String) async throws(FHIRFailure) -> Record? {
        if let record = try await shown({ try await read(type, id) }) { return record }
        return try await shown { try await read(type, id, for: .search) }
    }

    /// The document of a link; nil if it is gone, or the caller may not have it.
    func document(at link: ContentLink) async throws(FHIRFailure) -> NamedDocument? {
        let (type, id) = (link.target.type, link.target.id)
        var record: Record?
        if let version = link.target.version {
            record = try await shown { try await read(type, id, version: version) }
        }
        if record == nil { record = try await shownVersion(type, id) }
        return try record.map(NamedDocument.shown)?[link.digest]
    }

    private func shown(_ read: () async throws -> SealedRecord) async throws(FHIRFailure) -> Record?
    {
        do { return try await read().disclose() } catch {
            let failure = FHIRFailure(wrapping: error)
            guard [.missing, .denied, .noLongerKept].contains(failure.kind) else { throw failure }
            return nil
        }
    }

    /// A resource from a page, with the content of its links in place if the caller may read that.
    /// Content beyond the size of one request keeps its marker.
    package func followingLinks(in resource: JSONValue, base: String) async throws(FHIRFailure)
        -> JSONValue
    {
        var (contents, bytes): ([String: JSONValue], Int) = ([:], 0)
        for element in DocumentMarker.elements(in: resource) where element["data"] == nil {
            guard let link = DocumentMarker.link(in: element), contents[link.digest] == nil,
                link.isStandIn(under: linkBases(base)), let document = try await document(at: link)
            else { continue }
            bytes += document.bytes
            guard bytes <= DocumentText.wholeBytesMax else { break }
            contents[link.digest] = try await data(of: document)
        }
        return DocumentMarker.rewriting(resource) { element in
            guard let digest = DocumentMarker.link(in: element)?.digest, let data = contents[digest]
            else { return element }
            return DocumentMarker.filling(
                DocumentMarker.ensuring(digest, in: element), with: element["data"] ?? data)
        }
    }
}
