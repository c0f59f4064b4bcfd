import FHIRCore
import FHIRPath
import FHIRSchema
import FHIRValidation
import JSON
import Primitives
import RecordModel

/// The ids and NHS numbers by which a search finds the partition of a resource without asking all.
package struct RoutingNames: Sendable {
    /// Every link to one of these types gives a name.
    static let linkedTypes: Set<String> = RecordTypes.attachments.union(["Patient"])
    /// Every value of these parameters does, because a search may leave out the target's type.
    private static let subjectCodes = ["patient", "subject"]

    /// The patients that the resource is about.
    package private(set) var patients: Set<String> = []
    package private(set) var all: Set<String> = []

    package init(of tree: JSONObject) {
        guard let node = FHIRNode(resource: .object(tree)) else { return }
        let type = node.type.name
        visit(node.json)
        let subjects = RecordTypes.subjects(of: type).map(\.code)
        for code in Set(subjects + Self.subjectCodes) {
            for value in Parameter.standard(code, of: type)?.values(in: node) ?? [] {
                guard let target = Self.target(of: value) else { continue }
                all.insert(target.id)
                if target.type == "Patient", subjects.contains(code), type != "Group" {
                    patients.insert(target.id)
                }
            }
        }
        // These two are in a record through the resource that they point to.
        if type == "Binary" || type == "Provenance",
            let element = tree[type == "Binary" ? "securityContext" : "target"]
        {
            let targets = ResourceLink.all(in: element).map(\.target)
            all.formUnion(targets.map(\.id))
            patients.formUnion(targets.filter { $0.type == "Patient" }.map(\.id))
        }
        if type == "Patient" { patients = [] }
    }

    private mutating func visit(_ json: JSONValue) {
        switch json {
        case .array(let values): for value in values { visit(value) }
        case .object(let object):
            if let value = object["value"]?.string, object["system"]?.string == NHSNumber.system {
                all.insert(value)
            }
            for member in object.members where member.name != "system" { visit(member.value) }
        // A link starts with a linked type or with `http`.
        case .string(let text) where "BPh".utf8.contains(text.utf8.first ?? 0):
            if let target = Self.target(of: text), Self.linkedTypes.contains(target.type) {
                all.insert(target.id)
            }
        default: break
        }
    }

    private static func target(of value: ElementValue) -> (type: String, id: String)? {
        switch value {
        case .reference(let target): (target.type, target.id)
        case .url(let url, _): target(of: url)
        case .nhsNumber(let number, _): ("Patient", number)
        default: nil
        }
    }

    private static func target(of text: String) -> (type: String, id: String)? {
        switch ReferenceTarget(
            String(decoding: text.utf8.prefix { $0 != UInt8(ascii: "|") }, as: UTF8.self))
        {
        case .relative(let type, let id, _), .absolute(_, let type, let id, _): (type, id)
        default: nil
        }
    }

    /// Every resource that passes one of the filters has one of these names. nil if that is not known.
    static func implied(by filters: [TermFilter], on type: String) -> Set<String>? {
        let parameters = Parameter.standard(of: type)
        var names: Set<String> = []
        for filter in filters {
            let term = filter.range.lower
            guard (4..<Term.bytesMax).contains(term.count),
                let parameter = parameters.first(where: { term.starts(with: $0.id) }),
                filter.range == .exact(term) || filter.range == .prefix(term),
                let name = name(in: term, of: parameter)
            else { return nil }
            names.insert(name)
        }
        return names
    }

    private static func name(in term: Bytes, of parameter: Parameter) -> String? {
        let parts: [String] = term.dropFirst(3).split(
            separator: 0, omittingEmptySubsequences: false
        ).map { String(decoding: $0, as: UTF8.self) }
        guard parts.count == 2 else { return nil }
        let found: (type: String, id: String)?
        switch Term.Tag(rawValue: term[2]) {
        case .identifier?: return parts[1] == NHSNumber.system ? parts[0] : nil
        case .token?:
            return parameter.code == "identifier" && parts[1] == NHSNumber.system ? parts[0] : nil
        case .reference?: found = (parts[1], parts[0])
        case .url? where parameter.kind == .reference: found = target(of: parts[0])
        default: return nil
        }
        return found.flatMap {
            linkedTypes.contains($0.type) || subjectCodes.contains(parameter.code) ? $0.id : nil
        }
    }
}
