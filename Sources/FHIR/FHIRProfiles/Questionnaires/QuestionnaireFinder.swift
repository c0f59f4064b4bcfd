import FHIRPath
import FHIRSchema
import FHIRTerminology
import JSON

/// Finds the Questionnaire of a response: contained, in its Bundle, sent with it, or stored.
///
/// It lasts for one request. `ProfileCache` would not do, since writing a Questionnaire does not replace that.
final class QuestionnaireFinder {
    private let source: any DefinitionSource
    private var supplied: [JSONValue] = []
    private var found: [String: Questionnaire?] = [:]

    init(source: any DefinitionSource) { self.source = source }

    func include(_ resource: JSONValue) {
        guard resource["resourceType"] == "Questionnaire" else { return }
        supplied.append(resource)
        found.removeAll()
    }

    /// - Parameter canonical: the element `QuestionnaireResponse.questionnaire`.
    func find(_ canonical: FHIRNode, checker: Checker) throws -> Questionnaire? {
        guard let text = canonical.json.string else { return nil }
        let name = Canonical(text)
        if let local = try checker.resolve(canonical) ?? entry(name, beside: canonical, checker) {
            return local.type.name == "Questionnaire"
                ? try Questionnaire(local, checker: checker) : nil
        }
        if text.hasPrefix("#") { return nil }
        if let known = found[text] { return known }
        try checker.charge(supplied.count)
        let json =
            try Self.newest(name, among: supplied)
            ?? source.definition("Questionnaire", url: name.url, version: name.version)
        let form = try json.flatMap { FHIRNode(resource: $0) }.map {
            try Questionnaire($0, checker: checker)
        }
        found.updateValue(form, forKey: text)
        return form
    }

    private func entry(_ name: Canonical, beside node: FHIRNode, _ checker: Checker) throws
        -> FHIRNode?
    {
        guard let bundle = node.lineage.last(where: { $0.type.name == "Bundle" }) else {
            return nil
        }
        let forms =
            checker.bundledQuestionnaires[bundle.location]
            ?? bundle.json.list("entry").compactMap { $0["resource"] }.filter {
                $0["resourceType"] == "Questionnaire"
            }
        checker.bundledQuestionnaires[bundle.location] = forms
        try checker.charge(forms.count)
        return Self.newest(name, among: forms).flatMap { FHIRNode(resource: $0) }
    }

    private static func newest(_ name: Canonical, among forms: [JSONValue]) -> JSONValue? {
        InMemoryDefinitions(forms).definition("Questionnaire", url: name.url, version: name.version)
            ?? forms.last { "Questionnaire/\($0["id"]?.string ?? "")" == name.description }
    }
}
