import FHIRCore
import FHIRSchema
import FHIRSearch
import JSON

extension FHIRService {
    /// `$everything`: the compartment of a patient, an encounter, a group's patients or all patients, and the resources
    /// that each page refers to. Other patients are not included.
    func everything(_ call: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        try call.allow(
            only: Paging.names.union(ResultShape.names).union([
                "_total", "_type", "_since", "start", "end",
            ]))
        let items = try call.queryItems()
        var rest = items
        let types = try Self.takeTypes(from: &rest)
        if let types { _ = try access.searchableTypes(types) }
        let path = ["", call.type, call.id, "$everything"].compactMap(\.self).joined(separator: "/")
        let keeps: @Sendable (Resource) -> Bool = { resource in
            (resource.key.type != "Patient" || call.type == "Encounter")
                && types?.contains(resource.key.type) != false
        }
        let owner = call.type == "Encounter" ? "Encounter" : "Patient"
        // A type outside the compartment, such as Practitioner, is reached only through its members.
        let members = Schema.r4.compartment(code: owner)?.parameters ?? [:]
        let isWithin = types?.allSatisfy { $0 == owner || members[$0]?.isEmpty == false }
        let searched = (isWithin == true ? types : nil) ?? ResourceType.all
        return try await searchset(
            path: path, items, call.request, shownTypes: types, keeps: keeps
        ) { view, items in
            var search = Search(view, types: searched)
            let owners = try call.compartmentOwners(in: view)
            try search.restrict { try view.compartment(owner, ids: owners, of: $0) }
            for item in items {
                switch item.name {
                case "_since":
                    do {
                        _ = try search.addFilter("_lastUpdated", "ge" + item.value)
                    } catch let error as SearchError {
                        throw FHIRFailure(
                            400, .value, error.message.replacing("_lastUpdated", with: "_since"))
                    }
                case "start", "end":
                    try search.narrow {
                        try view.careDate(item.value, isStart: item.name == "start", of: $0)
                    }
                default: break
                }
            }
            _ = try search.add("_include", "*")
            items = []
            return search
        }
    }
}

extension OperationCall {
    /// The instance's id, or the ids of a Group's active patients; nil at the level of a type or the system.
    func compartmentOwners(in view: SearchView) throws -> Set<String>? {
        guard id != nil else { return nil }
        let resource = try instance(in: view)
        guard type == "Group" else { return [resource.key.id] }
        let members = (resource.tree["member"]?.array ?? []).filter { $0["inactive"] != true }
        let keys = members.flatMap { IndexDefinition.referencedKeys(in: $0["entity"] ?? .null) }
        return Set(keys.compactMap(ResourceKey.init).filter { $0.type == "Patient" }.map(\.id))
    }
}
