import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import Primitives
import RecordModel

/// A patient's stored summary and consent, as of one read.
struct SummaryRecord: Sendable {
    let number: String
    let document: Resource?
    let consent: Resource?

    init(number: String, in view: SearchView) throws {
        self.number = number
        document = try view.resource(Self.key("DocumentReference", number))
        consent = try view.resource(Self.key("Consent", number))
    }

    func permission() throws(ServiceError) -> SummaryPermission {
        try SummaryPermission(consent: consent.map { .object($0.tree) }, of: number)
    }

    func latest() throws(ServiceError) -> SummaryDocument? {
        guard let document else { return nil }
        return try SummaryDocument(stored: .object(document.tree), of: number)
    }

    /// Whether a partitioned base has bound the two keys to different partitions, or only one of them.
    func isSplit(in view: SearchView) throws -> Bool {
        try view.location(of: Self.key("DocumentReference", number))?.partition
            != view.location(of: Self.key("Consent", number))?.partition
    }

    /// Changes that store a summary, and apply only while the latest summary and the consent are still these.
    func storing(_ summary: Summary, date: String, isSplit: Bool) throws -> ResourceStore.Changes {
        var changes = ResourceStore.Changes()
        let id = SummarySubject.resourceID(number)
        changes.require(Self.key("DocumentReference", number), at: document?.record.modRevision)
        changes.require(Self.key("Consent", number), at: consent?.record.modRevision)
        try changes.put(
            SummaryDocument.resource(for: summary, date: date), type: "DocumentReference", id: id,
            method: "PUT")
        // A partitioned base drops a compare on a key that is unbound or in another partition. Writing the Consent binds
        // it to the summary's partition, or fails the commit.
        if consent == nil || isSplit {
            let content =
                consent.map { .object($0.tree) }
                ?? SummaryPermission.ask.consent(of: number, date: nil)
            try changes.put(content, type: "Consent", id: id, method: "PUT")
        }
        return changes
    }

    private static func key(_ type: String, _ number: String) -> Bytes {
        Bytes("\(type)/\(SummarySubject.resourceID(number))".utf8)
    }
}
