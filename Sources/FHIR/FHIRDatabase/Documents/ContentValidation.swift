import Cryptography
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// What an Attachment's `hash` says of its content, wherever that is kept.
struct HashClaim: Hashable, Sendable {
    private let hash: String
    /// The content's SHA-256 in hexadecimal.
    private let digest: String

    init?(_ attachment: JSONObject) {
        guard let hash = attachment["hash"]?.string,
            let digest = DocumentMarker.digest(in: attachment)
                ?? attachment["data"]?.string.flatMap(Base64Decoder.decode)
                .flatMap({ try? Hex.encode(Crypto.sha256($0)) })
        else { return nil }
        (self.hash, self.digest) = (hash, digest)
    }

    /// R4 "Data Types", Attachment: `hash` is the SHA-1 of the data, in base64. Text that is not base64 has its own issue.
    static func isWrong(_ attachment: JSONObject) -> Bool {
        guard let hash = attachment["hash"]?.string.flatMap(Base64Decoder.decode),
            let content = attachment["data"]?.string.flatMap(Base64Decoder.decode)
        else { return false }
        return (try? SignatureHash.sha1.digest(of: content)) != hash
    }
}

/// Lets validation see the content that a resource keeps in the bucket.
extension Validation {
    /// A validator that accepts a hash which the stored version has for the same content. A resource with a wrong one from
    /// an earlier release can then still be labelled, corrected and merged.
    func validator(keepingHashesOf resource: KeptResource) async throws(FHIRFailure)
        -> ResourceValidator
    {
        let known: Set<HashClaim> = Self.claims(in: try await storedTree(of: resource))
        return ResourceValidator {
            HashClaim.isWrong($0) && HashClaim($0).map(known.contains) != true
        }
    }

    /// Whether R4's own rules need more than the presence of the content. They are decided without the bucket if possible.
    func rulesNeedContent(of resource: KeptResource) async throws(FHIRFailure) -> Bool {
        let documents: [String: NamedDocument] = resource.documents
        var claims: Set<HashClaim> = []
        for element in DocumentMarker.elements(in: .object(resource.tree)) {
            guard let document = DocumentMarker.digest(in: element).flatMap({ documents[$0] })
            else { continue }
            if let size = element["size"], size != .integer(document.bytes) { return true }
            if let claim = HashClaim(element) { claims.insert(claim) }
        }
        guard !claims.isEmpty else { return false }
        return !claims.isSubset(of: Self.claims(in: try await storedTree(of: resource)))
    }

    /// The resource with its content in place. It keeps its markers if it is a Binary that is too large for that, or if the
    /// bucket is away and only `meta` changes, so that it can still get a security label.
    func withContent(_ resource: KeptResource) async throws(FHIRFailure) -> KeptResource {
        let documents: [String: NamedDocument] = resource.documents
        guard documents.values.reduce(0, { $0 + $1.bytes }) <= DocumentText.wholeBytesMax else {
            return resource
        }
        var whole: KeptResource = resource
        do throws(FHIRFailure) {
            let contents: [String: JSONValue] = try await db.data(of: documents)
            whole.tree =
                DocumentMarker.filling(.object(resource.tree), from: contents).object ?? whole.tree
        } catch {
            guard resource.isEdit, resource.editsOnlyMeta(of: try await storedTree(of: resource))
            else { throw resource.located(error) }
        }
        return whole
    }

    /// A Binary must be able to get a security label although its content cannot be checked again.
    func excusingRelabelling(_ issues: Findings, of resource: KeptResource)
        async throws(FHIRFailure) -> Findings
    {
        guard issues.contains(where: \.isLackOfContent),
            let stored = try await storedTree(of: resource), resource.editsOnlyMeta(of: stored),
            stored["meta"]?["profile"] == resource.tree["meta"]?["profile"]
        else { return issues }
        return issues.filter { !$0.isLackOfContent }
    }

    private func storedTree(of resource: KeptResource) async throws(FHIRFailure) -> JSONObject? {
        guard !resource.hasNewID, let record = try await db.record(resource.key) else { return nil }
        return (try? JSONParser.parse(record.value))?.object
    }

    private static func claims(in resource: JSONObject?) -> Set<HashClaim> {
        Set(
            DocumentMarker.elements(in: resource.map(JSONValue.object) ?? .null).compactMap(
                HashClaim.init))
    }
}

extension KeptResource {
    var hasDocuments: Bool { StoredDocument.areNamed(in: terms) }

    /// By digest.
    var documents: [String: NamedDocument] {
        NamedDocument.byDigest(
            StoredDocument.all(in: terms).map { NamedDocument(stored: $0, owner: "\(type)/\(id)") })
    }
}
