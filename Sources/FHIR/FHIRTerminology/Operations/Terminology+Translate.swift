import JSON
import SNOMED

extension Terminology {
    /// ConceptMaps are not cached.
    func conceptMap(_ canonical: Canonical) throws -> JSONValue? {
        try canonical.best(of: contained.conceptMaps, Canonical.init(of:))
            ?? source.definition("ConceptMap", url: canonical.url, version: canonical.version)
    }

    func translate(_ given: OperationParameters, _ instance: JSONValue?) throws -> JSONValue {
        // A request with R5's `targetCode` is R4's request with `reverse`.
        let namesTarget: Bool = given.entries.contains { $0.name.hasPrefix("targetCod") }
        let (near, far): (String, String) =
            namesTarget ? ("target", "source") : ("source", "target")
        let r4Names: [String: String] = [
            near + "Code": "code", near + "Coding": "coding",
            near + "CodeableConcept": "codeableConcept",
            near + "System": "system", near + "Version": "version", near + "Scope": "source",
            far + "System": "targetsystem", far + "Scope": "target",
        ]
        let parameters = OperationParameters(
            given.entries.map { (r4Names[$0.name] ?? $0.name, $0.value) })
        let codings: [InputCoding] = try parameters.codings().filter {
            $0.code != nil && $0.system != nil
        }
        guard !codings.isEmpty else {
            throw OperationParameters.invalid("system", "given with the code")
        }
        var translation = Translation(
            terminology: self,
            targetSystem: try parameters.string("targetsystem").map(Canonical.init),
            isReverse: try namesTarget || parameters.flag("reverse") == true)
        let named: Canonical? = try parameters.canonical(version: "conceptMapVersion")
        let own: JSONValue? =
            try instance ?? parameters.resource("conceptMap", type: "ConceptMap")
            ?? named.flatMap(conceptMap)
        var maps: [JSONValue] = own.map { [$0] } ?? []
        if own == nil, named == nil {
            let all: [JSONValue] = try source.conceptMaps() + contained.conceptMaps
            let versions: [String: [JSONValue]] = Dictionary(grouping: all) {
                Canonical(of: $0).url
            }
            maps = versions.sorted { $0.key < $1.key }.flatMap { url, all -> [JSONValue] in
                url.isEmpty
                    ? all
                    : Canonical(url: url, version: nil).best(of: all, Canonical.init(of:)).map {
                        [$0]
                    } ?? []
            }
        }
        for coding in codings {
            if let scope = try parameters.string("source"),
                try !isInScope(coding.json, scope, &translation)
            {
                continue
            }
            var applies: Bool = false
            for map in maps where try translation.apply(map, to: coding) { applies = true }
            if own == nil, try translation.applyImplicitMap(named, to: coding) {
                applies = true
            }
            if let own, !applies {
                let target: String = translation.targetSystem.map { " to \($0)" } ?? ""
                translation.issues.append(
                    TerminologyError(
                        .businessRule, "code-rule",
                        "ConceptMap \(Canonical(of: own)) does not map \(coding.system ?? "")\(target)."
                    ))
            } else if let named, !applies {
                translation.issues.append(.notLoaded("ConceptMap", named))
            }
        }
        if let scope = try parameters.string("target") {
            let all: [Mapping] = translation.mappings
            translation.mappings = try all.filter {
                try $0.concept.map { try isInScope($0, scope, &translation) } ?? true
            }
        }
        return try response(to: translation, of: codings, swapsEnds: namesTarget)
    }

    private func isInScope(
        _ coding: JSONValue, _ valueSet: String, _ translation: inout Translation
    ) throws -> Bool {
        let code: String = coding.text ?? ""
        switch try contains(
            system: coding["system"]?.string, code: code, valueSet: valueSet, allowsAbstract: true)
        {
        case .member: return true
        case .unknown(let reason): throw TerminologyError(.notFound, reason)
        case .notMember:
            translation.issues.append(
                TerminologyError(
                    .businessRule, "not-in-vs", "The code '\(code)' is not in \(valueSet)."))
            return false
        }
    }

    /// - Parameter swapsEnds: whether `concept` is always the map's target, as in R5.
    private func response(to translation: Translation, of codings: [InputCoding], swapsEnds: Bool)
        throws -> JSONValue
    {
        let isFound: Bool = translation.mappings.contains(where: \.isTranslation)
        let message: String =
            "No translation was found for \(codings.map(\.label).joined(separator: ", "))."
        var output: [JSONValue?] = [
            .parameter("result", flag: isFound),
            .parameter(
                "message", "valueString", text: translation.mappings.isEmpty ? message : nil),
        ]
        for one in translation.mappings {
            output.append(
                .parameter(
                    "match",
                    parts: [
                        .parameter(
                            "equivalence", "valueCode",
                            text: one.concept == nil
                                ? nil
                                : swapsEnds
                                    ? Translation.inverses[one.equivalence] ?? one.equivalence
                                    : one.equivalence),
                        .parameter("noMap", flag: one.concept == nil ? true : nil),
                        .parameter("concept", "valueCoding", swapsEnds ? one.source : one.concept),
                        .parameter(
                            "source", "valueCanonical", text: one.map.isEmpty ? nil : one.map),
                        .parameter(
                            "originMap", "valueCanonical", text: one.map.isEmpty ? nil : one.map),
                        .parameter(
                            "sourceConcept", "valueCoding", swapsEnds ? one.concept : one.source),
                        .parameter("sourceComment", "valueString", text: one.sourceComment),
                        .parameter("targetComment", "valueString", text: one.targetComment),
                    ] + one.otherElements))
            guard let code = one.concept?.text, let url = one.concept?["system"]?.string else {
                continue
            }
            let system = Canonical(url: url, version: one.concept?["version"]?.string)
            if try lacks(code, in: system) {
                output.append(
                    .parameter(
                        "error", "valueString",
                        text: TerminologyError.unknownCode(code, in: system).message))
            }
        }
        output += translation.used.distinct.map { .parameter($0[0], "valueUri", text: $0[1]) }
        return .parameters(
            output + [.parameter(issues: isFound ? [] : translation.issues.map { $0.issue() })])
    }
}
