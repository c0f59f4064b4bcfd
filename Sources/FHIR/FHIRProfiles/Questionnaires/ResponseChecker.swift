import FHIRPath
import FHIRSchema
import FHIRTerminology
import FHIRValidation
import JSON

/// Checks one QuestionnaireResponse against its Questionnaire. This file has the rules for the tree of items.
struct ResponseChecker {
    typealias Item = Questionnaire.Item

    /// A part of the response that holds items: the resource, a group or an answer.
    struct Scope {
        let item: Item
        let node: FHIRNode
        /// By `linkId`.
        let children: [String: [FHIRNode]]
    }

    let checker: Checker
    let form: Questionnaire
    let terminology: Terminology
    /// For something that is missing. An unfinished response may lack anything.
    let omission: ValidationIssue.Severity

    static func check(_ response: FHIRNode, forms: QuestionnaireFinder, checker: Checker) throws {
        guard let canonical = response.nodes("questionnaire").first, let url = canonical.json.string
        else { return }
        guard let form = try forms.find(canonical, checker: checker) else {
            return checker.skip(
                .notFound, at: canonical,
                "The Questionnaire \(excerpt(url)) is not loaded, so the answers were not checked.")
        }
        var terminology = checker.terminology
        terminology.contained = form.contained
        let isFinished = ["completed", "amended"].contains(response.json["status"]?.string ?? "")
        let run = ResponseChecker(
            checker: checker, form: form, terminology: terminology,
            omission: isFinished ? .error : .warning)
        try run.checkUse(response)
        try run.checkItems(in: response, of: form.root, within: [])
        try run.checkConstraints(of: form.root, on: response, within: [])
    }

    /// Whether the Questionnaire is meant for this subject and time.
    private func checkUse(_ response: FHIRNode) throws {
        let definition = form.root.node
        func warn(_ node: FHIRNode, _ text: String) {
            checker.report(.value, severity: .warning, at: node, "The Questionnaire \(text).")
        }
        if let status = definition.json["status"]?.string, status == "draft" || status == "retired"
        {
            warn(response, "has the status \(status)")
        }
        let types = definition.json.strings("subjectType")
        if !types.isEmpty, let subject = response.nodes("subject").first,
            let type = try checker.targetType(of: subject), !types.contains(type.name)
        {
            warn(subject, "is not for a subject of type \(type.name)")
        }
        guard let authored = response.nodes("authored").first,
            let period = definition.nodes("effectivePeriod").first
        else { return }
        for (name, sign) in [("start", -1), ("end", 1)] {
            let order = Checker.compare(authored.systemValue, period.nodes(name).first?.systemValue)
            if order?.signum() == sign {
                warn(authored, "is effective only in \(period.json.excerpt)")
            }
        }
    }

    private func checkItems(in node: FHIRNode, of parent: Item, within outer: [Scope]) throws {
        let scope = Scope(item: parent, node: node, children: try children(of: node, parent))
        let scopes = outer + [scope]
        for item in parent.children {
            try checker.nested {
                let occurrences = scope.children[item.linkID] ?? []
                guard !occurrences.isEmpty || item.node.json["required"] == true else { return }
                let enabled = try isEnabled(item, within: scopes)
                let filled = try occurrences.filter(hasAnswers)
                if enabled == .no {
                    for each in filled {
                        checker.report(
                            .invariant, at: each,
                            "\(item.name) is disabled by other answers, so it must not be answered."
                        )
                    }
                    return
                }
                checkCount(occurrences, filled: filled.count, of: item, in: node, enabled)
                for each in occurrences where enabled == .yes || !filled.isEmpty {
                    try checkItem(each, item, within: scopes)
                }
            }
        }
    }

    /// Groups the items by `linkId`, and reports those that are unknown, misplaced or out of order.
    private func children(of node: FHIRNode, _ parent: Item) throws -> [String: [FHIRNode]] {
        var (children, last) = ([String: [FHIRNode]](), 0)
        for child in node.nodes("item") {
            try checker.charge()
            guard let id = child.json["linkId"]?.string else { continue }
            guard let position = parent.positions[id] else {
                var problem = "is not in the Questionnaire"
                if let path = form.paths[id] {
                    let owner = path.dropLast().last.map { "within item \(excerpt($0))" }
                    problem = "belongs \(owner ?? "at the top level")"
                }
                checker.report(.structure, at: child, "Item \(excerpt(id)) \(problem).")
                continue
            }
            if position < last {
                checker.report(
                    .structure, at: child,
                    "Item \(excerpt(id)) must precede \(excerpt(parent.children[last].linkID)), as in the Questionnaire."
                )
            }
            last = position
            children[id, default: []].append(child)
        }
        return children
    }

    private func hasAnswers(_ item: FHIRNode) throws -> Bool {
        var pending = [item.json]
        while let next = pending.popLast() {
            try checker.charge()
            if next["answer"] != nil { return true }
            pending += next.list("item")
        }
        return false
    }

    /// A group repeats as several items, and a question as several answers.
    private func checkCount(
        _ occurrences: [FHIRNode], filled: Int, of item: Item, in parent: FHIRNode,
        _ enabled: Verdict
    ) {
        let node = occurrences.last ?? parent
        let count =
            item.type == "group"
            ? filled : occurrences.reduce(0) { $0 + $1.json.list("answer").count }
        if item.node.json["repeats"] != true, max(count, occurrences.count) > 1 {
            checker.report(.structure, at: node, "\(item.name) does not repeat. Answer it once.")
        } else if let most = item.limit("questionnaire-maxOccurs"), count > most {
            checker.report(
                .structure, at: node,
                "\(item.name) takes at most \(most) answers, but has \(count).")
        }
        guard count > 0 || enabled == .yes else { return }
        if count == 0, item.node.json["required"] == true {
            checker.report(
                .required, severity: omission, at: node,
                "\(item.name) is required, but has no answer.")
        } else if let least = item.limit("questionnaire-minOccurs"), count < least {
            checker.report(
                .required, severity: omission, at: node,
                "\(item.name) needs at least \(least) answers, but has \(count).")
        }
    }

    private func checkItem(_ node: FHIRNode, _ item: Item, within scopes: [Scope]) throws {
        try checker.charge(1 + item.node.json.list("extension").count)
        // Extensions of the text can translate or compute it.
        if let text = node.json["text"], let asked = item.node.json["text"], text != asked,
            item.node.json["_text"] == nil
        {
            checker.report(
                .value, at: node, child: "text",
                "\(item.name) has the text \(asked.excerpt) in the Questionnaire.")
        }
        let answers = node.nodes("answer")
        if item.type == "group" || item.type == "display" {
            if let answer = answers.first {
                checker.report(
                    .structure, at: answer,
                    "\(item.name) is a \(item.type) item, which takes no answer.")
            }
            try checkItems(in: node, of: item, within: scopes)
        } else {
            if node.json["item"] != nil {
                checker.report(
                    .structure, at: node, child: "item",
                    "\(item.name) is a question, so its items belong within an answer.")
            }
            for answer in answers {
                try checkAnswer(answer, to: item, isAlone: answers.count == 1)
                try checkItems(in: answer, of: item, within: scopes)
            }
        }
        try checkConstraints(of: item, on: node, within: scopes)
    }
}
