import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import Primitives
import RecordModel

/// The summaries and consents under all of a patient's NHS numbers, as of one read.
struct SummaryRecord: Sendable {
    /// nil if PDS does not hold the number.
    let patient: PatientIdentity?
    /// The current one.
    let number: String
    let consents: SummaryConsents
    /// By NHS number.
    private(set) var documents: [String: Resource] = [:]

    init(number: String, in view: SearchView) throws {
        patient = try view.patientRecords.identity(ofNumber: number)
        self.number = patient?.currentNumber ?? number
        let numbers = patient?.numbers ?? [number]
        consents = try SummaryConsents(of: numbers, heldLinks: patient?.heldLinks ?? [], in: view)
        for each in numbers {
            let key = SummarySubject.key("DocumentReference", each)
            documents[each] = try view.resource(key)
            if try view.holds(on: key).reasons.contains(.erasure) {
                throw ServiceError.held("The Summary Care Record", for: [.erasure])
            }
        }
    }

    /// For the response to a read.
    var headers: [String: String] {
        guard patient?.isInvalidated == true else { return [:] }
        return [
            "Warning":
                #"299 - "The NHS number is invalidated, so this may be another person's summary. Trace the patient in PDS""#
        ]
    }

    /// The summaries that no upload has replaced. The first counts as the latest: the current number's, or else the newest.
    func summaries() throws -> [SummaryDocument] {
        let all = try stored()
        return all.filter { summary in !all.contains { $0.replaces(summary) } }
    }

    /// Changes that store an upload, and apply only while the latest summary and the consent are still these. An opt-out
    /// under a former number writes the current number's Consent too.
    func storing(_ summary: Summary, isDuplicate: Bool, date: String) throws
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
            at: documents[number]?.record.modRevision)
        changes.require(
            SummarySubject.key("Consent", number), at: consents.records[number]?.modRevision)
        try changes.put(
            SummaryDocument.resource(for: summary, date: date, replacing: replaced),
            type: "DocumentReference", id: SummarySubject.resourceID(number), method: "PUT")
        if consents.records[number] == nil {
            try changes.put(
                SummaryPermission.ask.consent(of: number, date: nil), type: "Consent",
                id: SummarySubject.resourceID(number), method: "PUT")
        }
        return changes
    }

    private func stored() throws -> [SummaryDocument] {
        func rank(_ each: (key: String, value: Resource)) -> (Int, HybridTimestamp, String) {
            (each.key == number ? 1 : 0, each.value.record.timestamp, each.key)
        }
        return try documents.sorted { rank($0) > rank($1) }.map {
            try SummaryDocument(stored: .object($1.tree), of: $0)
        }
    }
}
