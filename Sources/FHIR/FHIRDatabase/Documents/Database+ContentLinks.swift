import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Follows links to `$content` with the rights of the caller.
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

    /// Whether no earlier version is from the same second, so that this one's date is a strong validator (RFC 9110 §8.8.2.2).
    /// The caller has been allowed the version.
    package func isFirstInItsSecond(_ version: Revision, of key: Bytes) async throws(FHIRFailure)
        -> Bool
    {
        let db: Database = asServer(.policyFacts)
        guard let own = try await db.lastVersion(of: key, before: version.next)?.content,
            own.modRevision == version
        else { return false }
        guard let earlier = try await db.lastVersion(of: key, before: version) else {
            return own.version == 1
        }
        return earlier.timestamp.microseconds / 1_000_000 < own.timestamp.microseconds / 1_000_000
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
