import SNOMED

/// A small invented edition with a concept model. Tests write its concepts as `$name`.
enum Clinic {
    static let names = """
        root finding illness lungIllness leftLungIllness swollenLung retired body lung leftLung \
        liver side left right swelling drug tablet attribute site exactSite form laterality \
        strength count brand sided problems scheme dataAttribute isA sameAs english empty sets
        """.split(separator: " ").map(String.init)

    static func id(_ name: String) -> UInt64 {
        let standard: [String: UInt64] = [
            "attribute": 410_662_002, "dataAttribute": 762_706_009, "isA": SCTID.isA,
            "sameAs": SCTID.sameAs, "english": SCTID.gbEnglish, "sets": 900_000_000_000_455_006,
        ]
        return standard[name] ?? UInt64(1000 + names.firstIndex(of: name)!) * 1000
    }

    static func text(_ template: String) -> String {
        let pieces = template.split(separator: "$", omittingEmptySubsequences: false)
        return pieces.dropFirst().reduce(String(pieces[0])) { text, piece in
            let name = piece.prefix { $0.isLetter }
            return text + String(id(String(name))) + piece.dropFirst(name.count)
        }
    }

    static let edition: Edition = {
        var rows = EditionRows()
        for (index, name) in names.enumerated() {
            let isDefined = ["lungIllness", "leftLungIllness", "swollenLung"].contains(name)
            rows.addConcept(
                id(name), definitionStatus: isDefined ? SCTID.defined : SCTID.primitive,
                state: RowState(isActive: name != "retired"))
            let terms = ["scheme": "LAB code", "illness": "Sjögren's illness (type 1.5*)"]
            let description = UInt64(1000 + index) * 1000 + 10
            rows.addDescription(id: description, concept: id(name), term: terms[name] ?? name)
            rows.addMember(
                of: SCTID.gbEnglish, component: description,
                fields: [("acceptabilityId", .component(SCTID.preferred))])
        }
        let hierarchy = """
            root finding body side swelling drug attribute sets,finding illness,\
            illness lungIllness,lungIllness leftLungIllness swollenLung,body lung liver,\
            lung leftLung,side left right,drug tablet,site exactSite,sets sided problems empty,\
            attribute site form laterality dataAttribute,dataAttribute strength count brand
            """
        for family in hierarchy.split(separator: ",") {
            let ids = family.split(separator: " ").map { id(String($0)) }
            for child in ids.dropFirst() {
                rows.addRelationship(source: child, destination: ids[0])
            }
        }
        let attributes: [(String, String, String, Int32)] = [
            ("lungIllness", "site", "lung", 1), ("leftLungIllness", "site", "leftLung", 1),
            ("swollenLung", "site", "lung", 1), ("swollenLung", "form", "swelling", 1),
            ("leftLung", "laterality", "left", 0), ("tablet", "form", "swelling", 1),
            ("tablet", "form", "swelling", 2),
        ]
        for (source, type, value, group) in attributes {
            rows.addRelationship(
                source: id(source), type: id(type), destination: id(value), group: group)
        }
        rows.addRelationship(source: id("tablet"), type: id("strength"), value: "#2.50", group: 1)
        rows.addRelationship(source: id("tablet"), type: id("brand"), value: "\"Acme Forte\"")
        rows.addMember(of: id("sided"), component: id("lung"))
        rows.addMember(of: id("problems"), component: id("illness"))
        rows.addMember(
            of: SCTID.sameAs, component: id("retired"),
            fields: [("targetComponentId", .component(id("lungIllness")))])
        rows.addIdentifier("12-3", scheme: id("scheme"), concept: id("liver"))
        addConceptModel(to: &rows)
        do {
            return try Release(bytes: Release.build(snomed: rows).bytes).snomed!
        } catch {
            preconditionFailure("\(error)")
        }
    }()

    private static func addConceptModel(to rows: inout EditionRows) {
        let rules: [(type: String, domain: String, isGrouped: Bool, range: String)] = [
            ("site", "finding", true, "<< $body OR << 999999000"),
            ("exactSite", "finding", true, "<< $body"), ("form", "finding", true, "<< $swelling"),
            ("laterality", "body", false, "< $side"), ("laterality", "sided", false, "< $side"),
            ("strength", "drug", true, "dec(>#0..<#10 #20)"), ("count", "drug", false, "int(#1..)"),
        ]
        for rule in rules {
            let common: [(name: String, value: ReferenceSet.Value)] = [
                ("ruleStrengthId", .component(rule.domain == "sided" ? 723_598_006 : 723_597_001)),
                ("contentTypeId", .component(723_596_005)),
            ]
            let domain: [(name: String, value: ReferenceSet.Value)] = [
                ("domainId", .component(id(rule.domain))),
                ("grouped", .integer(rule.isGrouped ? 1 : 0)),
                ("attributeCardinality", .string(rule.isGrouped ? "0..*" : "0..1")),
                ("attributeInGroupCardinality", .string(rule.isGrouped ? "0..1" : "0..0")),
            ]
            rows.addMember(of: 723_561_005, component: id(rule.type), fields: domain + common)
            rows.addMember(
                of: 723_562_003, component: id(rule.type),
                fields: [("rangeConstraint", .string(text(rule.range)))] + common)
        }
    }
}

/// Reads any bytes as a constraint and as an expression. Shared by the seeded tests and
/// `Cluster/run fuzz --target fhir`.
///
/// - Returns: how many of the two languages accept the text, or nil if a property does not hold.
func fuzzLanguages(_ bytes: [UInt8]) -> Int? {
    let (text, edition) = (String(decoding: bytes, as: UTF8.self), Clinic.edition)
    var accepted = 0
    do {
        if let constraint = try? ConceptConstraint(text, in: edition, charge: { _ in }) {
            accepted += 1
            let tested = try edition.allConcepts.filter { try constraint.contains($0) { _ in } }
            guard try Array(constraint.concepts { _ in }) == tested else { return nil }
        }
        guard let expression = try? ConceptExpression(text, in: edition) else { return accepted }
        try? expression.validate(in: edition) { _ in }
        let written = expression.text(in: edition)
        guard try ConceptExpression(written, in: edition) == expression else { return nil }
        guard !written.hasPrefix("<<<") else { return accepted + 1 }
        let normal = try expression.normalForm(in: edition) { _ in }
        return try normal.subsumption(of: expression, in: edition) { _ in } == .equivalent
            ? accepted + 1 : nil
    } catch {
        return nil
    }
}
