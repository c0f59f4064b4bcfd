import Primitives

/// The cluster's last check of its documents.
package struct DocumentFacts: Sendable {
    package var damaged = 0
    /// Some of them, as `BASE/Type/id`; empty if the caller may not see the keys of records.
    package var resources: [String] = []
    /// Why the last check, or its deletions, failed.
    package var failure: String?
    /// Those that have used the same folder of the bucket.
    package var otherClusters = 0
    /// The size of all documents, and the setting `document-total-max`.
    package var bytes = 0.0, bytesMax = 0.0

    package init() {}
}

extension Examination {
    mutating func checkDocuments() {
        guard let documents = facts.documents else { return }
        if documents.damaged > 0 {
            let named: String =
                documents.resources.isEmpty ? "" : ": \(Words.some(documents.resources.distinct))"
            report(
                .critical, nil,
                "\(documents.damaged.counting("document")) missing or altered in the bucket\(named)",
                action:
                    "With the role recovery, `spinectl documents check` lists the resources, and `spinectl documents repair --identity FILE --signer KEY` restores their content from the backups.",
                .documents)
        }
        if documents.bytesMax > 0, documents.bytes >= 0.75 * documents.bytesMax {
            let isFull: Bool = documents.bytes >= documents.bytesMax
            report(
                isFull ? .critical : .warning, nil,
                "the documents take \(Words.size(documents.bytes)), and new ones \(isFull ? "are" : "will be") refused from \(Words.size(documents.bytesMax))",
                action:
                    "Raise the setting document-total-max, or expunge documents and run `spinectl documents check --quick`. Before cluster level 6, finish the upgrade first, since a full recovery point may fail above 4 TiB.",
                .documents)
        }
        if let failure = documents.failure {
            report(
                .warning, nil, "the check of the documents fails: \(failure)",
                action:
                    "Every member must be able to list, read, write and delete in the bucket. Then run `spinectl documents check`.",
                .documents)
        }
        if documents.otherClusters > 0 {
            report(
                .warning, nil,
                "another cluster has used the same folder of the document bucket, so no unused object is deleted",
                action: "Once that cluster is gone for good, run `spinectl documents adopt`.",
                .documents)
        }
    }
}
