import FHIRDatabase
import FHIRPath
import FHIRSearch
import JSON
import Primitives

/// The view that a request names.
struct ViewSubject: Sendable {
    let definition: JSONValue
    let view: ViewDefinition

    init(_ definition: JSONValue) throws(FHIRFailure) {
        self.definition = definition
        do { view = try ViewDefinition(definition) } catch {
            throw FHIRFailure(
                422, error.isLimit ? .tooCostly : .invalid,
                "The ViewDefinition is invalid: \(error)",
                expression: "ViewDefinition" + (error.location.isEmpty ? "" : "." + error.location))
        }
    }

    var warning: String? {
        view.idlePaths.first.map { "The path \($0) of the view can never select anything" }
    }
}

extension FHIRService {
    /// R4 has no resource type for a view, so a stored view is the content of a Library. The caller reads it like any other.
    func subject(of call: OperationCall) async throws(FHIRFailure) -> ViewSubject {
        let named = call.parameters.filter { sent in
            ViewOperation.subject.contains { $0.name == sent.name }
        }
        guard named.count == 1 else {
            throw FHIRFailure(
                400, named.isEmpty ? .required : .invalid,
                "Name each view by exactly one of subjectResource, subjectReference and subjectCanonical",
                expression: "subject"
            )
        }
        var resource: JSONValue = named[0].value
        let base: String = call.request.base
        if let reference = try call.text("subjectReference") {
            resource = try await db.followingLinks(
                in: library(at: reference, base: base), base: base)
        } else if let canonical = try call.text("subjectCanonical") {
            resource = try await db.followingLinks(
                in: library(canonical: canonical, base: base), base: base)
        }
        return try ViewSubject(
            resource["resourceType"] == "Library" ? try Self.view(in: resource) : resource)
    }

    private func library(at reference: String, base: String) async throws(FHIRFailure) -> JSONValue
    {
        let route = try? FHIRRoute(reference.split(separator: "/").map(String.init))
        switch route {
        case .instance("Library", _)?, .version("Library", _, _)?:
            let request = FHIRRequest(method: .get, route: route ?? .base, base: base)
            do { return try await perform(request).body ?? .null } catch {
                guard error.status == 404 || error.code == .deleted else { throw error }
                throw FHIRFailure(404, .notFound, error.diagnostics, expression: "subjectReference")
            }
        default:
            throw FHIRFailure(
                404, .notFound,
                "subjectReference: no such view. Store a view in a Library of this server, and name it as Library/ID",
                expression: "subjectReference")
        }
    }

    private func library(canonical: String, base: String) async throws(FHIRFailure) -> JSONValue {
        let parts = canonical.split(separator: "|", maxSplits: 1).map {
            $0.replacing("\\", with: "\\\\").replacing(",", with: "\\,").replacing("$", with: "\\$")
        }
        var found: [JSONValue] = []
        if !parts.isEmpty {
            let query = zip(["url", "version"], parts).map {
                QueryItem(name: $0, value: String($1))
            }
            let request = FHIRRequest(
                method: .get, route: .type("Library"),
                query: query + [QueryItem(name: "_count", value: "2")], base: base)
            let entries = try await perform(request).body?["entry"]?.array ?? []
            found = entries.compactMap { $0["resource"] }.filter { $0["resourceType"] == "Library" }
        }
        guard found.count <= 1 else {
            throw FHIRFailure(
                400, .multipleMatches,
                "subjectCanonical: several Libraries have this URL. Add |VERSION, or use subjectReference",
                expression: "subjectCanonical")
        }
        guard let library = found.first else {
            throw FHIRFailure(
                404, .notFound, "subjectCanonical: no Library of this server has this URL",
                expression: "subjectCanonical")
        }
        return library
    }

    private static func view(in library: JSONValue) throws(FHIRFailure) -> JSONValue {
        let contents = (library["content"]?.array ?? []).filter {
            ResourceFormat(HeaderElement($0["contentType"]?.string ?? "")) == .json
        }
        guard contents.count == 1, let data = contents[0]["data"]?.string,
            let bytes = Base64.standard.decode(leniently: data)
        else {
            throw FHIRFailure(
                422, .notSupported,
                "The Library needs one content of the type application/json, whose data is a ViewDefinition. "
                    + "This server does not run SQL, so SQLQuery and SQLView are not supported")
        }
        do { return try JSONParser.parse(bytes) } catch {
            throw FHIRFailure(422, .structure, "The Library's content is not JSON: \(error)")
        }
    }
}
