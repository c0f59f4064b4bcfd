import FHIRCore
import FHIRSearch
import Primitives

/// The resources that an export contains.
package struct ExportSelection: Sendable {
    /// The name of the file that lists deleted resources. Other files are named after their type.
    package static let deletions = "deleted"

    package let job: ExportJob
    package let parameters: ExportParameters
    /// The ids of the patients whose records are exported; nil for all.
    package let patients: Set<String>?
    /// Those whose Patient belongs to the view's partition, sorted.
    let ownPatients: [String]
    /// The types of which the caller may read only some resources.
    let confinedTypes: Set<String>

    /// - Parameter view: at the job's revision.
    init(_ job: ExportJob, _ db: Database, in view: SearchView) throws {
        self.job = job
        parameters = try ExportParameters(
            job.items, isSystemLevel: job.isSystemLevel, zone: view.zone)
        let members = try db.members(
            ofGroup: job.group, at: job.usesPeriods ? Int64(clamping: job.time) : nil, in: view)?
            .patients
        if let members { try Self.check(parameters.patients, areAmong: members) }
        patients = (parameters.patients ?? members)?.union(job.linked)
        ownPatients = (patients ?? []).filter {
            view.partitions?.layout.home(of: $0) == view.partitions?.own
        }.sorted()
        confinedTypes = Set(parameters.types.filter(view.isConfined))
    }

    static func check(_ listed: Set<String>?, areAmong members: Set<String>) throws {
        guard let outsider = listed?.subtracting(members).min() else { return }
        throw FHIRFailure(
            .invalidRequest, .value,
            "patient: Patient/\(outsider) is not an active member of the Group")
    }

    /// Whether a version passes `_since`. A late revision may not, although it follows the job's `firstRevision`.
    func isRecent(_ time: HybridTimestamp) -> Bool { time.microseconds >= parameters.since ?? 0 }

    /// Checks the listed patients and the queries of `_typeFilter`.
    package func validate(in view: SearchView) throws {
        for id in ownPatients
        where try parameters.patients?.contains(id) == true
            && !view.patientRecords.isBareNumber(id)
            && view.unscreened({ try view.resource(KeptResource.key("Patient", id)) }) == nil
        {
            throw FHIRFailure(.invalidRequest, .notFound, "patient: Patient/\(id) does not exist")
        }
        for type in parameters.filters.keys.sorted() { _ = try filterTest(type, in: view) }
    }

    /// Whether the file starts with the resources that are found by walking each patient's record. The rest of it has those
    /// that refer to the patients themselves.
    func walksRecords(for file: String) -> Bool { patients != nil && RecordTypes.isLinked(file) }

    /// The resources of a type that are not found by that walk; nil if there are none.
    package func members(_ type: String, in view: SearchView, isDeleted: Bool = false)
        -> [Criterion]?
    {
        guard !job.isSystemLevel else { return [] }
        // Nothing tells any more whether a record referred to it.
        if isDeleted, patients == nil, RecordTypes.shared.contains(type) { return [] }
        let extent: PatientRecords.Extent = patients == nil ? .whole : isDeleted ? .filed : .direct
        return view.patientRecords.criterion(extent, patients, of: type).map { [$0] }
    }

    func membershipTest(_ type: String, in view: SearchView, isDeleted: Bool) -> (Resource) throws
        -> Bool
    {
        guard let criteria = members(type, in: view, isDeleted: isDeleted) else {
            return { _ in false }
        }
        var search = Search(view, types: [type])
        search.narrow { _ in criteria.first }
        return search.wouldMatch
    }

    /// Whether a resource of the type passes `_typeFilter`.
    func filterTest(_ type: String, in view: SearchView) throws -> (Resource) throws -> Bool {
        var searches: [Search] = []
        for query in parameters.filters[type] ?? [] {
            var search = Search(view, types: [type])
            for item in query {
                guard try search.addFilter(item.name, item.value) else {
                    throw FHIRFailure(
                        .invalidRequest, .notSupported,
                        "_typeFilter: '\(item.name)' is not a search parameter of \(type)")
                }
            }
            searches.append(search)
        }
        return { [searches] resource in
            try searches.isEmpty || searches.contains { try $0.wouldMatch(resource) }
        }
    }
}
