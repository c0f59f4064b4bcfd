import JSON
import SNOMED

package enum TerminologyOperation: Sendable {
    case expand, validateInValueSet, validateInCodeSystem, lookup, subsumes, translate

    /// The parameters that it takes, beside the common ones.
    fileprivate var names: [String] {
        switch self {
        // The expansion is always flat, which satisfies both values of `excludeNested`.
        case .expand:
            [
                "url", "valueSet", "valueSetVersion", "filter", "offset", "count", "limit",
                "activeOnly", "excludeNotForUI", "includeDesignations", "designation", "property",
                "includeDefinition", "excludeNested", "excludePostCoordinated",
                "allowMaximumSizeExpansion",
            ]
        case .validateInValueSet:
            [
                "url", "system", "code", "display", "coding", "codeableConcept", "valueSet",
                "valueSetVersion", "systemVersion", "abstract", "activeOnly", "inferSystem",
                "valueset-membership-only",
            ]
        case .validateInCodeSystem:
            [
                "url", "system", "code", "display", "coding", "codeableConcept", "codeSystem",
                "version", "abstract", "activeOnly",
            ]
        case .lookup: ["system", "code", "version", "coding", "property"]
        case .subsumes: ["system", "codeA", "codeB", "version", "codingA", "codingB"]
        case .translate:
            [
                "url", "conceptMap", "conceptMapVersion", "code", "system", "version", "coding",
                "codeableConcept", "source", "target", "targetsystem", "reverse", "sourceCode",
                "sourceSystem", "sourceVersion", "sourceCoding", "sourceCodeableConcept",
                "sourceScope", "targetCode", "targetSystem", "targetCoding",
                "targetCodeableConcept", "targetScope",
            ]
        }
    }

    /// HL7's tools send `uuid` and `cache-id`, which change nothing.
    fileprivate static let common: [String] =
        ["displayLanguage", "tx-resource", "lenient-display-validation", "uuid", "cache-id"]
        + Settings.names.sorted()
}

extension Terminology {
    /// Returns the resource that answers an operation.
    ///
    /// - Parameters:
    ///   - instance: the stored resource, if the URL names one.
    ///   - timestamp: the current time as a FHIR instant.
    package func perform(
        _ operation: TerminologyOperation, _ parameters: OperationParameters,
        instance: JSONValue?, acceptLanguage: String?, timestamp: String
    ) throws -> JSONValue {
        let names: [String] = operation.names
        var resources: [JSONValue] = []
        for (name, value) in parameters.entries where !names.contains(name) {
            guard TerminologyOperation.common.contains(name) else {
                throw TerminologyError(
                    .notSupported,
                    "The operation does not support the parameter '\(name)'. It supports "
                        + (names + TerminologyOperation.common).joined(separator: ", ") + ".")
            }
            guard name == "tx-resource" else { continue }
            guard ["CodeSystem", "ValueSet", "ConceptMap"].contains(value["resourceType"]?.string)
            else { throw OperationParameters.invalid(name, "a CodeSystem, ValueSet or ConceptMap") }
            resources.append(value)
        }
        var own: Self = metered()
        if !resources.isEmpty { own.contained = ContainedTerminology(resources) }
        try own.settings.add(parameters.entries)
        return switch operation {
        case .expand: try own.expand(parameters, instance, acceptLanguage, timestamp: timestamp)
        case .validateInValueSet: try own.validateInValueSet(parameters, instance, acceptLanguage)
        case .validateInCodeSystem:
            try own.validateInCodeSystem(parameters, instance, acceptLanguage)
        case .lookup: try own.lookup(parameters, instance, acceptLanguage)
        case .subsumes: try own.subsumes(parameters, instance)
        case .translate: try own.translate(parameters, instance)
        }
    }

    /// Returns the members of a TerminologyCapabilities resource that describe this service.
    package func capabilities() throws -> JSONValue {
        let editions: [Canonical] = (try source.release()?.editions ?? []).map {
            Canonical(url: $0.system.rawValue, version: $0.version)
        }
        let builtIn: [Canonical] = Self.coreCodeSystems.urls.map {
            Canonical(url: $0, version: nil)
        }
        let systems: [JSONValue] = Dictionary(
            grouping: editions + (try source.codeSystems()) + builtIn, by: \.url
        )
        .sorted { $0.key < $1.key }.map { url, all in
            let versions: [JSONValue] = all.compactMap(\.version).distinct.map {
                ["code": .string($0)]
            }
            return .compact(["uri": .string(url), "version": .array(versions)])
        }
        let names: [String] = (TerminologyOperation.expand.names + TerminologyOperation.common)
            .filter { !["url", "valueSet", "uuid", "cache-id"].contains($0) }.sorted()
        return [
            "codeSystem": .array(systems),
            "expansion": [
                "hierarchical": false, "paging": true,
                "parameter": .array(names.map { ["name": .string($0)] }),
                "textFilter":
                    "Each word must occur in the code or a name. In SNOMED CT and dm+d, it must start a word.",
            ],
            "validateCode": ["translations": false], "translation": ["needsMap": false],
        ]
    }

    /// The value set that a request names.
    func valueSetReference(_ parameters: OperationParameters, _ instance: JSONValue?) throws
        -> ValueSetReference
    {
        let given: JSONValue? = try parameters.resource("valueSet", type: "ValueSet")
        let canonical: Canonical? = try parameters.canonical(version: "valueSetVersion")
        guard [instance != nil, given != nil, canonical != nil].count(where: { $0 }) == 1 else {
            throw TerminologyError(
                .invalid, "Name the value set exactly once: by id, by 'url' or as 'valueSet'.")
        }
        if let canonical { return .named(canonical) }
        let resource: JSONValue = instance ?? given ?? .null
        if let version = try parameters.value("valueSetVersion"), version != resource["version"] {
            throw OperationParameters.invalid("valueSetVersion", "the version of the value set")
        }
        let key: String? = instance?["meta"]?["versionId"]?.string.map {
            "ValueSet/\(resource["id"]?.string ?? "")/_history/\($0)"
        }
        return .given(key: key) { ValueSet(resource) }
    }

    /// Resolves the value set of a request. An implicit one exists only if its concept does.
    func requestedComposition(_ reference: ValueSetReference) throws -> Composition {
        let composition: Composition = try composition(reference)
        if composition.valueSet.isImplicit, let failure = composition.failure,
            composition.includes.first?.rule.filters.first?.property != "constraint"
        {
            throw TerminologyError(
                .notFound, "ValueSet \(composition.valueSet.label) is not defined. \(failure)")
        }
        return composition
    }

    /// The code system of a CodeSystem resource that a request gives or names by its id.
    func lexicon(of resource: JSONValue) throws -> Lexicon {
        guard let system = CodeSystem(resource), system.about.content != "supplement" else {
            throw TerminologyError(.notFound, "The CodeSystem defines no codes of its own.")
        }
        return try lexicon(system, supplements: supplements(settings.values("useSupplement")))
    }
}

extension Composition {
    /// The resources whose standing deserves a warning. A draft may use drafts, and an experiment
    /// other experiments.
    func warnings(systems: [About]) -> [(standing: String, type: String, resource: Canonical)] {
        let own: [String] = About.standing(of: valueSet.resource)
        let tolerated: [String] = own.filter { $0 == "draft" || $0 == "experimental" }
        let valueSets: [JSONValue] = ([self] + imported).map(\.valueSet.resource)
            .filter { $0["url"] != nil }
        var seen: Set<Canonical> = []
        let all: [([String], String, Canonical)] =
            systems.map { ($0.standing, "CodeSystem", $0.canonical) }
            + valueSets.map { (About.standing(of: $0), "ValueSet", Canonical(of: $0)) }
        return all.filter { !$0.0.isEmpty && seen.insert($0.2).inserted }.flatMap {
            standings, type, name in
            standings.filter { !tolerated.contains($0) }.map { ($0, type, name) }
        }
    }
}
