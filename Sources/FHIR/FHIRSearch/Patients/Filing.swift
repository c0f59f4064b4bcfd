import JSON
import Synchronization

/// Whose a resource is. Routing, scopes, the record policy and the audit log share it, and each part is worked out
/// when it is first needed.
package final class Filing: Sendable {
    /// The types that hold a person's address.
    package static let personTypes: Set = ["Patient", "RelatedPerson", "Person"]

    package let tree: JSONObject
    private let known = Mutex<(mentions: PatientMentions?, routing: RoutingNames?)>((nil, nil))
    private let scan = Mutex<ReferenceScan?>(nil)

    package init(_ tree: JSONObject) { self.tree = tree }

    package var type: String { tree["resourceType"]?.string ?? "" }
    package var id: String { tree["id"]?.string ?? "" }
    package var label: Demographics.Confidentiality { .init(restrictionOf: tree) }
    /// The strictest label of the resource and its entries, since a document cannot be shown without one of them. People
    /// are redacted instead.
    package var wholeLabel: Demographics.Confidentiality { Self.wholeLabel(of: tree) }

    private static func wholeLabel(of tree: JSONObject) -> Demographics.Confidentiality {
        var label = Demographics.Confidentiality(restrictionOf: tree)
        for entry in tree["entry"]?.array ?? [] {
            guard let inner: JSONObject = entry["resource"]?.object,
                !personTypes.contains(inner["resourceType"]?.string ?? "")
            else { continue }
            label = max(label, wholeLabel(of: inner))
        }
        return label
    }

    /// The ids and NHS numbers of the patients that it is about.
    package var subjects: Set<String> { routing.patients }

    package var mentions: PatientMentions {
        known.withLock { known in
            let mentions = known.mentions ?? PatientMentions(in: tree)
            known.mentions = mentions
            return mentions
        }
    }

    package var routing: RoutingNames {
        known.withLock { known in
            let routing = known.routing ?? RoutingNames(of: tree)
            known.routing = routing
            return routing
        }
    }

    package var references: ReferenceScan {
        scan.withLock { scan in
            let references = scan ?? ReferenceScan(.object(tree))
            scan = references
            return references
        }
    }

    /// The resource itself if it describes a person, and the people that it contains or bundles.
    package var people: [JSONObject] {
        Self.resources(in: .object(tree), of: Self.personTypes)
    }

    /// The resource and those that it holds at any depth, if they have one of the types.
    package static func resources(in json: JSONValue, of types: Set<String>) -> [JSONObject] {
        func inner(_ json: JSONValue) -> [JSONObject] { resources(in: json, of: types) }
        guard let object = json.object else { return json.array?.flatMap(inner) ?? [] }
        return (types.contains(object["resourceType"]?.string ?? "") ? [object] : [])
            + nesting.compactMap { object[$0] }.flatMap(inner)
    }

    /// The elements through which one resource can hold another.
    package static let nesting = [
        "contained", "entry", "resource", "parameter", "part", "response", "outcome",
    ]
}

extension Demographics.Confidentiality {
    /// The stricter of the labels `R` and `V`, under any system. An invalidation does not hide them.
    package init(restrictionOf resource: JSONObject) {
        let codes = (resource["meta"]?["security"]?.array ?? []).map { $0["code"]?.string }
        self =
            codes.contains("V")
            ? .veryRestricted : codes.contains("R") ? .restricted : .unrestricted
    }
}
