import FHIRCore
import FHIRSearch
import Primitives
import RecordModel

/// The resources that an export contains.
package struct ExportSelection: Sendable {
    /// The name of the file that lists deleted resources. Other files are named after their type.
    package static let deletions = "deleted"
    /// The name of the file of `ExportDoubts`.
    package static let doubts: String = "doubts"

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

    /// Checks the Group, the listed patients and the queries of `_typeFilter`.
    package func validate(in view: SearchView) throws {
        for id in ownPatients
        where try parameters.patients?.contains(id) == true && !view.patientRecords.isBareNumber(id)
        {
            let key: Bytes = KeptResource.key("Patient", id)
            if try view.unscreened({ try view.resource(key) }) != nil { continue }
            // A follower has yet to learn of the deletion.
            if parameters.since != nil, try view.lastVersion(of: key).map(view.shows) == true {
                continue
            }
            throw FHIRFailure(.invalidRequest, .notFound, "patient: Patient/\(id) does not exist")
        }
        if let since = parameters.since, let key = job.group.map({ KeptResource.key("Group", $0) })
        {
            var version: RecordVersion? = try view.lastVersion(of: key)
            while let found = version, found.timestamp.microseconds >= since {
                guard !found.isExpunge else {
                    throw ExportJob.lostPast("the Group's earlier members have been expunged")
                }
                version = try view.lastVersion(
                    of: key, before: found.content?.createRevision ?? found.modRevision)
            }
        }
        for type in parameters.filters.keys.sorted() {
            _ = try parameters.searches(of: type, in: view)
        }
        if let since = parameters.since,
            try (view.terminology as? ViewRelease)?.mayHaveChanged(since: since, in: view) == true
        {
            throw ExportJob.lostPast("the terminology that the filters use has changed")
        }
    }

    /// Whether the file starts with the resources that are found by walking each patient's record. The rest of it has those
    /// that refer to the patients themselves.
    func walksRecords(for file: String) -> Bool { patients != nil && RecordTypes.isLinked(file) }

    /// The resources of a type that are not found by that walk; nil if there are none.
    package func members(_ type: String, in view: SearchView) -> [Criterion]? {
        guard !job.isSystemLevel else { return [] }
        return view.patientRecords.criterion(patients == nil ? .whole : .direct, patients, of: type)
            .map { [$0] }
    }

    /// The same as a search.
    func membership(of type: String, in view: SearchView) -> Search {
        let criteria: [Criterion]? = members(type, in: view)
        var search = Search(view, types: criteria == nil ? [] : [type])
        search.narrow { _ in criteria?.first }
        return search
    }
}
