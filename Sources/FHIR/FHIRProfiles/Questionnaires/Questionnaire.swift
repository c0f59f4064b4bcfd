import FHIRPath
import FHIRTerminology
import JSON

/// A Questionnaire, indexed for checking its responses. It need not be valid.
final class Questionnaire {
    /// A question, a group, or the Questionnaire itself.
    struct Item {
        let node: FHIRNode
        /// The `linkId`s from the top level down to this item.
        let path: [String]
        let children: [Item]
        /// The index of each child, by `linkId`.
        let positions: [String: Int]
        /// The `answerOption`s, by the `answerKey` of their values.
        let options: [[String]: FHIRNode]
        private let extensionsByName: [String: [FHIRNode]]

        var linkID: String { path.last ?? "" }
        var type: String { node.json["type"]?.string ?? "" }
        /// For messages.
        var name: String { "Item \(excerpt(linkID))" }

        init(_ node: FHIRNode, path: [String], checker: Checker) throws {
            let (listed, extensions) = (node.nodes("answerOption"), node.nodes("extension"))
            try checker.charge(listed.count + extensions.count)
            let children: [Item] = try node.nodes("item").compactMap { child in
                guard let id = child.json["linkId"]?.string else { return nil }
                return try checker.nested { try Item(child, path: path + [id], checker: checker) }
            }
            (self.node, self.path, self.children) = (node, path, children)
            positions = Dictionary(zip(children.map(\.linkID), 0...)) { first, _ in first }
            options = Dictionary(listed.map { ($0.value?.answerKey ?? [], $0) }) { first, _ in first
            }
            extensionsByName = Dictionary(grouping: extensions, by: \.extensionName)
        }

        func extensions(_ name: String) -> [FHIRNode] { extensionsByName[name] ?? [] }

        /// The values of the extensions with this name.
        func values(_ name: String) -> [FHIRNode] { extensions(name).compactMap(\.value) }

        func limit(_ name: String) -> Int? { values(name).first?.json.decimalValue?.integer }
    }

    let root: Item
    /// The code systems and value sets that it contains, or that are contained beside it.
    let contained: ContainedTerminology
    /// The path of each item, by `linkId`.
    private(set) var paths: [String: [String]] = [:]

    init(_ node: FHIRNode, checker: Checker) throws {
        root = try Item(node, path: [], checker: checker)
        let container = node.parent?.json["contained"] ?? node.json["contained"] ?? []
        try checker.charge(container.serialized().count / 16)
        contained = ContainedTerminology(container.array ?? [])
        var pending = root.children
        while let item = pending.popLast() {
            paths[item.linkID] = item.path
            pending += item.children
        }
    }
}

extension FHIRNode {
    /// The element `value[x]`.
    var value: FHIRNode? { nodes("value").first }

    /// An extension's URL, without the prefix of R4's own or of Structured Data Capture.
    var extensionName: String {
        let url = json["url"]?.string ?? ""
        let prefix = [Profiles.corePrefix, "http://hl7.org/fhir/uv/sdc/StructureDefinition/"]
            .first { url.hasPrefix($0) }
        return String(url.dropFirst(prefix?.count ?? 0))
    }

    func extensionValue(_ name: String) -> JSONValue? {
        nodes("extension").first { $0.extensionName == name }?.value?.json
    }

    /// Equal for two values that are the same answer. A display counts only if there is nothing else.
    var answerKey: [String] {
        func parts(_ json: JSONValue, _ names: String...) -> [String] {
            names.map { json[$0]?.string ?? "" }
        }
        if let number = json.decimalValue { return ["number", number.normalized.description] }
        if json["code"] != nil { return parts(json, "system", "code") }
        if let reference = json["reference"]?.string { return ["reference", reference] }
        if let identifier = json["identifier"] { return parts(identifier, "system", "value") }
        return [String(decoding: json.serialized(), as: UTF8.self)]
    }
}

extension JSONValue {
    var decimalValue: ExactDecimal? {
        if case .number(let text) = self { ExactDecimal(text) } else { nil }
    }
}
