import FHIRCore
import FHIRDatabase
import FHIRSchema
import FHIRSearch
import JSON

/// The names by which a bundle's author refers to its entries: each `fullUrl`, and the `Type/id` that a created resource
/// was sent with. Outside the bundle such a name means nothing, or another resource.
struct EntryNames: Sendable {
    /// The entries that have each name.
    private var entries: [String: [Int]] = [:]

    /// - Parameter writes: the entries whose names count.
    init(_ writes: [BundleEntry]) {
        for entry in writes {
            for name in Set([entry.fullURL, entry.alias].compactMap(\.self)) {
                entries[name, default: []].append(entry.index)
            }
        }
    }

    /// The other entries that the entry's search criteria name.
    func dependencies(of entry: BundleEntry) -> Set<Int> {
        var found: Set<Int> = []
        _ = replacing(in: entry) { indexes in
            found.formUnion(indexes)
            return nil
        }
        return found
    }

    /// The entry, with the names in its criteria replaced.
    ///
    /// - Parameter identity: takes the entries that have a name; nil leaves the name.
    func replacing(in entry: BundleEntry, by identity: ([Int]) throws -> String?) rethrows
        -> BundleEntry
    {
        func replaced(_ items: [QueryItem]) throws -> [QueryItem] {
            try items.map { item in
                let code = String(item.name.prefix { $0 != ":" })
                guard let parameter = Parameter.standard(code, of: entry.request.route.typeName),
                    parameter.kind == .reference, !item.name.contains("."),
                    !item.name.hasSuffix(":identifier")
                else { return item }
                let values = try item.value.split(separator: ",", omittingEmptySubsequences: false)
                    .map { value in
                        let names = [String(value)] + parameter.targets.map { "\($0)/\(value)" }
                        let others = names.flatMap { entries[$0] ?? [] }.filter {
                            $0 != entry.index
                        }
                        return try (others.isEmpty ? nil : identity(others)) ?? String(value)
                    }
                return QueryItem(name: item.name, value: values.joined(separator: ","))
            }
        }
        guard !entries.isEmpty else { return entry }
        var changed = entry
        changed.request.query = try replaced(entry.request.query)
        // Malformed criteria fail when the entry runs.
        if let text = entry.request.ifNoneExist, let items = try? FHIRService.criteria(text) {
            let new = try replaced(items)
            if new != items { changed.request.ifNoneExist = PercentCoding.encode(new) }
        }
        return changed
    }

    /// A batch does not resolve these names (FHIR R4 "RESTful API", "Batch Processing Rules").
    func checkIndependent(_ entry: BundleEntry) throws(FHIRFailure) {
        guard !entries.isEmpty, !entry.isRead else { return }
        var others = dependencies(of: entry)
        if case .json(let resource) = entry.request.body {
            let base = ReferenceTarget.base(ofEntry: entry.fullURL) ?? ""
            for link in ReferenceResolver.links(in: resource) {
                let text = ReferenceResolver.unversioned(link.text)
                others.formUnion((entries[text] ?? []) + (entries[base + text] ?? []))
            }
        }
        guard let other = others.subtracting([entry.index]).min() else { return }
        throw FHIRFailure(
            400, .invalid,
            "It refers to entry \(other), whose resource gets a new id. The entries of a batch are independent: "
                + "use a transaction"
        ).at(entry: entry.index)
    }
}

extension BundleEntry {
    /// Whether the server chooses the id, or finds it by criteria.
    var createsResource: Bool {
        guard case .type = request.route else { return false }
        return request.method == .post || request.method == .put
    }

    /// `ReferenceResolver.alias`, unless the resource keeps the id that it was sent with.
    var alias: String? {
        guard createsResource, case .json(let resource) = request.body,
            request.method == .post || resource["id"] == nil
        else { return nil }
        return ReferenceResolver.alias(of: resource, fullURL: fullURL)
    }
}
