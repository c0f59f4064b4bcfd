import FHIRCore
import FHIRSchema
import JSON

/// Elements of type Reference (R4 "References").
extension Walker {
    /// The resource that a reference names, if it is contained or in the enclosing Bundle.
    func resolve(_ reference: String) -> JSONValue? {
        if let id = reference.removing(prefix: "#") { return scope.resolve(id: id) }
        return bundle?.resolve(reference)
    }

    mutating func checkReference(_ object: JSONObject, property: Property) {
        let actual = object["reference"]?.string.flatMap { targetType(of: $0, property: property) }
        if let actual { checkTarget(type: actual, property: property, at: "reference") }

        guard let uri = object["type"]?.string, !uri.isEmpty else { return }
        let stated = uri.removing(prefix: "http://hl7.org/fhir/StructureDefinition/") ?? uri
        if Schema.r4.resourceType(named: stated) == nil {
            // Other absolute URLs name logical models.
            guard !stated.isAbsoluteURI, stated != "Resource" else { return }
            report(
                .value, at: "type",
                "\(quoted(uri)) is not a resource type of FHIR R4. Use a name such as Patient.")
        } else if let actual, actual != stated {
            report(
                .value, at: "type",
                "The type is \(stated), but the reference points to \(actual). Make them agree.")
        } else if actual == nil {
            checkTarget(type: stated, property: property, at: "type")
        }
    }

    /// Checks a literal reference and returns the type of its target, if that can be known.
    private mutating func targetType(of reference: String, property: Property) -> String? {
        guard !reference.isEmpty else { return nil }
        let target = ReferenceTarget(reference)
        if case .contained(let id) = target { scope.noteReference(to: id) }
        if let resource = resolve(reference) {
            let found = resource.object.flatMap(Schema.r4.resourceType(of:))?.name
            if let found, let named = target.type, named != found {
                report(
                    .value, at: "reference",
                    "\(quoted(reference)) names the type \(named), but that entry of the Bundle "
                        + "has the type \(found). Correct the reference or the fullUrl.")
                return nil
            }
            return found
        }
        switch target {
        case .contained:
            report(
                .invariant, at: "reference",
                "\(quoted(reference)) matches no contained resource. Add the resource to "
                    + "'contained' or correct the id (ref-1).")
        case .malformed:
            report(
                .value, at: "reference",
                "\(quoted(reference)) is not a reference. Use Type/id with an R4 resource type, "
                    + "an absolute URL, or #id for a contained resource.")
        case _ where mustBeInDocument(property.element):
            report(
                .notFound, at: "reference",
                "\(quoted(reference)) matches no fullUrl in the Bundle. A document must include "
                    + "the resources that its Composition refers to.")
        case _ where bundle?.type == "message" && property.element.path == "MessageHeader.focus":
            tolerate(
                .notFound, at: "reference",
                "\(quoted(reference)) matches no fullUrl in the Bundle. A message must include its focus."
            )
        default: break
        }
        return target.type
    }

    /// R4 "FHIR Documents", "Document Content".
    private func mustBeInDocument(_ element: ElementDefinition) -> Bool {
        bundle?.type == "document" && bundle?.entriesEntered == 1 && !scope.isInContained
            && element.path.hasBytes(prefix: "Composition.") && element.name != "target"
    }

    private mutating func checkTarget(type: String, property: Property, at child: String) {
        let allowed = property.targets
        guard !allowed.isEmpty, !allowed.contains(type) else { return }
        report(
            .value, at: child,
            "\(property.element.path) cannot refer to \(type). Use one of: \(listed(allowed)).")
    }
}
