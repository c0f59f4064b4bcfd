import FHIRCore
import FHIRValidation
import JSON
import RecordModel

/// One person: a surviving Patient, and those that `replaced-by` links have merged into it.
package struct PatientIdentity: Hashable, Sendable {
    /// Records of one person. With more, reads fail, since they would be incomplete.
    package static let recordsMax = 100
    package static let tooManyRecords = SearchError(
        .tooCostly, "More than \(recordsMax) Patients are merged into one. Undo the wrong merges")
    /// A longer chain of links counts as broken.
    package static let linksMax = 10

    /// The Patients' ids, the survivor's first. Any of them may have been deleted.
    package var ids: [String]
    /// The strictest `R` or `V` of all the records.
    package var restriction = Demographics.Confidentiality.unrestricted
    /// The survivor is labelled `REDACTED`, or its link leads to no record.
    package var isInvalidated = false
    package var isDead = false
    /// The changes to the survivor that a recovery has undone. Only `restriction` takes account of them.
    package var held: Set<RecoveryHold.Reason> = []
    /// The Patients that such a change had merged with these.
    package var heldLinks: [String] = []
    /// `ServiceTerms.value` of the survivor.
    package var serviceValue: String?
    /// In the order of `ids`, with `none` for a deleted Patient. It is empty if the records are in another base.
    package var versions: [Revision] = []
    /// Only from another base, and only if they were asked for. Use `PatientRecords.details(of:)`.
    package var sentDetails: [CrossCheck.Details] = []

    package init(ids: [String]) { self.ids = ids }

    /// The survivor's id. In the registry it is the current NHS number.
    package var current: String { ids[0] }
    /// The current and former NHS numbers that the registry has given.
    package var numbers: [String] { ids.filter { NHSNumber.isValid($0) } }

    package func version(of id: String) -> Revision? { zip(ids, versions).first { $0.0 == id }?.1 }

    /// The parts of one Patient that decide an identity.
    struct Source {
        let id: String
        let version: Revision
        /// It has every element that affects `PatientIdentity.init` and `successor(of:)`, and may lack the others.
        var members: JSONObject
        let serviceValue: String?

        init(_ patient: Resource, _ terms: ServiceTerms) {
            (id, version) = (patient.key.id, patient.record.modRevision)
            members = patient.members { stored in
                var members: JSONObject = stored.parsed(
                    members: ["link", "deceasedBoolean", "deceasedDateTime"])
                if let meta = stored["meta"], meta.mayHaveRestriction {
                    members["meta"] = meta.parsed
                }
                if let extensions = stored["extension"], extensions.isArray,
                    let carried = extensions.first(where: {
                        $0["url"]?.parsed.string == terms.patientExtension
                    })
                {
                    members["extension"] = [carried.parsed]
                }
                return members
            }
            serviceValue = terms.value(of: members)
        }

        /// For a Patient that is gone.
        init(id: String, facts: JSONObject) {
            (self.id, version, members, serviceValue) = (id, .none, facts, nil)
        }
    }

    /// - Parameter records: the survivor first.
    init(_ records: [Source]) {
        let survivor: JSONObject = records[0].members
        ids = records.map { $0.id }
        for record in records {
            restriction = max(
                restriction, Demographics.Confidentiality(restrictionOf: record.members))
        }
        isInvalidated =
            Demographics.Confidentiality(survivor) == .invalidated
            || Self.successorLink(in: survivor) != nil
        isDead = Self.isDead(survivor)
        serviceValue = records[0].serviceValue
        versions = records.map { $0.version }
    }

    package static func isDead(_ patient: JSONObject) -> Bool {
        if case .bool(true)? = patient["deceasedBoolean"] { return true }
        return patient.index(of: "deceasedDateTime") != nil
    }

    package static func successorLink(in patient: JSONObject) -> JSONValue? {
        patient["link"]?.array?.first { $0.has("type", equalTo: "replaced-by") }
    }

    /// The id that a `Patient.link` names. A URL or an identifier counts only as an NHS number, which is the same everywhere.
    package static func target(of link: JSONValue) -> String? {
        var number = link["other"]?["identifier"]?["value"]?.string
        switch link["other"]?["reference"]?.string.map({ ReferenceTarget($0) }) {
        case .relative("Patient", let id, _)?: return id
        case .absolute(_, "Patient", let id, _)?: number = id
        default: break
        }
        return number.flatMap { NHSNumber.isValid($0) ? $0 : nil }
    }

    package static func successor(of patient: JSONObject) -> String? {
        successorLink(in: patient).flatMap(target)
    }
}

/// What one run of a view knows of the registry, when that is in another base. It works as `PartitionReads` does.
package final class RegistryReads {
    /// By NHS number; nil for a number that the registry does not hold.
    package typealias Known = [String: PatientIdentity?]

    private let known: Known
    package private(set) var missing: Set<String> = []
    /// The view compares somebody's details with the registry's.
    package var wantsDetails = false

    package init(_ known: Known) { self.known = known }

    package var hasMarks: Bool { known.keys.contains { $0.utf8.first == UInt8(ascii: "$") } }

    /// A reply has an entry of this name if the registry's base has such a mark.
    package static func entry(for mark: RecoveryHold.Reason, on number: String) -> String {
        "$\(mark.rawValue)/\(number)"
    }

    package func marks(on number: String) -> [RecoveryHold.Reason] {
        guard hasMarks else { return [] }
        return RecoveryHold.Reason.marks.filter {
            known.index(forKey: Self.entry(for: $0, on: number)) != nil
        }
    }

    func identity(of number: String) -> PatientIdentity? {
        if let found = known[number] { return found }
        missing.insert(number)
        return nil
    }
}
