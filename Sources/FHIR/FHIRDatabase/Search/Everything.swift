import AccessModel
import FHIRCore
import FHIRSchema
import FHIRSearch
import JSON

/// `$everything`: the records of a patient, a group's patients or all patients, or an encounter's compartment.
struct Everything: Sendable {
    let db: Database
    let type: String
    let id: String?

    /// No route has `$everything` on this type.
    private static let namesType: String = "Person"

    /// For the server: the records under some ids and NHS numbers, whose Patients need not exist.
    static func target(named names: [String]) -> SearchTarget {
        .everything(namesType, id: names.joined(separator: ","))
    }

    private var isEncounter: Bool { type == "Encounter" }

    /// Each page includes the shared resources that it refers to.
    func additions(_ items: [QueryItem], showing types: [String]?) -> SearchsetRequest.Additions {
        let searched = Self.searchedTypes(showing: types, isEncounter: isEncounter)
        let isNarrowed = items.contains { ["_since", "start", "end"].contains($0.name) }

        return { view, page in
            let ids =
                isEncounter
                ? try view.patientRecords.owners(of: db.instance(type, id ?? "", in: view))
                : try patients(in: view)
            let found = try view.patientRecords.included(for: page, of: ids) { type in
                !isEncounter && (type == "Patient" || !isNarrowed && searched.contains(type))
            }
            let isDisputed =
                try type == "Patient"
                && id.map(view.patientRecords.hasDisputedNumber) == true
            var merged: String?
            if !isEncounter, let text = items.last(where: { $0.name == "_since" })?.value,
                let since = DateInterval(
                    text.replacing(" ", with: "+"), form: .search, zone: view.zone),
                let named = try namedPatients(in: view)
            {
                merged = try view.patientRecords.mergeWarning(for: named, since: since.lower)
            }
            let gap =
                try type == "Group" ? db.members(ofGroup: id, at: view.now, in: view)?.warning : nil
            let warnings: [String] = [gap, merged].compactMap(\.self)
            let dispute: String =
                try isDisputed && view.patientRecords.isBareNumber(id ?? "")
                ? "The Patients that have this NHS number are left out with their resources, because their details differ"
                : "Resources that are filed only by this patient's NHS number are left out, because a different Patient has it too"
            return (
                found.filter { types?.contains($0.key.type) != false },
                isDisputed ? dispute : warnings.isEmpty ? nil : warnings.joined(separator: ". ")
            )
        }
    }

    private static func searchedTypes(showing types: [String]?, isEncounter: Bool) -> [String] {
        let encounterTypes = Schema.r4.compartment(code: "Encounter")?.parameters ?? [:]
        // Attachments are matches, because a page of matches can end early when they are large.
        let matched =
            isEncounter
            ? Set(encounterTypes.keys).union(["Encounter"])
            : RecordTypes.filed.union(RecordTypes.attachments)
        // Any other resource, such as a Practitioner, is reached only through the matches.
        let included = RecordTypes.shared.subtracting(RecordTypes.attachments)
        let isWithin = types?.allSatisfy { matched.contains($0) && !included.contains($0) }
        return (isWithin == true ? types : nil) ?? matched.sorted()
    }

    func parse(_ items: inout [QueryItem], _ view: SearchView)
        throws -> Search
    {

        var search = Search(
            view,
            types: Self.searchedTypes(
                showing: try Searcher.takeTypes(from: &items), isEncounter: isEncounter))
        let ids = try patients(in: view)
        try search.restrict { type in
            guard !isEncounter else {
                return try view.compartment("Encounter", id: id ?? "", of: type)
            }
            let extent: PatientRecords.Extent =
                RecordTypes.attachments.contains(type) ? .whole : .filed
            return view.patientRecords.criterion(extent, ids, of: type)
        }
        for item in items {
            switch item.name {
            case "_since":
                do {
                    _ = try search.addFilter("_lastUpdated", "ge" + item.value)
                } catch let error as SearchError {
                    throw FHIRFailure(
                        .invalidRequest, .value,
                        error.message.replacing("_lastUpdated", with: "_since"))
                }
            case "start", "end":
                try search.narrow {
                    try view.careDate(item.value, isStart: item.name == "start", of: $0)
                }
            default: break
            }
        }
        items = []
        return search
    }

    private func patients(in view: SearchView) throws -> Set<String>? {
        if type == Self.namesType { return try patientsUnderNames(view.patientRecords) }
        return try namedPatients(in: view).map {
            isEncounter ? $0 : try view.patientRecords.linked(to: $0)
        }
    }

    /// With the holders of their NHS numbers, but without the Patients that they are merged with now.
    private func patientsUnderNames(_ records: PatientRecords) throws -> Set<String> {
        let names: [String] = (id ?? "").split(separator: ",").map(String.init)
        let merged: [String] = try names.flatMap {
            try (records.identity(ofNumber: $0) ?? records.identity(ofPatient: $0))?.ids ?? []
        }
        return Set(try names.flatMap(records.aliases)).subtracting(merged).union(names)
    }

    /// The instance's id, or the ids of a Group's current patients; nil at the level of a type or the system.
    private func namedPatients(in view: SearchView) throws -> Set<String>? {
        guard let id else { return nil }
        if type == "Patient", try view.patientRecords.isBareNumber(id),
            try !view.isConfined(type)
                || db.access.grant.patient.map(view.patientRecords.aliases)?.contains(id) == true
        {
            return [id]
        }
        guard type == "Group" else { return [try db.instance(type, id, in: view).key.id] }
        return try db.members(ofGroup: id, at: view.now, in: view)?.patients
    }
}

extension Database {
    func members(ofGroup id: String?, at time: Int64?, in view: SearchView) throws -> GroupMembers?
    {
        try id.map { try GroupMembers(of: instance("Group", $0, in: view), at: time, in: view) }
    }
}
