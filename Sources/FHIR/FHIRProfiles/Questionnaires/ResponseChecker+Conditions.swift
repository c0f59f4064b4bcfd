import FHIRPath
import FHIRSchema
import FHIRValidation
import JSON

/// `enableWhen`, and the extensions that hold FHIRPath.
extension ResponseChecker {
    /// If it is `unknown`, the item is neither required nor forbidden.
    func isEnabled(_ item: Item, within scopes: [Scope]) throws -> Verdict {
        if let condition = item.values("sdc-questionnaire-enableWhenExpression").first,
            let scope = scopes.last
        {
            let node = scope.children[item.linkID]?.first ?? scope.node
            return try checker.holds(
                parse(condition.json["expression"]), on: node,
                rule: "The condition of item \(excerpt(item.linkID))",
                variables: variables(of: item, on: node, within: scopes))
        }
        let verdicts = try item.node.nodes("enableWhen").map { try holds($0, within: scopes) }
        guard !verdicts.isEmpty else { return .yes }
        let (one, all) = (Verdict.any(verdicts) { $0 }, Verdict.all(verdicts) { $0 })
        switch item.node.json["enableBehavior"]?.string {
        case "any": return one
        case "all": return all
        default: return one == all ? all : .unknown
        }
    }

    private func holds(_ condition: FHIRNode, within scopes: [Scope]) throws -> Verdict {
        try checker.charge()
        guard let path = form.paths[condition.json["question"]?.string ?? ""],
            let expected = condition.nodes("answer").first
        else { return .unknown }
        let values = try answers(at: path, within: scopes).compactMap(\.value)
        func ordered(_ value: FHIRNode, _ test: (Int) -> Bool) -> Verdict {
            Checker.compare(value.systemValue, expected.systemValue).map { Verdict(test($0)) }
                ?? .unknown
        }
        func equals(_ value: FHIRNode) -> Verdict {
            let verdict = ordered(value) { $0 == 0 }
            if verdict != .unknown || value.type.code == "Quantity" { return verdict }
            // Conditions often name a code without its system.
            if let code = expected.json["code"], expected.json["system"] == nil {
                return Verdict(code == value.json["code"])
            }
            return Verdict(value.answerKey == expected.answerKey)
        }
        switch condition.json["operator"]?.string {
        case "exists": return Verdict(expected.json == .bool(!values.isEmpty))
        case "=": return .any(values, equals)
        case "!=":
            // Form fillers read it as "no answer is equal" or as "an answer differs".
            let noneEqual = Verdict.any(values, equals).negated
            return noneEqual == Verdict.all(values, equals).negated ? noneEqual : .unknown
        case ">": return .any(values) { ordered($0) { $0 > 0 } }
        case ">=": return .any(values) { ordered($0) { $0 >= 0 } }
        case "<": return .any(values) { ordered($0) { $0 < 0 } }
        case "<=": return .any(values) { ordered($0) { $0 <= 0 } }
        default: return .unknown
        }
    }

    /// The answers to a question within the innermost scope that can hold it, so each repetition of a group has its own.
    private func answers(at path: [String], within scopes: [Scope]) throws -> [FHIRNode] {
        guard let scope = scopes.last(where: { path.starts(with: $0.item.path) }) else { return [] }
        let rest = path.dropFirst(scope.item.path.count)
        guard let first = rest.first else { return [scope.node] }
        var items = scope.children[first] ?? []
        for id in rest.dropFirst() {
            let holders = items + items.flatMap { $0.nodes("answer") }
            let children = holders.flatMap { $0.nodes("item") }
            try checker.charge(holders.count + children.count)
            items = children.filter { $0.json["linkId"]?.string == id }
        }
        let answers = items.flatMap { $0.nodes("answer") }
        try checker.charge(items.count + answers.count)
        return answers
    }

    func checkConstraints(of item: Item, on node: FHIRNode, within scopes: [Scope]) throws {
        let constraints =
            item.extensions("questionnaire-constraint") + item.extensions("targetConstraint")
        guard !constraints.isEmpty else { return }
        let variables = try variables(of: item, on: node, within: scopes)
        for constraint in constraints {
            let rule = "The rule \(excerpt(constraint.extensionValue("key")?.string ?? ""))"
            let text = constraint.extensionValue("expression")
            let expression = try parse(text?["expression"] ?? text)
            // An empty result passes, since it usually comes from an optional question.
            let isBroken = try checker.evaluate(at: node, rule: rule, variables: variables) {
                try expression.get().evaluateBoolean(on: node, in: $0) == false
            }
            guard isBroken == true else { continue }
            checker.report(
                .invariant,
                severity: constraint.extensionValue("severity") == "warning" ? .warning : .error,
                at: node,
                "\(rule) is not met: \(excerpt(constraint.extensionValue("human")?.string ?? ""))")
        }
    }

    /// `%questionnaire`, `%qitem`, and the FHIRPath variables of the item and its ancestors.
    private func variables(of item: Item, on node: FHIRNode, within scopes: [Scope]) throws
        -> [String: FHIRPathCollection]
    {
        var variables: [String: FHIRPathCollection] = ["questionnaire": [.node(form.root.node)]]
        for scope in scopes + [Scope(item: item, node: node, children: [:])] {
            variables["qitem"] = [.node(scope.item.node)]
            let isAnswer = scope.node.property?.element.name == "answer"
            let context = isAnswer ? scope.node.parent : scope.node
            for variable in scope.item.values("variable") {
                try checker.charge()
                guard variable.json["language"] == "text/fhirpath",
                    let name = variable.json["name"]?.string
                else { continue }
                let expression = try parse(variable.json["expression"])
                let value = try checker.evaluate(
                    at: scope.node, rule: "The variable \(excerpt(name))", variables: variables
                ) { try expression.get().evaluate(on: context, in: $0) }
                variables[name] = value
            }
        }
        return variables
    }

    func parse(_ expression: JSONValue?) throws -> Result<FHIRPathExpression, FHIRPathError> {
        let text = expression?.string ?? ""
        try checker.charge(text.utf8.count)
        return Result { () throws(FHIRPathError) in try FHIRPathExpression(text) }
    }
}
