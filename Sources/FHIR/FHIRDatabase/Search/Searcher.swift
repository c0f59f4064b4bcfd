import AccessModel
import FHIRCore
import FHIRSchema
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Parses searches, and adds the notices to the pages that `SearchPager` finds.
struct Searcher: Sendable {
    let db: Database

    func page(_ asked: SearchsetRequest) async throws(FHIRFailure) -> SearchsetPage {
        try checkCount(of: asked.items)
        let notices =
            asked.paging.token == nil ? try await db.refuseUndoneTimes(in: asked.items) : []
        var page = try await SearchPager.page(withAdditions(asked), in: db)
        page.notices += notices
        if page.metHolds { page.marks = await db.marks(for: page) }
        page.caveat = WithheldProbe.caveat(for: asked.target, in: db)
        return page
    }

    private func withAdditions(_ given: SearchsetRequest) throws(FHIRFailure) -> SearchsetRequest {
        guard case .everything(let type, let id) = given.target else { return given }
        var (asked, rest) = (given, given.items)
        asked.shownTypes = try Self.takeTypes(from: &rest)
        if let types = asked.shownTypes { _ = try db.access.searchableTypes(types) }
        asked.additions = Everything(db: db, type: type, id: id).additions(
            given.items, showing: asked.shownTypes)
        return asked
    }

    private func checkCount(of items: [QueryItem]) throws(FHIRFailure) {
        guard items.count <= db.limits.queryItemsMax else {
            throw FHIRFailure(
                .invalidRequest, .tooCostly,
                "A search may have at most \(db.limits.queryItemsMax) parameters of all kinds")
        }
    }

    /// - Parameter items: the parameters to apply; afterwards, the unknown ones.
    func parseSearch(_ target: SearchTarget, _ items: inout [QueryItem], _ view: SearchView) throws
        -> Search
    {
        switch target {
        case .lastN: try Self.parseLastN(&items, view)
        case .everything(let type, let id):
            try Everything(db: db, type: type, id: id).parse(&items, view)
        case .resources(let scope): try parse(&items, scope, view)
        }
    }

    private static func parseLastN(_ items: inout [QueryItem], _ view: SearchView) throws -> Search
    {
        let max = items.first { $0.name == "max" }.flatMap { Int($0.value) } ?? 1
        var search = Search(view, types: ["Observation"])
        items = try items.filter { try $0.name != "max" && !search.add($0.name, $0.value) }
        try search.keepLatestObservations(max: max)
        return search
    }

    private func parse(_ items: inout [QueryItem], _ scope: SearchScope, _ view: SearchView)
        throws -> Search
    {
        let types =
            try scope.type.map { [$0] } ?? db.access.searchableTypes(Self.takeTypes(from: &items))
        var search = Search(view, types: types)
        if let owner = scope.compartment {
            try search.restrict { try view.compartment(owner.type, id: owner.id, of: $0) }
        }
        items = try items.filter { item in
            // These values are the defaults.
            if item == QueryItem(name: "_contained", value: "false")
                || item == QueryItem(name: "_containedType", value: "container")
                // fhirpy's `count()` sends this with `_count=0`, which counts exactly.
                || item == QueryItem(name: "_totalMethod", value: "count")
            {
                return false
            }
            return try !search.add(item.name, item.value)
        }
        return search
    }

    /// Removes `_type` from the parameters; nil if there is none.
    static func takeTypes(from items: inout [QueryItem]) throws(FHIRFailure) -> [String]? {
        let values = items.filter { $0.name == "_type" }.flatMap {
            $0.value.split(separator: ",", omittingEmptySubsequences: false)
        }
        items.removeAll { $0.name == "_type" }
        if let unknown = values.first(where: { !ResourceType.exists($0) }) {
            throw FHIRFailure(
                .invalidRequest, .value, "_type: '\(unknown)' is not a resource type of FHIR R4")
        }
        return values.isEmpty ? nil : Set(values.map(String.init)).sorted()
    }

    /// A chain that selects a few patients, by name for example, asks about them even if nothing matches.
    func chainedPatients(in view: SearchView) -> [String] {
        view.chainedPatients.values.filter { $0.count <= db.limits.auditedCountPatientsMax }
            .flatMap(
                \.self)
    }

    /// A filter can name one patient and count the resources of another.
    func auditsCounts(of asked: SearchsetRequest) -> Bool {
        db.audit?.admission.auditsReads == true
            && (!asked.namesPatient()
                || asked.items.contains { $0.name == "_filter" })
    }

    /// A count of a few patients' resources says something about those patients, however they were selected. A count over
    /// more is a statistic, and gives nil.
    func countedPatients(_ count: Int, by search: Search) throws -> PatientClues? {
        guard count <= db.limits.auditedCountMax else { return nil }
        var clues = PatientClues()
        try search.forEachMatch { resource in
            clues.add(resource.tree, key: resource.record.key)
            return clues.ids.count <= db.limits.auditedCountPatientsMax
        }
        return clues.ids.count <= db.limits.auditedCountPatientsMax ? clues : nil
    }

    static func checkMayExplain(_ view: SearchView) throws {
        if view.screen?.redacts == true {
            throw SearchError(
                .forbidden,
                "Prefer: explain needs the scope system/Patient.u or the right spine/restricted, because a plan counts restricted patients too"
            )
        }
        guard ResourceType.all.contains(where: view.isConfined) else { return }
        throw SearchError(
            .forbidden,
            "Prefer: explain needs the scope *.s under system/ or user/, without filters, because a plan counts hidden ones too"
        )
    }
}
