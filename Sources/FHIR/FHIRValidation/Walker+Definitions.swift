import FHIRPath
import FHIRSchema
import JSON

/// Rules that R4 states in prose for definitional resources. Writes tolerate them.
extension Walker {
    mutating func checkDefinition(_ object: JSONObject) {
        if let url = object["url"]?.string, url.contains("|") || url.contains("#") {
            tolerate(
                .value, at: "url",
                "A reference to this URL would read '|' as a version and '#' as a fragment. Remove them."
            )
        }
        switch object["resourceType"]?.string {
        case "CodeSystem": checkCodeSystem(object)
        case "Questionnaire": checkEnableWhen(object)
        case "SearchParameter":
            checkExpression(in: object)
            checkDerivedBases(object)
        default: break
        }
    }

    /// Only the grammar, since other engines have more functions.
    mutating func checkExpression(in object: JSONObject) {
        guard let text = object["expression"]?.string else { return }
        do { _ = try FHIRPathExpression(text) } catch {
            if error.kind == .syntax {
                tolerate(.value, at: "expression", "This is not FHIRPath: \(error).")
            }
        }
    }

    mutating func checkDeclaredSearchParameter(_ object: JSONObject) {
        guard let type = object["type"]?.string,
            let defined = object["definition"]?.string.flatMap(Schema.r4.searchParameter(url:)),
            defined.kind.rawValue != type
        else { return }
        tolerate(
            .value, at: "type",
            "\(defined.url) has the type '\(defined.kind.rawValue)'. Use the same here.")
    }

    mutating func checkValueSetRule(_ object: JSONObject) {
        if object["system"]?.string?.contains("|") == true {
            tolerate(.value, at: "system", "A system has no '|'. Put the version into 'version'.")
        }
        for (index, filter) in (object["filter"]?.array ?? []).enumerated() {
            // R4 "CodeSystem", "Defined Concept Properties".
            let isBoolean =
                filter["op"] == "exists"
                || filter["op"] == "="
                    && ["notSelectable", "inactive"].contains(filter["property"]?.string)
            guard isBoolean, let value = filter["value"]?.string, Bool(value) == nil else {
                continue
            }
            tolerate(
                .value, at: "filter[\(index)].value",
                "This filter takes 'true' or 'false', not \(quoted(value)).")
        }
    }

    private mutating func checkDerivedBases(_ object: JSONObject) {
        guard let original = object["derivedFrom"]?.string.flatMap(Schema.r4.searchParameter(url:))
        else { return }
        for (index, base) in (object["base"]?.array ?? []).enumerated() {
            guard let type = base.string.flatMap(Schema.r4.resourceType(named:)),
                !original.bases.contains(where: { type.isSubtype(of: $0) })
            else { continue }
            tolerate(
                .value, at: "base[\(index)]",
                "The parameter is derived from \(original.url), which is not for \(type.name).")
        }
    }

    private mutating func checkCodeSystem(_ object: JSONObject) {
        if object["content"] == "supplement", object["supplements"] == nil {
            tolerate(
                .required, at: "supplements",
                "A supplement must name the code system that it supplements.")
        }
        var types: [String: String] = [:]
        for (index, property) in (object["property"]?.array ?? []).enumerated() {
            guard let code = property["code"]?.string, let type = property["type"]?.string,
                types.updateValue(type, forKey: code) != nil
            else { continue }
            tolerate(
                .value, at: "property[\(index)].code",
                "Two properties have the code \(quoted(code)).")
        }
        let concepts = NestedItems(object, "concept")
        for (number, concept) in concepts.all.enumerated() {
            for (index, property) in (concept.value["property"]?.array ?? []).enumerated() {
                guard let type = types[property["code"]?.string ?? ""],
                    let value = property.object?.members.first(where: {
                        $0.name.hasBytes(prefix: "value")
                    }),
                    value.name.lowercased() != "value" + type.lowercased()
                else { continue }
                tolerate(
                    .value, at: "\(concepts.location(number)).property[\(index)]",
                    "The property is declared with the type \(quoted(type)).")
            }
        }
        guard case .number(let text) = object["count"], let count = Int(text),
            count < concepts.all.count
                || count > concepts.all.count && object["content"] == "complete"
        else { return }
        tolerate(
            .value, at: "count",
            "The count is \(count), but \(concepts.all.count) concepts are listed.")
    }

    private mutating func checkEnableWhen(_ questionnaire: JSONObject) {
        let items = NestedItems(questionnaire, "item")
        let numbers = Dictionary(
            items.all.indices.map { (items.all[$0].value["linkId"]?.string, $0) }
        ) { first, _ in first }
        for (number, item) in items.all.enumerated() {
            for (index, condition) in (item.value["enableWhen"]?.array ?? []).enumerated() {
                guard let question = condition["question"]?.string else { continue }
                if let target = numbers[question], !items.lineage(target).contains(number) {
                    continue
                }
                tolerate(
                    .value, at: "\(items.location(number)).enableWhen[\(index)].question",
                    "\(quoted(question)) must be the linkId of a question outside this item.")
            }
        }
    }
}

/// The items of an element that nests within itself, at all levels.
private struct NestedItems {
    private let name: String
    private(set) var all: [(value: JSONValue, parent: Int?, index: Int)]

    init(_ root: JSONObject, _ name: String) {
        self.name = name
        all = (root[name]?.array ?? []).enumerated().map { ($1, nil, $0) }
        var next = 0
        while next < all.count {
            for (index, child) in (all[next].value[name]?.array ?? []).enumerated() {
                all.append((child, next, index))
            }
            next += 1
        }
    }

    /// The item and its ancestors.
    func lineage(_ number: Int) -> [Int] { Array(sequence(first: number) { all[$0].parent }) }

    func location(_ number: Int) -> String {
        lineage(number).reversed().map { "\(name)[\(all[$0].index)]" }.joined(separator: ".")
    }
}
