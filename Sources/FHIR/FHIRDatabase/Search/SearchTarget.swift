/// The resources that a search is over.
package struct SearchScope: Hashable, Sendable {
    package struct Compartment: Hashable, Sendable {
        package var type: String
        package var id: String

        package init(type: String, id: String) { (self.type, self.id) = (type, id) }
    }

    /// nil for all types.
    package var type: String?
    package var compartment: Compartment?

    package init(type: String? = nil, compartment: Compartment? = nil) {
        (self.type, self.compartment) = (type, compartment)
    }

    /// Below the base, for links.
    package var path: String {
        compartment.map { "/\($0.type)/\($0.id)/\(type ?? "*")" } ?? type.map { "/" + $0 } ?? ""
    }
}

/// A search, or an operation that returns a searchset.
package enum SearchTarget: Hashable, Sendable {
    case resources(SearchScope)
    case lastN
    case everything(String, id: String?)

    package static func type(_ type: String) -> SearchTarget { .resources(SearchScope(type: type)) }

    /// Below the base. It names the target in links, and in calls between members.
    package var path: String {
        switch self {
        case .resources(let scope): scope.path
        case .lastN: "/Observation/$lastn"
        case .everything(let type, let id):
            ["", type, id, "$everything"].compactMap(\.self).joined(separator: "/")
        }
    }

    init(path: String) throws(FHIRFailure) {
        let parts = path.split(separator: "/").map(String.init)
        switch (parts.count, parts.last) {
        case (0...1, let type): self = .resources(SearchScope(type: type))
        case (2, "$lastn"): self = .lastN
        case (2...3, "$everything"):
            self = .everything(parts[0], id: parts.count == 3 ? parts[1] : nil)
        case (3, let type):
            self = .resources(
                SearchScope(
                    type: type == "*" ? nil : type, compartment: .init(type: parts[0], id: parts[1])
                ))
        default:
            throw FHIRFailure(
                .fault, .exception, "A member asked for a search with an unknown path")
        }
    }

    /// nil for several types.
    package var typeName: String? {
        switch self {
        case .resources(let scope): scope.type
        case .lastN: "Observation"
        case .everything(let type, _): type
        }
    }

    /// The id of the resource whose compartment or record is searched.
    package var owner: String? {
        switch self {
        case .resources(let scope): scope.compartment?.id
        case .lastN: nil
        case .everything(_, let id): id
        }
    }
}
