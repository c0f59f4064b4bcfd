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
        base = nil
        if case .absolute(let base, _, _, _) = entry["fullUrl"]?.string.map(ReferenceTarget.init),
            base.utf8.count <= Self.baseBytesMax
        {
            self.base = base
        }
    }

    func entry(fullURL: String) -> JSONValue? { resources[fullURL] }

    /// R4 "Bundle", "Resolving references in Bundles".
    func resolve(_ reference: String) -> JSONValue? {
        resources[reference] ?? base.flatMap { resources[$0 + reference] }
    }
}

/// The rules of R4 "Bundle" that its invariants do not state.
extension Walker {
    mutating func checkBundle(_ object: JSONObject) {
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
        guard let url = entry["fullUrl"]?.string, !url.isEmpty else { return }
        if !url.isAbsoluteURI {
            // In a request the fullUrl only links the entries; the server assigns the real one.
            report(
                .value, severity: bundle?.isRequest == true ? .warning : .error, at: "fullUrl",
                "\(quoted(url)) is not absolute. Use the resource's full URL or a urn:uuid.")
        } else if reportsWarnings, let type, let id = resource?["id"]?.string,
            case .absolute(_, let urlType, let urlID, _) = ReferenceTarget(url),
            (urlType, urlID) != (type, id)
        {
            // Only a warning, because official examples break this rule.
            report(
                .value, severity: .warning, at: "fullUrl",
                "\(quoted(url)) disagrees with the entry's resource. "
                    + "It must end with \(quoted(type + "/" + id)).")
        }
    }
}
