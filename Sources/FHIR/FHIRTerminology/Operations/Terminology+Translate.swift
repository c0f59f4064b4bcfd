import JSON
import SNOMED

/// One mapping of a code.
struct Mapping {
    /// The Coding that it leads to. This is nil if the map says that there is none.
    var concept: JSONValue?
    /// A code of the R4 value set `concept-map-equivalence`.
    var equivalence: String
    var map: String
    var source: JSONValue
    var sourceComment: String?
    var targetComment: String?

    var isTranslation: Bool {
        concept != nil && equivalence != "unmatched" && equivalence != "disjoint"
    }
}

/// The state of one `ConceptMap/$translate`. It takes the names of parameters from R4 and from R5.
struct Translation {
    let terminology: Terminology
    /// The code system, and perhaps the version, that the result must be of.
    let targetSystem: Canonical?
    /// Whether the given code is a map's target, and its sources are wanted.
    let isReverse: Bool
    var mappings: [Mapping] = []
    var issues: [TerminologyError] = []
    /// The names and values of the parameters that say which maps and systems were used.
    var used: [[String]] = []

    /// Applies a ConceptMap resource. Returns false if it has no group for the systems.
    ///
    /// - Parameter chain: the maps whose `unmapped` led here.
    mutating func apply(_ map: JSONValue, to coding: InputCoding, chain: [String] = []) throws
        -> Bool
    {
        let name: String = Canonical(of: map).description
        guard !chain.contains(name), chain.count < TerminologyLimits.importDepthMax else {
            throw TerminologyError(
                .processing, "vs-invalid",
                "ConceptMap \(name) refers to itself, or to too many maps.")
        }
        let (from, to): (String, String) = isReverse ? ("target", "source") : ("source", "target")
        try terminology.charge(1 + map.items("group").count)
        let groups: [JSONValue] = map.items("group").filter { group in
            group[from]?.string.map { Canonical($0).url } == coding.system
                && (targetSystem == nil
                    || group[to]?.string.map { Canonical($0).url } == targetSystem?.url)
                && (coding.version == nil
                    || group[from + "Version"]?.string ?? coding.version == coding.version)
        }
        guard !groups.isEmpty, let code = coding.code else { return false }
        if let scope = map.choice(from)?.value.string,
            try terminology.contains(
                system: coding.system, code: code, valueSet: scope, allowsAbstract: true)
                == .notMember
        {
            issues.append(
                TerminologyError(
                    .businessRule, "not-in-vs",
                    "The code \(coding.label) is not in \(scope), the scope of ConceptMap \(name).")
            )
            return true
        }
        if !chain.isEmpty { used.append(["used-conceptmap", name]) }
        let start: Int = mappings.count
        for group in groups {
            func add(
                _ end: JSONValue, _ equivalence: String, _ element: JSONValue? = nil,
                _ target: JSONValue? = nil
            ) {
                let concept: JSONValue? = end["code"].map {
                    .compact([
                        "system": group[to]?.string.map { .string(Canonical($0).url) },
                        "version": group[to + "Version"], "code": $0, "display": end["display"],
                    ])
                }
                mappings.append(
                    Mapping(
                        concept: concept, equivalence: equivalence, map: chain.first ?? name,
                        source: coding.json,
                        sourceComment: element?.extensionText("-ConceptMap.group.element.comment"),
                        targetComment: target?["comment"]?.string))
            }
            let before: Int = mappings.count
            try terminology.charge(group.items("element").count)
            for element in group.items("element") where isReverse || element["code"]?.string == code
            {
                if !isReverse, element.items("target").isEmpty { add(.null, "unmatched", element) }
                for target in element.items("target")
                where !isReverse || target["code"]?.string == code {
                    let stated: String = Self.equivalence(of: target) ?? "relatedto"
                    add(
                        isReverse ? element : target,
                        isReverse ? Self.inverses[stated] ?? stated : stated, element, target)
                }
            }
            guard mappings.count == before, !isReverse, let rule = group["unmapped"] else {
                continue
            }
            switch rule["mode"]?.string {
            case "fixed": add(rule, Self.equivalence(of: rule) ?? "relatedto")
            case "provided", "use-source-code":
                add(["code": .string(code)], Self.equivalence(of: rule) ?? "relatedto")
            default:
                let other = Canonical((rule["url"] ?? rule["otherMap"])?.string ?? "")
                guard let next = try terminology.conceptMap(other) else {
                    throw TerminologyError.notLoaded("ConceptMap", other)
                }
                _ = try apply(next, to: coding, chain: chain + [name])
            }
        }
        if chain.isEmpty, !mappings[start...].contains(where: \.isTranslation) {
            issues.append(
                TerminologyError(
                    .businessRule, "code-rule",
                    "ConceptMap \(name) has no translation of \(coding.label)."))
        }
        return true
    }

    static let inverses: [String: String] = [
        "wider": "narrower", "narrower": "wider", "subsumes": "specializes",
        "specializes": "subsumes",
    ]

    /// Reads R4's `equivalence`, or R5's `relationship`.
    private static func equivalence(of target: JSONValue) -> String? {
        if let own = target["equivalence"]?.string { return own }
        return switch target["relationship"]?.string ?? target.extensionText(".relationship") {
        case "equivalent": "equivalent"
        case "source-is-narrower-than-target": "wider"
        case "source-is-broader-than-target": "narrower"
        case "not-related-to": "disjoint"
        default: nil
        }
    }
}

extension InputCoding {
    var json: JSONValue {
        .compact(["system": system.json, "version": version.json, "code": code.json])
    }
}

extension Terminology {
    /// ConceptMaps are not cached.
    fileprivate func conceptMap(_ canonical: Canonical) throws -> JSONValue? {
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
            if own == nil, try translation.applyImplicitMap(named?.url, to: coding) {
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
                    ]))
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
