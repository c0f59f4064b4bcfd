import JSON
import Primitives

/// A service that keeps records in a base. They change only through its own API.
package final class RecordOwner: Sendable, Hashable {
    /// Decides which rules apply to its records. If two services claim a record, the one with the earlier role owns it.
    package enum Role: Comparable, Sendable {
        /// Its Patients say who a person is, for the bases of all services.
        case registry
        /// It keeps its messages as Bundles, each of which one of its Tasks refers to.
        case messaging
        /// It keeps documents from which a patient can opt out.
        case summaries
        /// It keeps pointers to documents.
        case locator
        /// It keeps organisations, which are not resources and concern no patient.
        case directory
    }

    private static let referrersMax = 1_000

    /// As it stands in the middle of a sentence.
    package let name: String
    package let role: Role
    /// The keys of its records start with one of these.
    package let prefixes: [String]
    /// The national service's FHIR base. This server has the service under the same path.
    package let publicBase: (origin: String, path: String)?
    private let accepts: @Sendable (_ id: String, JSONObject) -> Bool

    /// - Parameter accepts: whether a resource under one of the prefixes is the service's.
    package init(
        _ name: String, _ role: Role, prefixes: [String],
        publicBase: (origin: String, path: String)? = nil,
        accepts: @escaping @Sendable (_ id: String, JSONObject) -> Bool = { _, _ in true }
    ) {
        (self.name, self.role, self.prefixes, self.accepts) = (name, role, prefixes, accepts)
        self.publicBase = publicBase
    }

    /// Whether the resource has the form of one of its records. That is not enough for a message.
    package func claims(_ type: String, _ id: String, _ tree: JSONObject) -> Bool {
        prefixes.contains(where: "\(type)/\(id)".hasPrefix) && accepts(id, tree)
    }

    /// For a resource in the service's base.
    package func owns(_ filing: Filing, in view: SearchView) throws -> Bool {
        guard claims(filing.type, filing.id, filing.tree) else { return false }
        guard role == .messaging, filing.type == "Bundle" else { return true }
        // Only its Task marks a message. Other referrers must not be able to crowd that out.
        let referrers = try Self.referrers(of: "Bundle/\(filing.id)", in: view)
        return referrers.count == Self.referrersMax || referrers.contains(where: isTask)
    }

    /// The service's Tasks that refer to a message.
    package func tasks(of message: String, in view: SearchView) throws -> [Hit] {
        try Self.referrers(of: message, in: view).filter(isTask)
    }

    private func isTask(_ hit: Hit) -> Bool {
        let name: String = hit.name
        return name.hasPrefix("Task/") && prefixes.contains(where: name.hasPrefix)
    }

    private static func referrers(of name: String, in view: SearchView) throws -> [Hit] {
        try view.referrers(of: Bytes(name.utf8), limit: referrersMax)
    }

    package static func == (a: RecordOwner, b: RecordOwner) -> Bool { a === b }
    package func hash(into hasher: inout Hasher) { hasher.combine(ObjectIdentifier(self)) }
}
