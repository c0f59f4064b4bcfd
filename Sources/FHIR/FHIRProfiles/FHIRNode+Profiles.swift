import FHIRPath
import FHIRSchema
import JSON

extension FHIRNode {
    func nodes(_ name: String) -> [FHIRNode] { children(named: name).compactMap { $0.node } }

    /// The elements that are present as objects or arrays, and so can hold extensions.
    var elementsWithStructure: [ElementDefinition] {
        var found: [ElementDefinition] = []
        for member in (primitiveElement ?? json.object)?.members ?? []
        where member.value.object != nil || member.value.array != nil {
            let name = member.name.hasPrefix("_") ? String(member.name.dropFirst()) : member.name
            if let element = type.property(named: name)?.element,
                !found.contains(where: { $0 === element })
            {
                found.append(element)
            }
        }
        return found
    }

    /// The location in the form that `ValidationIssue` uses, with the type of each choice.
    var issueLocation: String {
        lineage.map { node in
            guard let element = node.property?.element else { return node.type.name }
            return element.name + (element.isChoice ? ".ofType(\(node.type.code))" : "")
                + (node.index.map { "[\($0)]" } ?? "")
        }.joined(separator: ".")
    }
}

extension JSONValue {
    /// Text for a message, cut to a limit.
    var excerpt: String {
        let bytesMax = 200
        let bytes = serialized()
        return String(decoding: bytes.prefix(bytesMax), as: UTF8.self)
            + (bytes.count > bytesMax ? "..." : "")
    }
}

func excerpt(_ text: String) -> String { JSONValue.string(text).excerpt }
