import JSON
import Primitives

/// All imported organisations, in one state of the store.
package struct OrganisationDirectory: Sendable {
    package private(set) var lists: [Organisation.Kind: OrganisationList] = [:]
    /// Their records do not fit together, so they count as empty.
    package private(set) var damaged: [Organisation.Kind] = []
    /// By code.
    private(set) var sorted: [Organisation] = []

    /// - Parameter records: the values under `OrganisationList.keyPrefix`, by key.
    package init(records: [Bytes: Bytes] = [:]) {
        for kind in Organisation.Kind.allCases where records[kind.headKey] != nil {
            lists[kind] = OrganisationList(kind, records: records)
            if lists[kind] == nil { damaged.append(kind) }
        }
        sorted = Set(lists.values.flatMap(\.organisations.keys)).sorted().compactMap { self[$0] }
    }

    package subscript(code: String) -> Organisation? {
        lists[.practice]?.organisations[code] ?? lists[.dispenser]?.organisations[code]
    }

    package func resource(_ type: DirectoryQuery.Target, id: String, on day: String) -> JSONValue? {
        guard type == .affiliation else { return self[id]?.resource(on: day) }
        return self[String(id.prefix { $0 != "-" })]?.affiliations.first { $0.id == id }?
            .resource(on: day)
    }

    /// The codes and marks in an audit entry's `organisation`.
    package static func words(in organisation: String) -> [String] {
        organisation.split { $0 == "," || $0 == " " }.map(String.init)
    }

    /// An audit entry's `organisation` with names for its codes. A mark such as `unverified:` stays.
    ///
    /// - Returns: nil if none of the codes has a name.
    package static func naming(_ organisation: String, with name: (String) -> String?) -> String? {
        let words = Self.words(in: organisation)
        guard words.contains(where: { name($0) != nil }) else { return nil }
        let parts: [String] = words.map { $0.hasSuffix(":") ? $0 : (name($0) ?? $0) + "," }
        return String(parts.joined(separator: " ").dropLast())
    }
}
