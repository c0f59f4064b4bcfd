import AccessModel
import FHIRCore
import FHIRSearch
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// Tells readers that a patient's record is doubtful: it has marks, or its NHS number is invalidated.
extension Database {
    /// Patients whose notices one view looks up. A search over more is not a read of anybody's record.
    private static let markedPatientsMax: Int = 50

    /// The record with a tag for each notice of its patients.
    ///
    /// - Parameter metHolds: the read has met a group with holds or marks.
    func tagged(_ record: Record, metHolds: Bool) async -> Record {
        guard metHolds || mayBeInvalidated(record),
            let tree = await EventLoopExecutor.leave(toParse: [record], { record.parsedTree })
        else { return record }
        let found: [RecoveryHold.Reason] = await notices(
            on: [Self.patients(of: tree)], metHolds: metHolds
        )[0].filter { $0.tags(tree["resourceType"]?.string) }
        guard !found.isEmpty else { return record }
        var marked = record
        marked.value = JSONValue.object(RecoveryHold.tagging(tree, with: found)).serialized()
        marked.checksum = nil
        return marked
    }

    /// The records whose patients have no notice, so that `tagged` would not change them. They share its lookup.
    func withoutNotices(_ records: [Record]) async -> [Record] {
        let patients: [Set<String>] = await EventLoopExecutor.leave(toParse: records) {
            records.map { (record: Record) -> Set<String> in
                guard mayBeInvalidated(record), let tree = record.parsedTree else { return [] }
                return Self.patients(of: tree)
            }
        }
        let found: [[RecoveryHold.Reason]] = await notices(on: patients)
        return zip(records, found).filter { $0.1.isEmpty }.map { $0.0 }
    }

    /// Saves most reads of a Patient, and all of a Binary, the lookup.
    private func mayBeInvalidated(_ record: Record) -> Bool {
        guard let key = ResourceKey(record.key), key.type != "Binary" else { return false }
        guard key.type == "Patient" else { return true }
        let isNumber: Bool = NHSNumber.isValid(key.id)
        if isNumber, services.remoteRegistry != nil { return true }
        let signs: [String] = isNumber ? ["REDACTED", "replaced-by"] : ["nhs-number"]
        return signs.contains { record.value.firstRange(of: $0.utf8) != nil }
    }

    /// The notices for resources that the caller has been shown. They refuse nothing, so a failed lookup gives `.notChecked`.
    ///
    /// - Parameters:
    ///   - patients: the ids and NHS numbers of each resource's patients.
    ///   - metHolds: the record then also counts as out of date after a failure.
    package func notices(on patients: [Set<String>], metHolds: Bool = false) async
        -> [[RecoveryHold.Reason]]
    {
        let names: [String] = holdMode <= .service ? Set(patients.joined()).sorted() : []
        // A service gives its own notice of an invalidation.
        let withInvalidation: Bool = holdMode == .enforced
        var known: [String: [RecoveryHold.Reason]] = [:]
        for start in stride(from: 0, to: names.count, by: Self.markedPatientsMax) {
            let some: [String] = Array(names[start...].prefix(Self.markedPatientsMax))
            // The caller's read has just brought a plain base's replica up to date.
            let options = ViewOptions(
                isLinearizable: !hasWholeViews, isBrief: names.count == 1)
            do throws(FHIRFailure) {
                let found = try await ViewRunner(asServer(.patientLookup)).run(options) { view in
                    try some.map { try view.notices(on: [$0], withInvalidation: withInvalidation) }
                }
                known.merge(zip(some, found.value)) { $1 }
            } catch {
                let marks: [RecoveryHold.Reason]? = try? await asServer(.patientLookup).withView {
                    try $0.marks(onAny: some)
                }
                for name in some {
                    known[name] = [.notChecked] + (marks ?? (metHolds ? [.outOfDate] : []))
                }
            }
        }
        return patients.map { Self.ordered($0.flatMap { known[$0] ?? [] }) }
    }

    /// Those for a whole page, from the notices of its patients. An invalidation of one among several patients would be
    /// taken for all of them, so it needs `isOnePatient`.
    package static func ordered(_ notices: [RecoveryHold.Reason], isOnePatient: Bool = true)
        -> [RecoveryHold.Reason]
    {
        ((isOnePatient ? [.invalidation, .notChecked] : []) + RecoveryHold.Reason.marks).filter(
            notices.contains)
    }

    /// Those of the patients that a search names, even if it has found nothing, and of the patients of its matches.
    func marks(for page: SearchsetPage) async -> [RecoveryHold.Reason] {
        // A patient's token must not tell of other patients.
        let named: Set<String> = access.grant.patient == nil ? page.asked.namedPatients : []
        let found = Set(page.matches.flatMap { Self.patients(of: $0.tree) })
        let own: Set<String> = named.union(access.grant.patient.map { [$0] } ?? [])
        let all: [[RecoveryHold.Reason]] = await notices(
            on: [own, found.count <= Self.markedPatientsMax ? found : []], metHolds: true)
        return Self.ordered(
            all[0] + Self.ordered(all[1], isOnePatient: own.isEmpty && found.count == 1))
    }

    /// The ids and NHS numbers of the patients that a resource is about.
    package static func patients(of tree: JSONObject) -> Set<String> {
        let filing = Filing(tree)
        return filing.type == "Patient" ? [filing.id] : filing.subjects
    }
}

extension SearchView {
    /// The one definition of the notices that every route gives.
    ///
    /// - Parameter names: the ids and NHS numbers of patients.
    package func notices(on names: Set<String>, withInvalidation: Bool) throws
        -> [RecoveryHold.Reason]
    {
        let valid: [String] = names.filter { ResourceID.isValid($0) }.sorted()
        let isInvalidated: Bool =
            try withInvalidation && valid.map(patientRecords.isInvalidated).contains(true)
        return try (isInvalidated ? [.invalidation] : []) + marks(onAny: valid)
    }
}

extension Record {
    /// nil if it is damaged, which its reader reports.
    fileprivate var parsedTree: JSONObject? {
        matchesChecksum ? (try? JSONParser.parse(value))?.object : nil
    }

    /// A mark changes the body and not the version, so a client's copy of this version is not current.
    package var hasMarkTag: Bool {
        checksum == nil && value.firstRange(of: RecoveryHold.tagSystem.utf8) != nil
    }
}

extension SearchsetRequest {
    /// The ids and NHS numbers by which it selects patients.
    fileprivate var namedPatients: Set<String> {
        var (names, codes): (Set<String>, Set<Substring>) = ([], ["patient", "subject"])
        switch target {
        case .everything("Patient", let id?): names.insert(id)
        case .resources(let scope):
            if let owner = scope.compartment, owner.type == "Patient" { names.insert(owner.id) }
            if scope.type == "Patient" { codes = ["_id", "identifier"] }
        case .everything, .lastN: break
        }
        for item in items where codes.contains(item.name.prefix { $0 != ":" && $0 != "." }) {
            for value in item.value.split(separator: ",") {
                guard let last = value.split(whereSeparator: { $0 == "/" || $0 == "|" }).last
                else { continue }
                names.insert(String(last))
            }
        }
        return names
    }
}
