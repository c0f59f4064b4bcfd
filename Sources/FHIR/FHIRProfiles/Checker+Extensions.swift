import FHIRPath
import FHIRSchema
import FHIRValidation
import JSON

/// Extensions by their definitions (R4 "Defining Extensions").
extension Checker {
    /// R4's own definitions use these extensions outside the contexts that R4 gives them.
    private static let misplacedByR4 = Set(
        ["structuredefinition-normative-version", "structuredefinition-fhir-type", "regex"].map {
            "http://hl7.org/fhir/StructureDefinition/" + $0
        })

    /// - Parameter items: the `extension` or the `modifierExtension` values of the parent.
    func checkExtensions(_ items: [FHIRNode], of parent: FHIRNode) throws {
        var counts: [String: Int] = [:]
        for item in items {
            // A relative URL names a part of a complex extension, which its parent defines.
            guard let url = item.json["url"]?.string,
                url.contains(":") || parent.type.name != "Extension",
                let definition = try load(url, for: item)
            else { continue }
            try check(item, against: definition)
            guard definition.type.name == "Extension" else { continue }
            counts[url, default: 0] += 1
            if let max = definition.root.max, counts[url] == max + 1 {
                report(.structure, at: item, "Expected at most \(max) of the extension \(url).")
            }
            let isModifier = definition.root.annotations["isModifier"] == true
            if isModifier != (item.property?.name == "modifierExtension") {
                let name = isModifier ? "modifierExtension" : "extension"
                report(.structure, at: item, "The extension \(url) must be in '\(name)'.")
            }
            try checkContext(of: item, in: parent, definition: definition)
        }
    }

    private func checkContext(of item: FHIRNode, in parent: FHIRNode, definition: Profile) throws {
        let rule = "The context of \(definition.url)"
        let verdict = try Verdict.any(definition.contexts) { context in
            let text = context["expression"]?.string ?? ""
            switch context["type"]?.string {
            case "extension":
                let owner = parent.type.name == "Extension" ? parent : parent.parent
                return Verdict(
                    owner?.type.name == "Extension" && owner?.json["url"]?.string == text)
            case "fhirpath":
                let location = parent.location
                let isSelected = try evaluate(at: item, rule: rule) { environment in
                    try FHIRPathExpression(text)
                        .evaluate(on: parent.enclosingResource, in: environment)
                        .contains {
                            $0.node?.index == parent.index && $0.node?.location == location
                        }
                }
                return isSelected.map { Verdict($0) } ?? .unknown
            default: return Verdict(Self.isElement(parent, named: text))
            }
        }
        if verdict == .no, !definition.contexts.isEmpty,
            !Self.misplacedByR4.contains(definition.url)
        {
            let places = definition.contexts.compactMap { $0["expression"]?.string }
            report(
                .structure, at: item,
                "The extension \(definition.url) is not allowed here. "
                    + "Use it on \(places.joined(separator: " or ")).")
        }
        for text in definition.contextInvariants {
            let expression = Result { () throws(FHIRPathError) in try FHIRPathExpression(text) }
            let variables: [String: FHIRPathCollection] = ["extension": [.node(item)]]
            if try holds(expression, on: parent, rule: rule, variables: variables) == .no {
                report(.invariant, at: item, "\(rule) requires \(text).")
            }
        }
    }

    /// Whether an element id such as `Address` or `Patient.contact.name` describes the node. The id
    /// can start at any enclosing type. Its profile URL and slice names are not compared.
    private static func isElement(_ node: FHIRNode, named id: String) -> Bool {
        // R4's own extensions use `Element` for resources too.
        if id == "Element" { return true }
        var names = (id.split(separator: "#").last ?? "").split(separator: ".").map { part in
            part.prefix { $0 != ":" && $0 != "[" }
        }
        var current = node
        while !current.type.isSubtype(of: names.joined(separator: ".")) {
            guard let name = names.popLast(), let property = current.property,
                name == property.element.name || name == property.name, let parent = current.parent
            else { return false }
            current = parent
        }
        return true
    }
}
