import AccessModel
import FHIRValidation
import JSON

/// A record pointer: a DocumentReference that the producer API has written.
package struct Pointer: Sendable {
    /// Tells pointers from the other DocumentReferences at `/fhir`.
    package static let tag = (system: "urn:spine:nrl", code: "pointer")
    /// Pointers that one new pointer can supersede.
    package static let supersededMax = 100

    package private(set) var resource: JSONValue

    package var id: String? { resource["id"]?.string }
    package var custodian: String { resource["custodian"]?["identifier"]?["value"]?.string ?? "" }
    package var subject: String { resource["subject"]?["identifier"]?["value"]?.string ?? "" }
    package var type: String { resource["type"]?.firstCode ?? "" }
    package var category: String { resource.items("category").first?.firstCode ?? "" }

    /// The ids of the pointers that it supersedes.
    package var superseded: [String] {
        resource.items("relatesTo").filter { $0["code"] == "replaces" }
            .compactMap { $0["target"]?["identifier"]?["value"]?.string }
    }

    /// nil for a DocumentReference that is not a pointer.
    package init?(stored: JSONValue) {
        resource = stored
        guard stored["meta"]?.items("tag").contains(where: Self.isTag) == true,
            id.flatMap(Self.owner(ofID:)) == custodian
        else { return nil }
    }

    /// Checks a producer's request. FHIR's own rules are checked when it is stored.
    package init(submitted: JSONValue) throws(ServiceError) {
        do { try PointerRules.shape.check(submitted, at: "") } catch {
            throw ServiceError(.notWellFormed, error.diagnostics)
        }
        resource = submitted
        try PointerRules.check(self)
    }

    /// A pointer's id starts with its custodian's ODS code.
    package static func owner(ofID id: String) -> String? {
        let prefix = id.prefix { $0 != "-" }
        return prefix.count < id.count && ServiceGrant.isOrganisation(prefix) ? String(prefix) : nil
    }

    /// The resource to store for a new pointer.
    package func created(id: String, date: String) -> JSONValue {
        Self.tagged(resource.withID(id).with("date", .string(date)))
    }

    /// The resource to store in place of `previous`. A missing `date` keeps its value, and the stored security
    /// labels and tags stay.
    package func replacing(_ previous: Pointer) throws(ServiceError) -> JSONValue {
        let updated =
            resource["date"] == nil ? resource.with("date", previous.resource["date"]) : resource
        for field in ["subject", "custodian", "type", "masterIdentifier", "date"] {
            guard
                updated[field]?.isEquivalent(to: previous.resource[field])
                    ?? (previous.resource[field] == nil)
            else {
                throw ServiceError(
                    .unprocessable, "The field '\(field)' of a pointer cannot be changed")
            }
        }
        guard superseded.allSatisfy(previous.superseded.contains) else {
            throw ServiceError(
                .unprocessable, "An update cannot supersede a pointer. Create a new pointer instead"
            )
        }
        var meta = updated["meta"] ?? [:]
        for list in ["security", "tag"] {
            let sent = Set(meta.items(list).map(Self.identity))
            // The new body is whole, so a stored SUBSETTED is no longer true.
            let kept = (previous.resource["meta"]?.items(list) ?? []).filter {
                !sent.contains(Self.identity($0)) && !Self.isSubsetted($0)
            }
            meta = meta.with(list, items: meta.items(list) + kept)
        }
        return Self.tagged(updated.with("meta", meta))
    }

    /// Whether they are equal apart from `id`, `date` and `meta`, which a producer does not control.
    package func hasSameContent(as other: Pointer) -> Bool {
        func content(_ pointer: Pointer) -> JSONValue {
            pointer.resource.with("id", nil).with("date", nil).with("meta", nil)
        }
        return content(self).isEquivalent(to: content(other))
    }

    /// A stored pointer as the APIs return it.
    package static func shown(_ resource: JSONValue) -> JSONValue {
        let meta = resource["meta"] ?? [:]
        return resource.with(
            "meta", meta.with("tag", items: meta.items("tag").filter { !isTag($0) }))
    }

    private static func tagged(_ resource: JSONValue) -> JSONValue {
        let meta = resource["meta"] ?? [:]
        let own: JSONValue = ["system": .string(tag.system), "code": .string(tag.code)]
        return resource.with(
            "meta", meta.with("tag", items: meta.items("tag").filter { !isTag($0) } + [own]))
    }

    /// The mark of a resource from which `_summary` or `_elements` has removed elements.
    static func isSubsetted(_ coding: JSONValue) -> Bool { coding["code"] == "SUBSETTED" }

    private static func identity(_ coding: JSONValue) -> [String?] {
        [coding["system"]?.string, coding["code"]?.string]
    }

    private static func isTag(_ coding: JSONValue) -> Bool {
        coding["system"]?.string == tag.system && coding["code"]?.string == tag.code
    }
}
