import JSON
import Primitives
import SNOMED
import Testing

@testable import FHIRTerminology

/// The hierarchy of SNOMED CT in `inventedRelease`, and the history of both its editions.
private enum Invented {
    static let parents: [String: [String]] = [
        "100001": ["138875005"], "100002": ["100001"], "100003": ["100002"], "100004": ["100001"],
        "100005": ["100003"], "410662002": ["138875005"], "100006": ["410662002"],
    ]
    /// Every retired code is a key.
    static let successors: [String: [String]] = [
        "200001": ["100003"], "200002": ["200001"], "200003": ["100003", "100004"], "200004": [],
        "200005": ["100004"], "200006": ["200007"], "200007": ["200006"], "300002": ["100005"],
    ]
    static let onlyInDMD: Set<String> = ["VTM", "VMP", "AMP", "300001", "300002"]

    static func isRetired(_ code: String) -> Bool { successors[code] != nil }

    /// Returns the code and all codes that the links lead to.
    static func reach(_ code: String, _ links: [String: [String]]) -> Set<String> {
        var found: Set<String> = [code]
        var pending: [String] = [code]
        while let next = pending.popLast() {
            for other in links[next] ?? [] where found.insert(other).inserted {
                pending.append(other)
            }
        }
        return found
    }
}

/// A filter, a rule or a value set's `compose`, with a naive model of its meaning.
private struct Model {
    var text: String
    /// Whether it has an exclusion or a negating filter, at any depth.
    var hasComplement: Bool = false
    /// Whether it has a filter, at any depth.
    var hasFilter: Bool = false
    /// Takes a code, and whether a retired code in the rules stands for its successors.
    var holds: (String, Bool) -> Bool

    /// Returns a search's verdict: `+` is a member and `-` is not; `?` marks a doubt.
    func verdict(_ code: String) -> String {
        guard Invented.isRetired(code) else {
            if holds(code, true) { return "+" }
            return hasFilter && Invented.onlyInDMD.contains(code) ? "-?" : "-"
        }
        let reached: Set<String> = Invented.reach(code, Invented.successors)
        let active: Set<String> = reached.filter { !Invented.isRetired($0) }
        let meetsRules: Bool = reached.subtracting(active).contains { holds($0, true) }
        // A retired code has no parents, so it proves nothing by escaping an exclusion.
        if meetsRules, !hasComplement { return "+" }
        if active.isEmpty { return meetsRules ? "+?" : "-?" }
        let inside: Set<String> = active.filter { holds($0, true) }
        if inside.isEmpty { return meetsRules ? "-?" : "-" }
        return inside == active ? "+" : "+?"
    }

    static func filter(_ operation: String, _ root: String, _ other: String) -> Model {
        let parts: (property: String, operation: String, value: String) =
            switch operation {
            case "minus": ("constraint", "=", "<< \(root) MINUS \(other)")
            case "<": ("constraint", "=", "< \(root)")
            case "inactive": ("inactive", "=", "true")
            case "regex": ("display", "regex", "A.*")
            default: ("concept", operation, root)
            }
        func holds(_ code: String, _ followsHistory: Bool) -> Bool {
            let roots: Set<String> =
                followsHistory ? Invented.reach(root, Invented.successors) : [root]
            let above: Set<String> = Invented.reach(code, Invented.parents)
            let isDescendant: Bool = above.contains { $0 != code && roots.contains($0) }
            switch operation {
            case "is-a": return !roots.isDisjoint(with: above)
            case "minus": return !roots.isDisjoint(with: above) && code != other
            case "descendent-of", "<": return isDescendant
            case "descendent-leaf": return isDescendant && !Invented.parents.values.contains([code])
            case "child-of": return !roots.isDisjoint(with: Invented.parents[code] ?? [])
            case "generalizes":
                return roots.contains { Invented.reach($0, Invented.parents).contains(code) }
            case "=", "in": return roots.contains(code)
            case "is-not-a": return !above.contains(root)
            case "not-in": return code != root
            case "inactive": return Invented.isRetired(code)
            default: return ["100003", "100004", "100005"].contains(code)
            }
        }
        return Model(
            text:
                "{'property':'\(parts.property)','op':'\(parts.operation)','value':'\(parts.value)'}",
            hasComplement: ["is-not-a", "not-in", "minus"].contains(operation), hasFilter: true,
            holds: { !Invented.onlyInDMD.contains($0) && holds($0, $1) })
    }

    /// Holds where all the parts do.
    static func all(_ parts: [Model], text: String) -> Model {
        Model(
            text: text, hasComplement: parts.contains { $0.hasComplement },
            hasFilter: parts.contains { $0.hasFilter },
            holds: { code, follows in parts.allSatisfy { $0.holds(code, follows) } })
    }

    static func compose(_ includes: [Model], _ excludes: [Model], hasInactive: Bool) -> Model {
        var text: String = "'inactive':\(hasInactive),'include':\(array(includes))"
        if !excludes.isEmpty { text += ",'exclude':\(array(excludes))" }
        var model: Model = all(includes + excludes, text: text)
        if !excludes.isEmpty { model.hasComplement = true }
        model.holds = { (code: String, follows: Bool) -> Bool in
            if !hasInactive, Invented.isRetired(code) { return false }
            if excludes.contains(where: { $0.holds(code, false) }) { return false }
            return includes.contains { $0.holds(code, follows) }
        }
        return model
    }

    static func array(_ models: [Model]) -> String {
        let texts: [String] = models.map { $0.text }
        return "[" + texts.joined(separator: ",") + "]"
    }
}

@Suite struct RandomValueSetTests {
    private static let codes: [String] = [
        "100001", "100002", "100003", "100004", "100005", "200001", "200002", "200003", "200004",
        "200006",
    ]

    /// Returns a rule that may import the earlier value sets.
    private func rule(after earlier: [Model], negates: Bool, _ random: inout SeededGenerator)
        -> Model
    {
        func code() -> String { Self.codes.randomElement(using: &random) ?? "" }
        var operations: [String] = [
            "is-a", "descendent-of", "generalizes", "child-of", "descendent-leaf", "=", "in", "<",
            "inactive", "regex",
        ]
        if negates { operations += ["is-not-a", "not-in", "minus"] }
        operations.shuffle(using: &random)
        let count: Int = Int.random(in: 0...2, using: &random)
        var filters: [Model] = []
        for operation in operations.prefix(count) {
            filters.append(Model.filter(operation, code(), code()))
        }
        var own: Model = Model.all(
            filters, text: "'system':'\(snomed)','filter':\(Model.array(filters))")
        if filters.isEmpty {
            let listed: [String] = [code(), code()]
            own.text =
                "'system':'\(snomed)','concept':[{'code':'\(listed[0])'},{'code':'\(listed[1])'}]"
            own.holds = { (tested: String, follows: Bool) -> Bool in
                guard follows else { return listed.contains(tested) }
                return listed.contains { Invented.reach($0, Invented.successors).contains(tested) }
            }
        }
        guard !earlier.isEmpty, Bool.random(using: &random) else {
            return Model.all([own], text: "{\(own.text)}")
        }
        let number: Int = Int.random(in: 0..<earlier.count, using: &random)
        let imports: String = "'valueSet':['urn:\(number)']"
        return Bool.random(using: &random)
            ? Model.all([earlier[number]], text: "{\(imports)}")
            : Model.all([own, earlier[number]], text: "{\(own.text),\(imports)}")
    }

    @Test(arguments: 0..<UInt64(40))
    func expansionValidationAndSearchAgree(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        var models: [Model] = []
        var valueSets: [JSONValue] = []
        for number in 0..<5 {
            // The first value sets have no exclusion, so that their codes can be listed.
            let negates: Bool = number >= Int(seed % 5)
            var rules: [Model] = []
            for _ in 0..<4 { rules.append(rule(after: models, negates: negates, &random)) }
            let hasExclusion: Bool = Bool.random(using: &random)
            let model: Model = Model.compose(
                Array(rules[1...]), negates && hasExclusion ? [rules[0]] : [],
                hasInactive: number != 2)
            models.append(model)
            valueSets.append(try valueSet("urn:\(number)", "'compose':{\(model.text)}"))
        }
        let release = try inventedRelease()
        let terminology = Terminology(source: InMemoryDefinitions(valueSets, release: release))
        let all = release.editions.flatMap { $0.allConcepts.map($0.code) }.distinct
        for (number, model) in models.enumerated() {
            let url: String = "urn:\(number)"
            let expected: [String] = all.filter { model.holds($0, false) }
            let members: [String] = try all.filter {
                try terminology.contains(system: snomed, code: $0, valueSet: url) == .member
            }
            #expect(members == expected, "\(model.text)")
            #expect(try terminology.codes("url=" + url).sorted() == expected.sorted(), "\(url)")

            let matcher = try terminology.matcher(valueSet: url)
            var found: Set<String> = []
            for code in all {
                let verdict: CodeMatcher.Verdict = try matcher.judge(system: snomed, code: code)
                var mark: String = verdict.isMember ? "+" : "-"
                if case .doubtful = verdict { mark += "?" }
                let modelled: String = model.verdict(code)
                #expect(mark == modelled, "\(code) in \(url): \(model.text)")
                if verdict.isMember { found.insert(code) }
            }
            let listed: Set<String>? = try matcher.codes(limit: 100).map { Set($0.map(\.code)) }
            let listable: Set<String>? = model.hasComplement ? nil : found
            #expect(listed == listable, "\(url): \(model.text)")
        }
    }
}
