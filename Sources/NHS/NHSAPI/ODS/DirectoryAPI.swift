import FHIRCore
import FHIRDatabase
import FHIRServer
import JSON
import NHSRecords

/// The reads and searches of the Organisation Data Terminology API (docs/reference/ods.md). Any authenticated caller may use it.
struct DirectoryAPI: FHIRFacade {
    let base: String
    let service = NHSService.ods
    let mount = "/organisation-data-terminology-api/fhir"
    let contentType = "application/fhir+json"

    func operation(for request: FacadeRequest) throws -> FacadeOperation {
        let path = request.path.filter { !$0.isEmpty }
        guard path.count <= 2, let target = path.first.flatMap(DirectoryQuery.Target.init) else {
            throw ServiceError(
                .notFound, "This API has only /Organization and /OrganizationAffiliation")
        }
        guard request.method == "GET" else {
            throw ServiceError(
                .badRequest, "Only `spinectl ods import` changes the directory", status: 405)
        }
        let id = path.dropFirst().first
        return FacadeOperation(id == nil ? "ods-search" : "ods-read") {
            guard request.query.allSatisfy({ $0.name != "_format" || $0.value.hasSuffix("json") })
            else {
                throw ServiceError(.invalidValue, "This API responds only in JSON", status: 406)
            }
            let query = request.query.filter { !QueryItem.formatNames.contains($0.name) }
            if id != nil, let name = query.first?.name {
                throw ServiceError(
                    .invalidParameter, "A read takes no parameters, but has \(quoted(name))")
            }
            return { store, _ in
                let directory = try await store.directory().directory
                if let kind = directory.damaged.first {
                    throw ServiceError(
                        .serviceUnavailable,
                        "The stored \(kind.rawValue) is damaged. An operator must import it again")
                }
                if directory.lists.isEmpty { store.warn("No directory has been imported") }
                if let id { return try Self.read(target, id, directory, store) }
                return try await EventLoopExecutor.leave {
                    try Self.search(target, query, directory, base: request.base, store)
                }
            }
        }
    }

    func response(for error: any Error) -> FacadeResponse {
        var response = ServiceError(error, invalid: .invalidValue).response(
            system: DemographicsAPI.codeSystem)
        if response.status == 405 { response.headers["Allow"] = "GET" }
        return response
    }

    private static func read(
        _ target: DirectoryQuery.Target, _ id: String, _ directory: OrganisationDirectory,
        _ store: ResourceStore
    ) throws -> FacadeResponse {
        let day = Moment.day(microseconds: store.now)
        guard let resource = directory.resource(target, id: id.uppercased(), on: day) else {
            throw ServiceError(
                .notFound, "Resource \(quoted(target.rawValue + "/" + id)) is not known")
        }
        return FacadeResponse(200, resource)
    }

    private static func search(
        _ target: DirectoryQuery.Target, _ query: [(name: String, value: String)],
        _ directory: OrganisationDirectory, base: String, _ store: ResourceStore
    ) throws -> FacadeResponse {
        let page = try DirectoryQuery(target, query, on: Moment.day(microseconds: store.now)).page(
            of: directory)
        func link(_ relation: JSONValue, _ items: [QueryItem]) -> JSONValue {
            let rest = items.isEmpty ? "" : "?" + PercentCoding.encode(items)
            return ["relation": relation, "url": .string("\(base)/\(target.rawValue)\(rest)")]
        }
        func entries(_ resources: [JSONValue], mode: JSONValue) -> [JSONValue] {
            resources.map {
                let url = "\(base)/\($0["resourceType"]?.string ?? "")/\($0["id"]?.string ?? "")"
                return ["fullUrl": .string(url), "resource": $0, "search": ["mode": mode]]
            }
        }
        let items = query.map { QueryItem(name: $0.name, value: $0.value) }
        var links = [link("self", items)]
        if let next = page.next {
            let others = items.filter { $0.name != "_offset" }
            links.append(link("next", others + [QueryItem(name: "_offset", value: "\(next)")]))
        }
        let bundle: JSONValue = [
            "resourceType": "Bundle", "id": .string(store.newID()),
            "meta": ["lastUpdated": .string(Moment.instant(microseconds: store.now))],
            "type": "searchset", "total": .number("\(page.total)"), "link": .array(links),
        ]
        let all = entries(page.matches, mode: "match") + entries(page.included, mode: "include")
        return FacadeResponse(200, bundle.with("entry", items: all))
    }
}
