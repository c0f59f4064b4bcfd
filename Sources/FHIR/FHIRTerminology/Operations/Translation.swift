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
    /// The element of the map, which has the conditions and further products.
    var target: JSONValue?

    /// The parts `dependsOn` and `product`. The client decides whether a dependency holds.
    var otherElements: [JSONValue?] {
        ["dependsOn", "product"].flatMap { name in
            (target?.items(name) ?? []).map {
                let concept: JSONValue = .compact([
                    "system": $0["system"], "code": $0["value"], "display": $0["display"],
                ])
                return .parameter(
                    name,
                    parts: [
                        .parameter("element", "valueUri", $0["property"]),
                        .parameter("concept", "valueCoding", concept),
                    ])
            }
        }
    }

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
                        targetComment: target?["comment"]?.string, target: target))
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
            try terminology.charge((mappings.count - before) * Property.steps)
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
