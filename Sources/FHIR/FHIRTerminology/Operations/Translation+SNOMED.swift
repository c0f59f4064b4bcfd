import JSON
import SNOMED

/// The maps that a release holds (R4 "Using SNOMED CT with FHIR", "Implicit Concept Maps").
extension Translation {
    private static let snomed: String = Edition.System.snomed.rawValue
    private static let loincModule: String = "11010000107"
    private static let toInternational: String = "edition/\(SCTID.coreModule)"

    /// Applies the map with a URL of `?fhir_cm=`, or without a URL the one between the two systems.
    /// Returns false if there is no such map.
    mutating func applyImplicitMap(_ reference: Canonical?, to coding: InputCoding) throws -> Bool {
        let (loinc, ends): (String, [String?]) = (
            EditionVocabulary.loinc, [coding.system, targetSystem?.url]
        )
        var system = Canonical(
            url: Self.snomed,
            version: coding.system == Self.snomed ? coding.version : targetSystem?.version)
        let form: String
        if let reference {
            guard let (named, rest) = reference.implicitParts("fhir_cm") else { return false }
            (system.url, system.version, form) = (
                named.url, named.version ?? system.version, String(rest)
            )
        } else if ends == [Self.snomed, loinc] || ends == [loinc, Self.snomed] {
            form = Self.loincModule
        } else if ends == [Self.snomed, Self.snomed],
            Canonical.version(targetSystem?.version, fits: "\(Self.snomed)/\(SCTID.coreModule)")
        {
            form = Self.toInternational
        } else {
            return false
        }
        guard let vocabulary = try terminology.lexicon(system)?.vocabulary as? EditionVocabulary,
            let code = coding.code
        else { return false }
        let (edition, own): (Edition, Canonical) = (vocabulary.edition, vocabulary.about.canonical)
        let concept: Concept? = coding.system == own.url ? edition.concept(code: code) : nil
        let name: String =
            "\(edition.system == .snomed ? own.version ?? own.url : own.url)?fhir_cm=\(form)"
        var found: [(coding: JSONValue, equivalence: String, comment: String?)] = []
        func add(_ target: ConceptExpression, _ equivalence: String, version: String? = own.version)
        {
            let display: String? =
                target.concept.map { edition.preferredTerm(of: $0) }
                ?? target.text(in: edition) { edition.preferredTerm(of: $0) }
            let coding: JSONValue = .compact([
                "system": .string(own.url), "version": version.json,
                "code": .string(target.text(in: edition)), "display": display.json,
            ])
            found.append((coding, equivalence, nil))
        }
        if form == Self.loincModule {
            let scheme: UInt64 = EditionVocabulary.loincScheme
            if coding.system == loinc,
                let target = edition.concept(alternateIdentifier: code, scheme: scheme)
            {
                add(ConceptExpression(target), "equivalent")
            }
            for other in concept.map(edition.alternateIdentifiers) ?? []
            where other.scheme == scheme {
                found.append(
                    (["system": .string(loinc), "code": .string(other.code)], "equivalent", nil))
            }
        } else if form == Self.toInternational {
            for (target, equivalence) in try concept.map({ try international($0, in: edition) })
                ?? []
            {
                add(target, equivalence, version: "\(Self.snomed)/\(SCTID.coreModule)")
            }
        } else if let set = UInt64(form).flatMap(edition.referenceSet) {
            if let field = set.fields.firstIndex(where: { $0.name == "mapTarget" }) {
                // An extended map's rule can depend on the patient, so its advice comes with it.
                let advice: Int? = set.fields.firstIndex { $0.name == "mapAdvice" }
                let rows: [ReferenceSet.Member] =
                    isReverse
                    ? set.members(where: field, is: .string(code))
                    : concept.map(set.members(referringTo:)) ?? []
                for row in rows where row.isActive {
                    guard case .string(let target) = row[field], !target.isEmpty else { continue }
                    if isReverse { add(ConceptExpression(row.concept), "relatedto"); continue }
                    var comment: String?
                    if let advice, case .string(let text) = row[advice], !text.isEmpty {
                        comment = text
                    }
                    found.append(
                        (
                            .compact(["system": (targetSystem?.url).json, "code": .string(target)]),
                            "relatedto", comment
                        ))
                }
            } else if set.fields.first?.name == "targetComponentId" {
                let equivalence: String =
                    [SCTID.sameAs: "equal", SCTID.replacedBy: "equivalent"][set.id] ?? "inexact"
                let targets: [Concept]? = concept.map {
                    isReverse
                        ? edition.associations(to: $0, in: [set.id]).map(\.source)
                        : edition.associations(from: $0, in: [set.id]).map(\.target)
                }
                for target in targets ?? [] { add(ConceptExpression(target), equivalence) }
            } else {
                return false
            }
        } else {
            return false
        }
        mappings += found.map {
            Mapping(
                concept: $0.coding, equivalence: $0.equivalence, map: name, source: coding.json,
                targetComment: $0.comment)
        }
        used +=
            [["used-system", own.description]] + (found.isEmpty ? [] : [["used-conceptmap", name]])
        return true
    }

    /// Says a concept with those of the International edition: exactly if its definition allows
    /// that, and otherwise by its nearest ancestors below the top level.
    private func international(_ concept: Concept, in edition: Edition) throws -> [(
        ConceptExpression, String
    )] {
        func isInternational(_ concept: Concept) -> Bool {
            [SCTID.coreModule, 900_000_000_000_012_004].contains(edition.module(of: concept))
        }
        func nearest(_ concepts: [Concept]) -> [Concept] {
            concepts.filter { one in !concepts.contains { $0 != one && edition.subsumes(one, $0) } }
        }
        if isInternational(concept) { return [(ConceptExpression(concept), "equivalent")] }
        guard edition.isActive(concept) else {
            return edition.associations(from: concept, in: [SCTID.sameAs, SCTID.replacedBy]).map(
                \.target
            )
            .filter(isInternational).map { (ConceptExpression($0), "equivalent") }
        }
        let ancestors: [Concept] = Array(edition.ancestors(of: concept, includingSelf: false))
        let primitives: [Concept] = nearest(
            ancestors.filter { edition.definitionStatus(of: $0) != SCTID.defined })
        let attributes: [Attribute] = edition.attributes(of: concept)
        let parts: [Concept] =
            primitives + attributes.map(\.type)
            + attributes.compactMap {
                if case .concept(let value) = $0.value { value } else { nil }
            }
        let closest: [Concept] = nearest(ancestors.filter(isInternational))
        guard edition.definitionStatus(of: concept) == SCTID.defined, !primitives.isEmpty,
            parts.allSatisfy(isInternational)
        else {
            return closest.filter { one in
                !edition.parents(of: one).allSatisfy { edition.id(of: $0) == SCTID.root }
            }
            .map { (ConceptExpression($0), "wider") }
        }
        let groups: [String] = Dictionary(grouping: attributes, by: \.group).map { group, all in
            let pairs: [String] = all.map {
                edition.code(of: $0.type) + "=" + Refinement.Value.plain($0.value).text(in: edition)
            }
            let text: String = pairs.sorted().joined(separator: ",")
            return group == 0 ? text : "{\(text)}"
        }
        let focus: String = primitives.map(edition.code).sorted().joined(separator: "+")
        let definition: ConceptExpression = try ConceptExpression(
            groups.isEmpty ? focus : focus + ":" + groups.sorted().joined(separator: ","),
            in: edition)
        for candidate in (closest + closest.flatMap(edition.children))
        where isInternational(candidate) {
            do {
                let other = ConceptExpression(candidate)
                if try definition.subsumption(of: other, in: edition, charge: terminology.charge)
                    == .equivalent
                {
                    return [(other, "equivalent")]
                }
            } catch is LanguageError {}
        }
        return [(definition, "equivalent")]
    }
}
