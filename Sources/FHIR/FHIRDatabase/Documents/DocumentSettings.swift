import JSON
import ObjectStorage
import Primitives
import RecordModel

/// Where large content is kept (docs/operations/documents.md).
package final class DocumentSettings: Sendable {
    /// Content above this size goes to the bucket.
    package let thresholdBytes: Int
    /// Of one Binary.
    package let bytesMax: Int
    /// A failure if this member cannot make a client for the bucket.
    package let store: Result<DocumentStore, ObjectStoreError>
    private let isFull: @Sendable () async throws -> Bool

    /// - Parameter isFull: whether the documents have reached the setting `document-total-max`.
    package init(
        store: Result<DocumentStore, ObjectStoreError>, thresholdBytes: Int, bytesMax: Int,
        isFull: @escaping @Sendable () async throws -> Bool
    ) {
        (self.store, self.thresholdBytes, self.bytesMax) = (store, thresholdBytes, bytesMax)
        self.isFull = isFull
    }

    /// - Throws: `noSpace` if no further document may be stored.
    package func storeForUpload() async throws -> DocumentStore {
        guard try await isFull() else { return try store.get() }
        throw FHIRFailure(
            .noSpace, .noStore,
            "Not done: the cluster's documents have reached the setting document-total-max. An operator should run spinectl doctor"
        )
    }
}

/// A document, with the version that its errors name.
package struct NamedDocument: Sendable {
    package let stored: StoredDocument
    /// `Type/id/_history/version`.
    package let owner: String

    package var bytes: Int { stored.object.clearBytes }

    package static func all(of record: Record) -> [NamedDocument] {
        StoredDocument.all(in: record.terms).map {
            NamedDocument(
                stored: $0,
                owner:
                    "\(String(decoding: record.key, as: UTF8.self))/_history/\(record.modRevision)"
            )
        }
    }

    static func byDigest(_ documents: [NamedDocument]) -> [String: NamedDocument] {
        Dictionary(documents.map { (Hex.encode($0.stored.digest), $0) }) { $1 }
    }

    /// By digest, those whose markers the record has. A redacted resource keeps the terms of the attachments that it has lost.
    package static func shown(in record: Record) throws(FHIRFailure) -> [String: NamedDocument] {
        guard StoredDocument.areNamed(in: record.terms), let tree = try StoredResource(record)?.tree
        else { return [:] }
        let marked = Set(
            DocumentMarker.elements(in: .object(tree)).compactMap(DocumentMarker.digest))
        return byDigest(all(of: record)).filter { marked.contains($0.key) }
    }
}

extension Database {
    /// nil if new content stays in its record.
    package var documents: DocumentSettings? { settings.documents }

    /// The bucket's address and its own message are for the operator, who has them in the log.
    ///
    /// - Parameter owner: the resource.
    package func failure(_ error: any Error, ofContentOf owner: String) -> FHIRFailure {
        guard error is DocumentDamage || error is ObjectStoreError else {
            return FHIRFailure(wrapping: error)
        }
        settings.metrics.documentFailures.add()
        if let damage = error as? DocumentDamage {
            return FHIRFailure(
                .fault, .exception,
                "The content of \(owner) is damaged in the document bucket: \(damage). An operator should run spinectl doctor"
            )
        }
        return FHIRFailure(
            .unavailable, .noStore,
            "Not done, try again later: the content of \(owner) needs the document bucket, which is unavailable",
            retryAfterSeconds: 5)
    }
}
