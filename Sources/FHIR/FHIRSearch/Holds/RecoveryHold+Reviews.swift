import FHIRCore
import Primitives
import RecordModel
import RecordStore

/// The marks that the separation of merged Patients places (docs/formats/fhir-records.md). Only a review ends them.
extension RecoveryHold {
    /// Their keys sort before those of a recovery's holds and marks.
    package static let reviewPrefix: Bytes = markPrefix + "merge-".utf8
    package static let reviewsEnd: Bytes = markPrefix + "merge.".utf8

    /// The id or NHS number that a patient's mark is under.
    package var markedPatient: String { String(resource.trimmingPrefix("Patient/")) }

    /// Of a `mergeReview` mark: `Type/id`, or `BASE/Type/id` for a record in another base.
    package var reviewedRecord: String { (source ?? "").replacing(":", with: "/") }

    /// From a `mergePending` mark: the entry for a record in the patient's list.
    package func listing(_ record: String) -> RecoveryHold {
        var entry = self
        (entry.reasons, entry.source) = ([.mergeReview], record.replacing("/", with: ":"))
        return entry
    }

    /// From a `mergePending` mark: the one beside the record `Type/id`.
    package func marking(_ record: String) -> RecoveryHold {
        var mark = self
        (mark.reasons, mark.resource, mark.source) = ([.mergeWrite], record, nil)
        return mark
    }
}

extension RecoveryHold.Reason {
    package var isOfReview: Bool {
        self == .mergePending || self == .mergeReview || self == .mergeWrite
    }

    /// Whether a resource of the type gets a tag for this mark of its patient. After a separation only the doubtful
    /// records get one, and the Patient.
    package func tags(_ type: String?) -> Bool { self != .mergeReview || type == "Patient" }

    /// Of the keys of all marks with this reason, or of those on one patient or resource.
    package func keyPrefix(on name: String? = nil) -> Bytes {
        name.map { RecoveryHold.prefix(on: subject($0)) } ?? RecoveryHold.prefix + subject("")
    }
}

extension RecordReader {
    /// Whether it has any of a recovery's holds or marks.
    package func hasRecoveryHolds() throws -> Bool {
        var range: KeyRange = .prefix(RecoveryHold.prefix)
        range.lower = RecoveryHold.reviewsEnd
        return try !keys(in: range, limit: 1).isEmpty
    }

    package func hasMarks(_ reason: RecoveryHold.Reason) throws -> Bool {
        try !keys(in: .prefix(reason.keyPrefix()), limit: 1).isEmpty
    }
}

extension SearchView {
    /// Whether a resource that the view has read was written during a merge, and awaits its review.
    package func awaitsReview(_ resource: Resource) throws -> Bool {
        guard holdReads != nil else { return false }
        let name = String(decoding: resource.record.key, as: UTF8.self)
        return try !holds(
            on: RecoveryHold.Reason.mergeWrite.subject(name),
            in: resource.position.partition ?? partitions?.own
        ).isEmpty
    }

    /// Whether a patient whom it has looked up may have marks.
    package var hasMetMarks: Bool { holdReads != nil || registry?.hasMarks == true }

    /// The reasons of the patients' marks in this base, and of their reviews and undone links in the registry's.
    ///
    /// - Parameter names: ids or NHS numbers.
    package func marks(onAny names: some Sequence<String>) throws -> [RecoveryHold.Reason] {
        var found: Set<RecoveryHold.Reason> = []
        for name in names where ResourceID.isValid(name) {
            // The replies tell the view which of the person's partitions have marks.
            if !traits.isAllLocal { _ = try? patientRecords.identity(ofPatient: name) }
            found.formUnion(try patientRecords.marks(on: name))
            guard let registry else { continue }
            for number in try patientRecords.claimedNumbers(of: name) {
                // An undone merge or unmerge changes which records of this base are the patient's.
                let links: [String] = try patientRecords.identity(ofNumber: number)?.heldLinks ?? []
                found.formUnion(
                    registry.marks(on: number).filter { $0.isOfReview || !links.isEmpty })
            }
        }
        return RecoveryHold.Reason.marks.filter(found.contains)
    }
}
