import FHIRCore
import FHIRDatabase
import FHIRSchema

/// What a path below the base names.
enum FHIRRoute: Hashable, Sendable {
    case base
    case metadata
    case smartConfiguration
    case type(String)
    /// `POST [base]/_search`, `POST Type/_search` or that of a compartment.
    case search(SearchScope)
    /// `Patient/1/Observation`, or `Patient/1/*`.
    case compartment(SearchScope)
    /// Of the system, a type or an instance.
    case history(String?, id: String?)
    case instance(String, id: String)
    case version(String, id: String, version: String)
    /// The name is without its `$`.
    case operation(String, type: String?, id: String?, version: String?)

    /// - Parameter path: the segments below the base, decoded.
    init(_ path: [String]) throws(FHIRFailure) {
        var path = path[...]
        if path.last == "" { path.removeLast() }
        if path == ["metadata"] {
            self = .metadata
            return
        }
        if path == [".well-known", "smart-configuration"] {
            self = .smartConfiguration
            return
        }
        let suffix = path.last.flatMap {
            $0.hasPrefix("$") || $0 == "_search" || $0 == "_history" ? $0 : nil
        }
        if let suffix {
            path.removeLast()
            if let name = FHIROperation.viewOperation(suffix, under: path) {
                self = .operation(name, type: nil, id: nil, version: nil)
                return
            }
        }
        let type = try path.popFirst().map { name throws(FHIRFailure) in try Self.resourceType(name)
        }
        let id = try path.popFirst().map { text throws(FHIRFailure) in try Self.id(text) }
        let version = path.count == 2 && path.first == "_history" ? path.last : nil
        let unknown = FHIRFailure(
            404, .notFound, "No FHIR interaction has this path. GET metadata lists the interactions"
        )

        if let suffix, suffix.hasPrefix("$") {
            guard path.isEmpty || version != nil else { throw unknown }
            self = .operation(String(suffix.dropFirst()), type: type, id: id, version: version)
            guard operation != nil else { throw Self.unsupported(suffix) }
        } else if suffix == "_history" {
            guard path.isEmpty else { throw unknown }
            self = .history(type, id: id)
        } else if let type, let id, let version, suffix == nil {
            self = .version(type, id: id, version: version)
        } else if let type, let id, !path.isEmpty || suffix != nil {
            guard path.count <= 1, let members = Schema.r4.compartment(code: type)?.parameters
            else { throw unknown }
            let inner = try path.first.flatMap { name throws(FHIRFailure) in
                name == "*" ? nil : try Self.resourceType(name)
            }
            if let inner, inner != type, members[inner] == nil {
                throw FHIRFailure(404, .notFound, "A \(type) compartment cannot hold a \(inner)")
            }
            let scope = SearchScope(
                type: inner, compartment: SearchScope.Compartment(type: type, id: id))
            self = suffix == nil ? .compartment(scope) : .search(scope)
        } else if suffix != nil {
            self = .search(SearchScope(type: type))
        } else if let type {
            self = id.map { .instance(type, id: $0) } ?? .type(type)
        } else {
            self = .base
        }
    }

    private static func resourceType(_ name: String) throws(FHIRFailure) -> String {
        if ResourceType.exists(name) { return name }
        if name.hasPrefix("_") || name.hasPrefix("$") { throw unsupported(name) }
        let advice =
            name == "ViewDefinition" ? ". Send a view to $sql-run, or store it in a Library" : ""
        throw FHIRFailure(404, .notSupported, "Not a resource type of FHIR R4: '\(name)'\(advice)")
    }

    var operation: FHIROperation? {
        guard case .operation(let name, let type, let id, let version) = self else { return nil }
        return (FHIROperation.all + FHIROperation.exportURLs).first {
            $0.name == name && $0.applies(type: type, id: id, version: version)
        }
    }

    /// Its `_format` and `Accept` choose the format of a view's rows.
    var givesTable: Bool {
        if case .operation(let name, _, _, _) = self { name.hasPrefix("sql-") } else { false }
    }

    var isSearchByPost: Bool { if case .search = self { true } else { false } }

    /// Whether a POST may have all its parameters in the URL.
    var allowsEmptyBody: Bool { isSearchByPost || operation != nil }

    private static func id(_ text: String) throws(FHIRFailure) -> String {
        if ResourceID.isValid(text) { return text }
        if text.hasPrefix("_") || text.hasPrefix("$") { throw unsupported(text) }
        let found =
            text.first { !ResourceID.isValid("a\($0)") }.map { "'\($0)'" }
            ?? "\(text.unicodeScalars.count) characters"
        throw FHIRFailure(
            400, .value,
            "Not a FHIR id: 1 to \(ResourceID.charactersMax) of A-Z a-z 0-9 - . are allowed, "
                + "this has \(found)")
    }

    private static func unsupported(_ name: String) -> FHIRFailure {
        FHIRFailure(
            404, .notSupported, "Not supported: '\(name)'. GET metadata lists the operations")
    }

    var allowedMethods: [FHIRRequest.Method] {
        switch self {
        case .base: [.get, .post]
        case .metadata, .smartConfiguration, .history, .version, .compartment: [.get]
        case .type: [.get, .post, .put, .delete, .patch]
        case .search: [.post]
        case .instance: [.get, .put, .delete, .patch]
        case .operation: operation?.methods ?? []
        }
    }

    /// The failure that names what is allowed instead.
    func methodFailure(_ method: String) -> FHIRFailure {
        // SQL on FHIR asks for this status.
        if method == "GET", operation?.name == "sql-export" {
            return FHIRFailure(400, .required, "$sql-export needs POST")
        }
        var allow = allowedMethods.map(\.rawValue)
        if allow.contains("GET") { allow.append("HEAD") }
        return FHIRFailure(
            405, .notSupported, "\(method) is not supported here", allow: allow)
    }

    /// The resource type, for logs: no id and no query.
    var typeName: String { resourceType ?? "-" }

    /// The id, if the route names one resource.
    var id: String? {
        switch self {
        case .instance(_, let id), .version(_, let id, _): id
        case .history(_, let id), .operation(_, _, let id, _): id
        case .base, .metadata, .smartConfiguration, .type, .search, .compartment: nil
        }
    }

    var resourceType: String? {
        switch self {
        case .base, .metadata, .smartConfiguration: nil
        case .type(let type), .instance(let type, _), .version(let type, _, _): type
        case .history(let type, _), .operation(_, let type, _, _): type
        case .search(let scope), .compartment(let scope): scope.type
        }
    }
}
