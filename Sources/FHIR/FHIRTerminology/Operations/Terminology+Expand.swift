import JSON
import SNOMED

extension Terminology {
    /// `ValueSet/$expand`. Returns the ValueSet with a flat expansion.
    func expand(
        _ given: OperationParameters, _ instance: JSONValue?, _ acceptLanguage: String?,
        timestamp: String
    ) throws -> JSONValue {
        let composition: Composition = try requestedComposition(valueSetReference(given, instance))
        let resource: JSONValue = composition.valueSet.resource
        var parameters: OperationParameters = given
        parameters.add(defaults: composition.valueSet.parameters)
        for substitute in composition.substitutes {
            try substitute.stored?.check(parameters, of: substitute.valueSet, isExpanding: true)
        }
        let clauses: [Composition.Clause] = composition.stored == nil ? composition.clauses : []
        if let fault = clauses.lazy.compactMap(\.versionFault).first { throw fault }
        var writer = try ExpansionWriter(
            parameters, clauses: clauses,
            languages: parameters.languages(or: acceptLanguage, resource["language"]?.string))
        let page: Page = try page(of: composition, parameters, writer.languages)
        let contains: [JSONValue] = try page.members.map { try writer.entry($0, charge: charge) }

        var result: JSONObject = resource.object ?? JSONObject()
        result.set("resourceType", to: "ValueSet", after: nil)
        result["status"] = result["status"] ?? "unknown"
        if try parameters.flag("includeDefinition") != true {
            for name in ["text", "contained", "extension", "description", "compose"] {
                result[name] = nil
            }
        }
        var extensions: [JSONValue] = try writer.declarations + unclosed(composition, parameters)
        if !page.unknown.isEmpty {
            let issues: [JSONValue] = page.unknown.map { $0.issue(severity: "warning") }
            let outcome: JSONValue = [
                "resourceType": "OperationOutcome", "id": "oo1", "issue": .array(issues),
            ]
            result["contained"] = .array((result["contained"]?.array ?? []) + [outcome])
            extensions.append([
                "url": .string(JSONValue.definitions + "expansion-issue"),
                "valueReference": ["reference": "#oo1"],
            ])
        }
        let offset: Int? =
            try parameters.count("offset") ?? parameters.count("count").map { _ in 0 }
        let echoed: [JSONValue?] =
            try echo(parameters, writer.languages) + sources(of: composition, clauses)
        result["expansion"] = .compact([
            "extension": .array(extensions),
            "identifier": .string(
                Self.uuid(
                    [timestamp, composition.valueSet.label] + given.entries.compactMap(\.value.text)
                )),
            "timestamp": .string(timestamp), "total": .integer(page.total),
            "offset": offset.map { .integer($0) }, "parameter": .array(echoed.compactMap { $0 }),
            "contains": .array(contains),
        ])
        return .object(result)
    }

    private struct Page {
        var members: [Member] = []
        var total: Int = 0
        /// The listed codes that were left out because their systems lack them.
        var unknown: [TerminologyError] = []
    }

    private func page(
        of composition: Composition, _ parameters: OperationParameters, _ languages: Languages
    ) throws -> Page {
        let filter: String? = try parameters.string("filter").flatMap { $0.isEmpty ? nil : $0 }
        guard filter?.utf8.count ?? 0 <= 4 * TerminologyLimits.valuesMax else {
            throw OperationParameters.invalid(
                "filter", "at most \(4 * TerminologyLimits.valuesMax) bytes")
        }
        let limit: Int = min(try parameters.count("limit") ?? .max, TerminologyLimits.pageCodesMax)
        let (offset, count) = (
            try parameters.count("offset") ?? 0, try parameters.count("count") ?? .max
        )
        let flags: [Bool] = try ["activeOnly", "excludeNotForUI", "excludePostCoordinated"].map {
            try parameters.flag($0) == true
        }
        var page = Page()
        for var segment in try composition.segments(charge: charge) {
            if case .listed(let members) = segment, members.contains(where: \.isInvalid) {
                for member in members where member.isInvalid && page.unknown.count < 100 {
                    guard let system = member.lexicon?.about.canonical else { continue }
                    page.unknown.append(.unknownCode(member.code, in: system))
                }
                segment = .listed(members.filter { !$0.isInvalid })
            }
            segment = segment.without(inactive: flags[0], abstract: flags[1], expressions: flags[2])
            let (members, total) = try segment.page(
                matching: filter, in: languages, offset: max(0, offset - page.total),
                count: min(count, limit + 1) - page.members.count, charge: charge)
            page.members += members
            page.total += total
        }
        guard page.members.count <= limit else {
            throw TerminologyError(
                .tooCostly,
                "ValueSet \(composition.valueSet.label) has \(page.total) codes, and a response "
                    + "holds at most \(limit). Use filter, or count and offset.")
        }
        return page
    }

    private func echo(_ parameters: OperationParameters, _ languages: Languages) throws
        -> [JSONValue?]
    {
        var echoed: [JSONValue?] = try [
            "activeOnly", "excludeNotForUI", "includeDesignations", "excludeNested",
            "excludePostCoordinated",
        ].map { .parameter($0, flag: try parameters.flag($0)) }
        for name in ["offset", "count"] {
            echoed.append(
                .parameter(name, "valueInteger", try parameters.count(name).map { .integer($0) }))
        }
        for name in ["filter", "designation"] {
            echoed += try parameters.strings(name).filter { !$0.isEmpty }
                .map { .parameter(name, "valueString", text: $0) }
        }
        return echoed + [.parameter("displayLanguage", "valueCode", text: languages.text)]
    }

    /// The parameters that name the definitions that were used, and how their versions were chosen.
    private func sources(of composition: Composition, _ clauses: [Composition.Clause])
        -> [JSONValue?]
    {
        let systems: [About] = clauses.compactMap(\.lexicon?.about)
        var named: [[String]] = []
        func add(_ name: String, _ all: [Canonical]) {
            named += all.map { [name, $0.description] }
        }
        add("used-codesystem", systems.map(\.canonical))
        add("used-fragment", systems.filter { !$0.isComplete }.map(\.canonical))
        add(
            "used-supplement",
            clauses.flatMap { $0.lexicon?.supplements ?? [] }.map(\.about.canonical))
        for stored in composition.substitutes.compactMap(\.stored) {
            add("used-codesystem", stored.sources)
            add("used-supplement", stored.values("used-supplement").map(Canonical.init))
        }
        for clause in clauses {
            if let name = clause.parameter, let system = clause.system { add(name, [system]) }
        }
        let references: [String] = clauses.flatMap(\.rule.imports)
        let urls: Set<String> = Set(references.map { Canonical($0).url })
        add(
            "used-valueset",
            composition.imported.map { Canonical(of: $0.valueSet.resource) }
                .filter { urls.contains($0.url) })
        add(
            "default-valueset-version",
            settings.values("default-valueset-version")
                .filter { references.contains($0.url) })
        for warning in composition.warnings(systems: systems) {
            add("warning-" + warning.standing, [warning.resource])
        }
        let used: [Canonical] = systems.map(\.canonical).distinct
        let mergesVersions: Bool =
            Set(used.map(\.url)).count < used.count && !composition.separatesVersions
        return named.distinct.map { .parameter($0[0], "valueUri", text: $0[1]) }
            + [.parameter("versionsMatch", flag: mergesVersions ? true : nil)]
    }

    /// The extensions that say that the value set has codes which no expansion can list.
    private func unclosed(_ composition: Composition, _ parameters: OperationParameters) throws
        -> [JSONValue]
    {
        var (isUnclosed, reason): (Bool, String?) = (false, nil)
        let hasExpressions: Bool = try parameters.flag("excludePostCoordinated") != true
        for clause in ([composition] + composition.imported).flatMap(\.includes) where clause.isOpen
        {
            guard composition.stored == nil, let about = clause.lexicon?.about else { continue }
            let url: String = about.canonical.url
            let isSNOMED: Bool = url == Edition.System.snomed.rawValue
            if !about.isComplete {
                (isUnclosed, reason) = (true, "The code system \(url) is loaded only in part")
            } else if let openness = about.openness, hasExpressions || !isSNOMED {
                if clause.conditions.isEmpty { reason = "The code system \(url) \(openness)" }
                let forbids: Bool = clause.conditions.contains {
                    if case .expressions(areAllowed: false) = $0 { true } else { !isSNOMED }
                }
                if !forbids { isUnclosed = true }
            }
        }
        guard isUnclosed else { return [] }
        let url: String = JSONValue.definitions + "valueset-unclosed"
        let mark: JSONValue = ["url": .string(url), "valueBoolean": true]
        guard let reason else { return [mark] }
        return [mark, ["url": .string(url + "-reason"), "valueString": .string(reason)]]
    }

    /// An identifier in the form of RFC 9562, version 8, from two FNV-1a hashes of the texts.
    private static func uuid(_ texts: [String]) -> String {
        func hash(_ seed: UInt64) -> UInt64 {
            texts.reduce(seed) { $1.utf8.reduce($0 &+ 1) { ($0 ^ UInt64($1)) &* 0x100_0000_01B3 } }
        }
        let high: UInt64 = hash(0xCBF2_9CE4_8422_2325)
        let low: UInt64 = hash(high)
        func hex(_ bits: UInt64, _ digits: Int) -> Substring {
            String(bits | 1 << 63, radix: 16).suffix(digits)
        }
        return "urn:uuid:\(hex(high >> 32, 8))-\(hex(high >> 16, 4))-8\(hex(high, 3))"
            + "-a\(hex(low >> 48, 3))-\(hex(low, 12))"
    }
}
