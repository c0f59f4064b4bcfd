import FHIRCore
import FHIRSchema
import JSON

/// A Bundle's entries by URL, and the entry that is being checked.
struct BundleScope {
    /// Relative references are not resolved against a longer base, because each lookup copies it.
    static let baseBytesMax = 2_048

    let type: String?
    private var resources: [String: JSONValue] = [:]
    /// The service base in the current entry's fullUrl, if that is a RESTful URL.
    private(set) var base: String?
    private(set) var entriesEntered = 0

    init(_ bundle: JSONObject) {
        type = bundle["type"]?.string
        for entry in bundle["entry"]?.array ?? [] {
            guard let url = entry["fullUrl"]?.string, let resource = entry["resource"] else {
                continue
            }
            resources[url] = resource
            if let version = resource["meta"]?["versionId"]?.string {
                resources[url + "/_history/" + version] = resource
            }
        }
    }

    var isRequest: Bool { type == "transaction" || type == "batch" }

    mutating func enter(entry: JSONObject) {
        entriesEntered += 1
        base = ReferenceTarget.base(ofEntry: entry["fullUrl"]?.string)
        if base?.utf8.count ?? 0 > Self.baseBytesMax { base = nil }
    }

    func entry(fullURL: String) -> JSONValue? { resources[fullURL] }

    /// Of the entry that a link names, whatever its version or fragment.
    func fullURL(of link: Substring) -> String? {
        guard link.utf8.count <= Self.baseBytesMax else { return nil }
        let url: String = ReferenceTarget.entry(
            named: String(link.prefix { $0 != "#" }), base: base
        ).url
        return resources[url] == nil ? nil : url
    }

    /// R4 "Bundle", "Resolving references in Bundles".
    func resolve(_ reference: String) -> JSONValue? {
        resources[reference] ?? base.flatMap { resources[$0 + reference] }
    }
}

/// The rules of R4 "Bundle" that its invariants do not state.
extension Walker {
    mutating func checkBundle(_ object: JSONObject) {
        if checksTolerated, bundle?.type == "document" { checkReachability(object) }
        guard bundle?.type == "searchset" || bundle?.type == "history" else { return }
        var seen: Set<String> = []
        for (index, link) in (object["link"]?.array ?? []).enumerated() {
            guard let relation = link["relation"]?.string,
                ["self", "first", "previous", "next", "last"].contains(relation),
                !seen.insert(relation).inserted
            else { continue }
            report(
                .value, at: "link[\(index)]",
                "A page can have only one '\(relation)' link. Remove this one.")
        }
    }

    mutating func checkBundleEntry(_ entry: JSONObject) {
        let resource = entry["resource"]
        let type = resource?["resourceType"]?.string
        if entry["search"]?["mode"]?.string == "outcome", let type, type != "OperationOutcome" {
            report(
                .value, at: "search.mode",
                "The mode 'outcome' is only for an OperationOutcome. Use 'match' or 'include'.")
        }
        if let url = entry["fullUrl"]?.string, !url.isEmpty, !url.isAbsoluteURI {
            let message =
                "\(quoted(url)) is not absolute. Use the resource's full URL or a urn:uuid."
            // In a request the fullUrl only links the entries; the server assigns the real one.
            if bundle?.isRequest == true {
                tolerate(.value, at: "fullUrl", message)
            } else {
                report(.value, at: "fullUrl", message)
            }
        }
        if checksTolerated, let type {
            checkIdentity(of: entry, type: type, id: resource?["id"]?.string)
        }
    }

    /// The definition of `Bundle.entry.fullUrl`.
    private mutating func checkIdentity(of entry: JSONObject, type: String, id: String?) {
        let isSearch = bundle?.type == "searchset"
        if isSearch, type == "OperationOutcome" { return }
        if isSearch, id == nil {
            return tolerate(.required, at: "resource.id", "A search result needs its id.")
        }
        guard let url = entry["fullUrl"]?.string else {
            if isSearch || ["document", "message", "collection", "history"].contains(bundle?.type) {
                tolerate(
                    .required, at: "fullUrl",
                    "The entry needs a fullUrl. Use the resource's URL or a urn:uuid.")
            }
            return
        }
        guard case .absolute(_, let urlType, let urlID, _) = ReferenceTarget(url),
            urlType != type || urlID != id && (id != nil || entry["request"]?["method"] != "POST")
        else { return }
        tolerate(
            .value, at: "fullUrl",
            "\(quoted(url)) disagrees with the entry's resource. "
                + (id.map { "It must end with \(quoted(type + "/" + $0))." }
                    ?? "Give the resource its id, or use a urn:uuid."))
    }

    /// R4 "FHIR Documents", "Document Content". A link counts in both directions, as for a Provenance.
    private mutating func checkReachability(_ document: JSONObject) {
        let entries = document["entry"]?.array ?? []
        guard var scope = bundle, let root = entries.first?["fullUrl"]?.string else { return }
        var neighbours: [String: Set<String>] = [:]
        for (number, entry) in entries.enumerated() {
            guard let object = entry.object, let own = entry["fullUrl"]?.string else { continue }
            scope.enter(entry: object)
            // A link of the Bundle names the stylesheet.
            var pending: [JSONValue] = [
                entry["resource"] ?? .null, number == 0 ? document["link"] ?? .null : .null,
            ]
            while let value = pending.popLast() {
                if value["resourceType"] == "Bundle" { continue }
                pending += value.array ?? value.object?.members.map(\.value) ?? []
                guard let text = value.string else { continue }
                let links: [Substring] =
                    text.hasBytes(prefix: "<div")
                    ? text.split { $0 == "\"" || $0 == "'" } : [text[...]]
                for target in links.compactMap(scope.fullURL(of:)) {
                    neighbours[own, default: []].insert(target)
                    neighbours[target, default: []].insert(own)
                }
            }
        }
        var (reached, pending): (Set<String>, [String]) = ([], [root])
        while let url = pending.popLast() {
            if reached.insert(url).inserted { pending += neighbours[url] ?? [] }
        }
        for (index, entry) in entries.enumerated()
        where !reached.contains(entry["fullUrl"]?.string ?? root) {
            tolerate(
                .invariant, at: "entry[\(index)]",
                "No chain of references joins this entry to the Composition. Refer to it, or remove it."
            )
        }
    }
}
