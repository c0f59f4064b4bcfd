import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import Primitives
import RecordModel

/// The summaries and consents under all of a patient's NHS numbers, as of one read.
package struct SummaryRecord: Sendable {
    /// The entries for the latest summary name the patient only by number, so they use no override.
    private static let referenceProfile = Redaction.Profile(isOverridable: false)

    private let subject: ResolvedPatient
    /// The current one.
    private let number: String
    private let consents: SummaryConsents
    /// By NHS number.
    private var documents: [String: SealedResource] = [:]
    /// The current number has never had a summary or a Consent. Only a read for an upload finds that out.
    private var isUnused: Bool = false

    /// nil if PDS does not hold the number.
    private var patient: PatientIdentity? { subject.identity }

    package init(number: String, forUpload: Bool = false, in view: FacadeView) throws {
        subject = try view.patient(number, withDetails: true)
        let patient: PatientIdentity? = subject.identity
        self.number = patient?.currentNumber ?? number
        let numbers = patient?.numbers ?? [number]
        consents = try SummaryConsents(
            of: numbers, heldLinks: patient?.heldLinks ?? [], in: view.unscreened)
        for each in numbers {
            let key = SummarySubject.key("DocumentReference", each)
            documents[each] = try view.resource(key)
            if try view.holds(on: key).reasons.contains(.erasure) {
                throw ServiceError.held("The Summary Care Record", for: [.erasure])
            }
        }
        let current: String = self.number
        guard forUpload, documents[current] == nil, consents.records[current] == nil else { return }
        isUnused = try ["DocumentReference", "Consent"].allSatisfy {
            try !view.hasEverExisted(SummarySubject.key($0, current))
        }
    }

    package func doubt(about summary: Summary, _ store: ResourceStore) -> PatientDoubt? {
        store.doubt(about: summary.patient, as: subject)
    }

    /// The entries that give the latest summary's UUID with the permission; none if there is no summary.
    ///
    /// - Parameter base: the API's URL.
    package func discloseLatest(base: String, through store: ResourceStore) throws -> [JSONValue] {
        store.warnIfInvalidated(subject)
        let (permission, latest) = (try consents.permission(), try summaries().first)
        guard let latest, let document = documents[latest.nhsNumber] else {
            // Without a summary there is no entry to carry the permission, and an empty result would invite an upload.
            guard permission == .ask else { throw SummaryPermission.denial }
            return []
        }
        for consent in consents.records.values { store.cite(consent) }
        return store.disclose(document, about: subject, as: Self.referenceProfile) { _ in
            .array(latest.entries(for: number, permission: permission, base: base))
        }.array ?? []
    }

    /// The searchset with all current summaries; nil if none of them has the UUID.
    ///
    /// - Throws: 403 if the patient has opted out.
    package func discloseSummaries(including id: String, through store: ResourceStore) async throws
        -> JSONValue?
    {
        guard try consents.permission() == .ask else { throw SummaryPermission.denial }
        let all = try summaries().map { try $0.summary() }
        store.warnIfInvalidated(subject)
        guard all.contains(where: { $0.isNamed(id) }) else { return nil }
        for doubt in all.compactMap({ doubt(about: $0, store) }) {
            store.warnInBody(doubt.text(about: "the summary"))
        }
        return await store.disclose(all: all.compactMap { documents[$0.nhsNumber] }, about: subject)
        { _, _ in all[0].searchset(including: Array(all.dropFirst())) }
    }

    /// The summaries that no upload has replaced. The first counts as the latest: the current number's, or else the newest.
    private func summaries() throws -> [SummaryDocument] {
        let all = try stored()
        return all.filter { summary in !all.contains { $0.replaces(summary) } }
    }

    /// Changes that store an upload, and apply only while the latest summary and the consent are still these. An opt-out
    /// under a former number writes the current number's Consent too.
    package func storing(_ summary: Summary, isDuplicate: Bool, date: String) throws
        -> ResourceStore.Changes
    {
        try patient?.requireCurrent(summary.nhsNumber, else: .invalidValue)
        let shown = try summaries()
        try summary.admit(
            latest: shown.first?.id, merged: shown.dropFirst().map(\.id),
            permission: consents.permission(), isDuplicate: isDuplicate)
        let remaining = shown.filter { !summary.replaces($0.id) }.map(\.nhsNumber) + [number]
        let replaced = try stored().filter { !remaining.contains($0.nhsNumber) }
        var changes = ResourceStore.Changes()
        changes.require(patient)
        changes.require(
            SummarySubject.key("DocumentReference", number),
            at: documents[number]?.version)
        changes.require(
            SummarySubject.key("Consent", number), at: consents.records[number]?.modRevision)
        // With a version in `meta`, the FHIR layer takes no round for the labels of a deleted version.
        func unlabelled(_ resource: JSONValue) -> JSONValue {
            isUnused ? resource.with("meta", ["versionId": "0"]) : resource
        }
        try changes.put(
            unlabelled(SummaryDocument.resource(for: summary, date: date, replacing: replaced)),
            type: "DocumentReference", id: SummarySubject.resourceID(number), method: "PUT")
        if consents.records[number] == nil {
            try changes.put(
                unlabelled(SummaryPermission.ask.consent(of: number, date: nil)), type: "Consent",
                id: SummarySubject.resourceID(number), method: "PUT")
        }
        return changes
    }

    /// The Consents to store under the patient's other numbers, when the permission is set under one.
    package static func spreading(
        _ permission: SummaryPermission, from number: String, to numbers: [String], date: String,
        in view: FacadeView
    ) throws -> [(number: String, consent: JSONValue)] {
        try SummaryConsents(of: numbers, in: view.unscreened)
            .spreading(permission, from: number, date: date)
    }

    private func stored() throws -> [SummaryDocument] {
        func rank(_ each: (key: String, value: SealedResource)) -> (Int, HybridTimestamp, String) {
            (each.key == number ? 1 : 0, each.value.timestamp, each.key)
        }
        return try documents.sorted { rank($0) > rank($1) }.map {
            try SummaryDocument(stored: .object($1.unscreened.tree), of: $0)
        }
    }
}
