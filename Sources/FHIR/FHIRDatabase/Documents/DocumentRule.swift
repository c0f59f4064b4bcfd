import FHIRCore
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
/// 4. A marker or link gives a write only content that the writer may read.
struct DocumentRule: Sendable {
    /// As the writer sees the base.
    private let db: Database
    private let base: String
    /// These four are positions in `WriteSet.resources`.
    private var marked: [Int] = []
    private var large: [Int] = []
    private var mayBeTooLarge: [Int] = []
    /// Binaries that are sent with no content and no sign of any.
    private var empty: [Int] = []

    private var bytesMax: Int { db.limits.bodyBytesMax }

    /// nil if the writes have nothing for it to do.
    init?(_ writes: WriteSet, db: Database, base: String) {
        guard writes.isFromClient else { return nil }
        (self.db, self.base) = (db, base)
        for (number, resource) in writes.resources.enumerated() {
            let survey = ContentSurvey(resource.tree)
            if survey.hasStandIn { marked.append(number) }
            if survey.hasStandIn || survey.bytesAtMost > bytesMax { mayBeTooLarge.append(number) }
            if survey.longestData > 0, survey.longestData > db.documents?.thresholdBytes ?? .max {
                large.append(number)
            }
            if resource.type == "Binary", resource.tree["data"] == nil, !survey.hasStandIn,
                !resource.hasNewID, !resource.isEdit, !KeptResource.isMigrated(resource.sentMeta)
            {
                empty.append(number)
            }
        }
        if large.isEmpty, mayBeTooLarge.isEmpty, empty.isEmpty { return nil }
    }

    /// The services read their records within a view, and keep working while the bucket is away. None keeps a Bundle of
    /// the type `document`. A base may become the summaries' after it has been filled.
    private func isReadByService(_ resource: KeptResource) -> Bool {
        if resource.type == "Bundle", resource.tree["type"] == "document" { return false }
        return resource.key.starts(with: db.services.rules.summaryPrefix.utf8)
            || db.services.owners.contains { $0.claims(resource.type, resource.id, resource.tree) }
    }

    /// Leaves each marker and link as a bare marker with its document, or as `data`.
    func resolveMarkers(_ writes: inout WriteSet) async throws(FHIRFailure) {
        var fetchedBytes = 0
        for number in marked {
            let resource: KeptResource = writes.resources[number]
            do throws(FHIRFailure) {
                let resolved: KeptResource = try await resolve(resource, &writes, &fetchedBytes)
                writes.resources[number] = resolved
            } catch { throw resource.located(error) }
        }
        for number in mayBeTooLarge { try checkSize(of: writes.resources[number]) }
        // A Binary's link is in `meta`, which many clients drop before an update. The rule does not depend on where the
        // content is, so that a client which passes its tests without a bucket also works with one.
        for binary in empty.map({ writes.resources[$0] }) {
            guard let stored = try await replacedVersion(of: binary, isMerge: false),
                StoredDocument.areNamed(in: stored.terms)
                    || (try? JSONParser.parse(stored.value))?["data"] != nil
            else { continue }
            throw binary.located(
                FHIRFailure(
                    .brokenRule, .businessRule,
                    "The update would remove the content of Binary/\(binary.id). Send 'data', or the 'meta' that a search "
                        + "has given in its place, or remove 'data' with a patch"))
        }
    }

    private func resolve(_ sent: KeptResource, _ writes: inout WriteSet, _ fetchedBytes: inout Int)
        async throws(FHIRFailure) -> KeptResource
    {
        var resource: KeptResource = sent
        let elements: [JSONObject] = DocumentMarker.elements(in: .object(sent.tree))
        let uploaded: [StoredDocument] = writes.uploaded.map { [$0] } ?? []
        var available: [String: StoredDocument] = Dictionary(
            uniqueKeysWithValues: uploaded.map { (Hex.encode($0.digest), $0) })
        var (storedLinks, isOutdated): ([ContentLink], Bool) = ([], false)
        let needsStored: Bool = elements.contains {
            $0["data"] == nil && DocumentMarker.digest(in: $0).flatMap { available[$0] } == nil
        }
        if needsStored, !sent.hasNewID {
            let stored: Record? = try await replacedVersion(of: sent, isMerge: writes.isMerge)
            if stored != nil || sent.isEdit {
                let added = Precondition(unchanged: stored).compares(sent.key).filter {
                    !writes.compares.contains($0)
                }
                writes.compares += added
                // An edit has a compare of the version that it was made from, and that now fails.
                isOutdated = sent.isEdit && !added.isEmpty
            }
            if let stored, let tree = try StoredResource(stored)?.tree {
                available.merge(try NamedDocument.shown(in: stored).mapValues(\.stored)) { a, _ in a
                }
                storedLinks = DocumentMarker.elements(in: .object(tree)).compactMap(
                    DocumentMarker.link)
            }
        }

        let bases: [String] = db.linkBases(base)
        /// The digest of the content that an element stands for.
        func wanted(by element: JSONObject) -> String? {
            if let digest = DocumentMarker.digest(in: element) { return digest }
            guard let link = DocumentMarker.link(in: element) else { return nil }
            let isOurs: Bool =
                DocumentMarker.standsIn(element, under: bases)
                || link.target.key == sent.key && available[link.digest] != nil
            return isOurs ? link.digest : nil
        }
        // The writer may have taken the link from another resource, or a concurrent update may have replaced the content
        // since its search. The write gets the content, as one with `data` would. It is copied, because the other version's
        // objects may be collected at any time.
        var copied: [String: JSONValue] = [:]
        for element in elements where element["data"] == nil {
            guard let digest = wanted(by: element), available[digest] == nil, copied[digest] == nil
            else { continue }
            let link: ContentLink? = DocumentMarker.link(in: element)
            // An editor has not chosen a link that is stored already, so its rights must not copy another resource's content.
            let isStored: Bool =
                DocumentMarker.digest(in: element) == nil && link.map(storedLinks.contains) == true
            if let link, link.digest == digest, link.target.key == sent.key || !isStored,
                let document = try await db.document(at: link)
            {
                guard fetchedBytes + document.bytes <= DocumentText.wholeBytesMax else {
                    if isStored { continue }
                    throw FHIRFailure(
                        .oversized, .tooLong,
                        "The links to $content would copy more than \(DocumentText.wholeBytesMax) bytes. "
                            + "Send fewer in one request, or upload the content as a Binary")
                }
                fetchedBytes += document.bytes
                copied[digest] = try await db.data(of: document)
            } else if !isOutdated, !isStored {
                throw Self.foreignMarker
            }
        }

        let tree: JSONValue = DocumentMarker.rewriting(.object(sent.tree)) { element in
            guard let digest = wanted(by: element) else { return element }
            let marked: JSONObject = DocumentMarker.ensuring(digest, in: element)
            if let data = element["data"] ?? copied[digest] {
                return DocumentMarker.filling(marked, with: data)
            }
            // An earlier release has stored this link without its content.
            guard let document = available[digest] else { return element }
            resource.terms += document.terms
            return DocumentMarker.unlinking(marked)
        }
        resource.tree = tree.object ?? sent.tree
        resource.terms = resource.terms.sortedWithoutDuplicates()
        return resource
    }

    /// nil also if the writer may neither read it nor find it. The server has made an edit from a version that it has read.
    private func replacedVersion(of resource: KeptResource, isMerge: Bool) async throws(FHIRFailure)
        -> Record?
    {
        if resource.isEdit || isMerge { return try await db.unscreened.record(resource.key) }
        return try await db.shownVersion(resource.type, resource.id)
    }

    static let foreignMarker = FHIRFailure(
        .brokenRule, .businessRule,
        "The extension \(DocumentMarker.url), or a link to $content, stands for content that cannot be found here, "
            + "or that you may not read. Send the content in 'data': a read of the resource that has it returns it"
    )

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
        // A link to another version has become `data`.
        for number in Set(large + marked).sorted() where !isReadByService(resources[number]) {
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
                guard let document = rest.popFirst() ?? nil, element["data"] != nil else {
                    return element
                }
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
