import FHIRSearch
import JSON
import ObjectStorage
import Primitives
import RecordModel

/// Moves the large content of a client's writes to the bucket, and gives their markers the documents that they name.
///
/// Invariants:
/// 1. A stored marker has a document, and a document has a marker.
/// 2. A document belongs to one resource. A version gets it from its own request, or from the version that it replaces.
/// 3. A resource with its content in place fits into a request, so its export can be imported.
struct DocumentRule: Sendable {
    private let db: Database
    /// These three are positions in `WriteSet.resources`.
    private var marked: [Int] = []
    private var large: [Int] = []
    private var mayBeTooLarge: [Int] = []

    private var bytesMax: Int { db.limits.bodyBytesMax }

    /// nil if the writes have nothing for it to do.
    init?(_ writes: WriteSet, db: Database) {
        guard writes.isFromClient else { return nil }
        self.db = db
        for (number, resource) in writes.resources.enumerated() {
            let survey = ContentSurvey(resource.tree)
            if survey.hasMarker { marked.append(number) }
            if survey.hasMarker || survey.bytesAtMost > bytesMax { mayBeTooLarge.append(number) }
            if survey.longestData > 0, survey.longestData > db.documents?.thresholdBytes ?? .max,
                !isReadByService(resource)
            {
                large.append(number)
            }
        }
        if large.isEmpty, mayBeTooLarge.isEmpty { return nil }
    }

    /// The services read their records within a view, and keep working while the bucket is away. None keeps a Bundle of
    /// the type `document`. A base may become the summaries' after it has been filled.
    private func isReadByService(_ resource: KeptResource) -> Bool {
        if resource.type == "Bundle", resource.tree["type"] == "document" { return false }
        return resource.key.starts(with: db.services.rules.summaryPrefix.utf8)
            || db.services.owners.contains { $0.claims(resource.type, resource.id, resource.tree) }
    }

    /// Call it once the writer is known to be allowed to replace the stored versions.
    func resolveMarkers(_ writes: inout WriteSet) async throws(FHIRFailure) {
        var outdated: Set<Int> = []
        for number in marked {
            var resource: KeptResource = writes.resources[number]
            var wanted: Set<String> = []
            let tree: JSONValue = DocumentMarker.rewriting(.object(resource.tree)) { element in
                guard let digest = DocumentMarker.digest(in: element) else { return element }
                if let data = element["data"] { return DocumentMarker.filling(element, with: data) }
                wanted.insert(digest)
                return DocumentMarker.unlinking(element)
            }
            resource.tree = tree.object ?? resource.tree
            func keep(_ documents: [StoredDocument]) {
                for document in documents where wanted.remove(Hex.encode(document.digest)) != nil {
                    resource.terms = (resource.terms + document.terms).sortedWithoutDuplicates()
                }
            }
            keep(writes.uploaded.map { [$0] } ?? [])
            if !wanted.isEmpty, !resource.hasNewID {
                let stored: Record? = try await db.record(resource.key)
                let version: Precondition = stored.map { .version($0.modRevision) } ?? .absent
                let added = version.compares(resource.key).filter { !writes.compares.contains($0) }
                writes.compares += added
                // An edit has a compare of the version that it was made from, and that now fails.
                if resource.isEdit, !added.isEmpty { outdated.insert(number) }
                keep(stored.map { StoredDocument.all(in: $0.terms) } ?? [])
            }
            guard wanted.isEmpty || outdated.contains(number) else {
                throw resource.located(Self.foreignMarker)
            }
            writes.resources[number] = resource
        }
        for number in mayBeTooLarge { try checkSize(of: writes.resources[number]) }
    }

    static let foreignMarker = FHIRFailure(
        .brokenRule, .businessRule,
        "The extension \(DocumentMarker.url) stands for content that the current version of this resource does not have. "
            + "Send the content in 'data': a read of the resource that has it returns it")

    /// A Binary's own content may be larger, because its request is streamed.
    private func checkSize(of resource: KeptResource) throws(FHIRFailure) {
        let sizes = Dictionary(
            StoredDocument.all(in: resource.terms).map {
                (Hex.encode($0.digest), Base64Encoder.length(of: $0.object.clearBytes))
            }
        ) { $1 }
        var (tree, bytes) = (resource.tree, 0)
        if resource.type == "Binary" { (tree["data"], tree["_data"]) = (nil, nil) }
        let filled: JSONValue = DocumentMarker.rewriting(.object(tree)) { element in
            guard let size = DocumentMarker.digest(in: element).flatMap({ sizes[$0] }) else {
                return element
            }
            bytes += size
            return DocumentMarker.filling(element, with: "")
        }
        bytes += filled.serialized().count
        guard bytes > bytesMax else { return }
        throw resource.located(
            FHIRFailure(
                .oversized, .tooLong,
                "The resource has \(bytes) bytes as JSON with its attachments, and the limit is \(bytesMax). "
                    + "Store large content as a Binary, and give its URL in the attachment"))
    }

    /// - Returns: by position, the document for each of the resource's `DocumentMarker.elements` that gets one.
    func upload(_ resources: [KeptResource]) async throws(FHIRFailure) -> [Int: [StoredDocument?]] {
        guard let settings = db.documents else { return [:] }
        var uploads: [Int: [StoredDocument?]] = [:]
        for number in large {
            let resource: KeptResource = resources[number]
            for element in DocumentMarker.elements(in: .object(resource.tree)) {
                var document: StoredDocument?
                if let text = element["data"]?.string, text.utf8.count > settings.thresholdBytes,
                    DocumentMarker.isContent(element), let content = Base64Decoder.decode(text),
                    content.count > settings.thresholdBytes
                {
                    do { document = try await settings.storeForUpload().put(content) } catch {
                        let name = resource.type + (resource.hasNewID ? "" : "/\(resource.id)")
                        throw resource.located(db.failure(error, ofContentOf: name))
                    }
                }
                uploads[number, default: []].append(document)
            }
        }
        return uploads
    }

    /// Replaces the uploaded content with markers.
    static func mark(_ uploads: [Int: [StoredDocument?]], in writes: inout WriteSet) {
        for (number, documents) in uploads {
            var resource: KeptResource = writes.resources[number]
            var (rest, digests) = (
                documents[...], Set(StoredDocument.all(in: resource.terms).map(\.digest))
            )
            let tree: JSONValue = DocumentMarker.rewriting(.object(resource.tree)) { element in
                guard let document = rest.popFirst() ?? nil else { return element }
                if digests.insert(document.digest).inserted { resource.terms += document.terms }
                return DocumentMarker.marking(element, digest: Hex.encode(document.digest))
            }
            resource.tree = tree.object ?? resource.tree
            resource.terms = resource.terms.sortedWithoutDuplicates()
            writes.resources[number] = resource
        }
    }
}

extension KeptResource {
    /// For a version that the server makes from another, with all its markers.
    package mutating func keepDocuments(of record: Record) {
        guard StoredDocument.areNamed(in: record.terms) else { return }
        terms = (terms + record.terms.filter(StoredDocument.isTerm)).sortedWithoutDuplicates()
    }
}
