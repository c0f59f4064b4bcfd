extension ConceptExpression {
    /// Checks the expression against the edition's Machine Readable Concept Model.
    ///
    /// Without those reference sets, it checks only that the attributes' names are attributes.
    ///
    /// - Throws: `LanguageError` of kind `conceptModel`, or the error of `charge`.
    package func validate(in edition: Edition, charge: Charge) throws {
        try Evaluator.run(in: edition, charge) { try $0.validate(self) }
    }
}

/// A member of an MRCM attribute domain or attribute range reference set.
private struct Rule {
    /// The content types "all SNOMED CT content" and "all postcoordinated SNOMED CT content".
    static let contentTypes: [UInt64] = [723_596_005, 723_595_009]
    static let mandatory: UInt64 = 723_597_001

    let member: ReferenceSet.Member

    subscript(name: String) -> String {
        switch member.table.fields.firstIndex(where: { $0.name == name }).map({ member[$0] }) {
        case .component(let id): String(id)
        case .integer(let number): String(number)
        case .string(let text): text
        case nil: ""
        }
    }

    var domain: UInt64 { UInt64(self["domainId"]) ?? 0 }
    var isMandatory: Bool { UInt64(self["ruleStrengthId"]) == Self.mandatory }
    var isGrouped: Bool { self["grouped"] == "1" }

    /// A minimum is not checked, since the focus concepts' definitions may meet it.
    func maximum(_ name: String) -> Int { Int(self[name].split(separator: ".").last ?? "") ?? .max }
}

extension Evaluator {
    private static let conceptModelAttribute: UInt64 = 410_662_002

    /// Returns nil if no reference set of the edition has the field.
    private func rules(for type: Concept, with field: String) throws -> [Rule]? {
        try spend(edition.referenceSets.count)
        let sets: [ReferenceSet] = edition.referenceSets.filter {
            $0.fields.contains { $0.name == field }
        }
        guard !sets.isEmpty else { return nil }
        return sets.flatMap { $0.members(referringTo: type) }.map(Rule.init).filter {
            $0.member.isActive && Rule.contentTypes.contains(UInt64($0["contentTypeId"]) ?? 0)
        }
    }

    func isGrouped(_ type: Concept) throws -> Bool {
        try rules(for: type, with: "domainId")?.allSatisfy(\.isGrouped) ?? true
    }

    fileprivate func validate(_ expression: ConceptExpression) throws {
        for each in expression.attributes {
            let faults: [String] = try [domainFault(each, in: expression), rangeFault(each)]
                .compactMap { $0 }
            guard faults.isEmpty else {
                let cause: String = faults.joined(separator: ", and ")
                throw LanguageError(
                    .conceptModel, "The attribute \(edition.code(of: each.type)) \(cause)")
            }
            if case .nested(let value) = each.value { try validate(value) }
        }
    }

    private func domainFault(_ each: Refinement, in expression: ConceptExpression) throws -> String?
    {
        if let root = edition.concept(id: Self.conceptModelAttribute),
            !edition.subsumes(root, each.type)
        {
            return "is not a concept model attribute (\(Self.conceptModelAttribute))"
        }
        guard let all = try rules(for: each.type, with: "domainId") else { return nil }
        guard !all.isEmpty else { return "has no rule that allows it in an expression" }
        try spend(expression.attributes.count + all.count * expression.focus.count)
        let focus: String = expression.focus.map(edition.code).joined(separator: "+")
        // A domain can be a reference set, as that of the lateralizable body structures is. Its
        // rule is optional for authors, but the Postcoordination Guide requires it of expressions.
        let rules: [Rule] = all.filter { rule in
            expression.focus.contains {
                edition.referenceSet(id: rule.domain)?.contains($0)
                    ?? edition.isKind($0, of: rule.domain)
            }
        }
        let sets: [Rule] = all.filter { edition.referenceSet(id: $0.domain) != nil }
        let required: [UInt64] = (sets.isEmpty ? all : sets).map(\.domain)
        guard rules.contains(where: { required.contains($0.domain) }) else {
            return "cannot refine \(focus), which is outside its domains \(required)"
        }
        let same: [Refinement] = expression.attributes.filter { $0.type == each.type }
        for rule in rules where rule.isMandatory {
            if each.group != 0, !rule.isGrouped { return "cannot be in a group" }
            if same.count > rule.maximum("attributeCardinality") {
                return
                    "occurs \(same.count) times, but its cardinality is \(rule["attributeCardinality"])"
            }
            let inGroup: Int = same.count { $0.group == each.group }
            if each.group != 0, inGroup > rule.maximum("attributeInGroupCardinality") {
                return "occurs \(inGroup) times in a group, but its cardinality there is "
                    + rule["attributeInGroupCardinality"]
            }
        }
        return nil
    }

    private func rangeFault(_ each: Refinement) throws -> String? {
        let rules: [Rule] = try rules(for: each.type, with: "rangeConstraint") ?? []
        let ranges: [String] = rules.filter(\.isMandatory).map { $0["rangeConstraint"] }
        guard !ranges.isEmpty, try !ranges.contains(where: { try allows($0, each.value) }) else {
            return nil
        }
        return "cannot have the value \(each.value.text(in: edition)), which is outside its range "
            + ranges.joined(separator: " OR ")
    }

    /// - Parameter range: ECL, or a type and its values in the Template Syntax, as in `dec(>#0..)`.
    private func allows(_ range: String, _ value: Refinement.Value) throws -> Bool {
        var scanner = try LanguageScanner(range, bytesMax: ConstraintSyntax.bytesMax)
        let type: String = scanner.word
        guard ["int", "dec", "str", "bool"].contains(type) else {
            guard let expression = value.expression else { return false }
            // An edition that is a subset may lack some of the range's alternatives.
            var syntax: ConstraintSyntax = try ConstraintSyntax(parsing: range)
            if case .either(let operands) = syntax {
                syntax = .either(
                    operands.filter {
                        switch $0 {
                        case .concept(let id), .related(_, .concept(let id)):
                            edition.concept(id: id) != nil
                        default: true
                        }
                    })
            }
            // A plan numbers its stored results from 1, so each plan needs its own evaluator.
            return try Evaluator.run(in: edition, spend) {
                try $0.test(ConstraintCompiler($0).plan(syntax), expression)
            }
        }
        scanner.advance(type.utf8.count)
        var isAllowed: Bool = !scanner.take("(")
        switch (type, value) {
        case ("bool", .plain(.boolean(let flag))):
            while !isAllowed, let listed = Bool(scanner.read(scanner.run(\.isLetter)).lowercased())
            {
                isAllowed = listed == flag
            }
        case ("str", .plain(.string(let text))):
            while !isAllowed, scanner.sees("\"") { isAllowed = try scanner.quoted() == text }
        case ("int", .plain(.number(let digits))) where !digits.contains("."),
            ("dec", .plain(.number(let digits))):
            while !isAllowed, !scanner.sees(")") {
                isAllowed = try scanner.interval().contains(Double(digits) ?? .nan)
            }
        default: return false
        }
        return isAllowed
    }
}

extension LanguageScanner {
    /// Reads `#1`, or a range such as `>#0..<#10` in which either bound may be missing.
    fileprivate mutating func interval() throws -> Range<Double> {
        let excludesLeast: Bool = take(">")
        let least: Double = sees("..") ? -.infinity : Double(try number()) ?? 0
        var (most, excludesMost): (Double, Bool) = (least, false)
        if take("..") {
            excludesMost = take("<")
            most = sees("#") ? Double(try number()) ?? 0 : .infinity
        }
        let start: Double = excludesLeast ? least.nextUp : least
        return start..<max(start, excludesMost ? most : most.nextUp)
    }
}
