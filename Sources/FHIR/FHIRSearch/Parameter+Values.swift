import FHIRCore
import FHIRPath
import FHIRSchema
import FHIRValidation
import JSON

/// Extracts a parameter's values (R4 "Search", "Summary of search parameter types and data types"). An element that is
/// malformed for its type has none.
extension Parameter {
    /// - Parameter zone: matters only for dates.
    func values(in resource: FHIRNode, zone: LocalZone = .utc) -> [ElementValue] {
        var values: [ElementValue] = []
        findValues(in: resource, zone: zone, &values)
        return values
    }

    /// - Parameter values: empty. Its capacity serves for one parameter after another.
    func findValues(in resource: FHIRNode, zone: LocalZone, _ values: inout [ElementValue]) {
        var contained = ContainedResources()
        let items: FHIRPathCollection = Self.items(paths, in: resource, &contained)
        // The collection's iterator is not specialised outside its module.
        for index in 0..<items.count {
            let item: FHIRPathValue = items[index]
            if kind != .composite {
                Self.add(item, as: kind, zone, to: &values, &contained)
            } else if let parts = parts(of: item.node, zone, &contained) {
                values.append(.composite(parts))
            }
        }
        guard isPhonetic else { return }
        values = values.flatMap { value -> [ElementValue] in
            guard let text = value.string else { return [] }
            return Soundex.codes(of: text).map { .token(system: "", code: $0) }
        }
    }

    /// The values of each component; nil if one has none.
    private func parts(
        of element: FHIRNode?, _ zone: LocalZone, _ contained: inout ContainedResources
    ) -> [[ElementValue]]? {
        func values(at index: Int) -> [ElementValue] {
            var values: [ElementValue] = []
            for part in Self.items(components[index].paths, in: element, &contained) {
                Self.add(part, as: components[index].kind, zone, to: &values, &contained)
            }
            return values
        }
        // The first reference decides which contained resources are listed, so their order must stay.
        guard !hasReferenceComponent, let end = components.indices.last else {
            let parts = components.indices.map(values)
            return parts.contains { $0.isEmpty } ? nil : parts
        }
        // The last component is usually one type of a choice, and absent.
        let last = values(at: end)
        guard !last.isEmpty else { return nil }
        let parts = components.indices.map { $0 == end ? last : values(at: $0) }
        return parts.contains { $0.isEmpty } ? nil : parts
    }

    private static func items(
        _ paths: [Path], in context: FHIRNode?, _ contained: inout ContainedResources
    ) -> FHIRPathCollection {
        var items = FHIRPathCollection()
        for at in paths.indices {
            let found =
                context.flatMap { paths[at].direct?.follow(from: $0) }
                ?? evaluate(paths[at].expression, on: context)
            for index in 0..<found.count {
                let item: FHIRPathValue = found[index]
                if let node = item.node, node.type === extensionType {
                    for value in node.children(named: "value") { items.append(value) }
                } else if paths[at].referenceType.map({ mayPoint(item, to: $0, &contained) })
                    ?? true
                {
                    items.append(item)
                }
            }
        }
        return items
    }

    private static let extensionType = Schema.r4.type(named: "Extension")

    private static func evaluate(_ expression: FHIRPathExpression, on context: FHIRNode?)
        -> FHIRPathCollection
    {
        var environment = FHIRPathEnvironment()
        environment.resolve = FHIRNode.placeholder(forReference:)
        environment.unionKeepsDuplicates = true
        // An expression fails only on an invalid resource, which stays searchable by its other parameters.
        return (try? expression.evaluate(on: context, in: environment)) ?? []
    }

    private static func mayPoint(
        _ reference: FHIRPathValue, to type: String, _ contained: inout ContainedResources
    ) -> Bool {
        let target = reference.json["reference"]?.string.map(ReferenceTarget.init)
        if case .contained(let id) = target {
            return contained.find(id, near: reference)?.type.name == type
        }
        return (target?.type ?? reference.json["type"]?.string ?? type) == type
    }

    private static func add(
        _ item: FHIRPathValue, as kind: Kind, _ zone: LocalZone, to values: inout [ElementValue],
        _ contained: inout ContainedResources
    ) {
        let (json, type) = (item.json, item.node?.type.code ?? "")
        switch kind {
        case .string: addStrings(item, to: &values)
        case .token: addTokens(item, type, to: &values)
        case .reference: addReferences(item, to: &values, &contained)
        case .uri:
            if let text = json.string { values.append(url(text, isCanonical: type == "canonical")) }
        case .date: if let span = timeSpan(json, type, zone) { values.append(.date(span)) }
        case .number: if let span = numberSpan(json) { values.append(.number(span)) }
        case .quantity:
            guard let span = numberSpan(json) else { return }
            let bearer = json["low"] ?? json["high"] ?? json
            let currency = bearer["currency"]?.string
            let unit = QuantityUnit(
                system: currency == nil ? bearer["system"]?.string : "urn:iso:std:iso:4217",
                code: currency ?? bearer["code"]?.string, text: bearer["unit"]?.string)
            values.append(.quantity(span, unit))
        case .special:
            guard let latitude = decimal(json["latitude"]),
                let longitude = decimal(json["longitude"])
            else { return }
            values.append(
                .position(latitude: latitude.approximation, longitude: longitude.approximation))
        case .composite: break
        }
    }

    /// The parts of a HumanName or an Address.
    fileprivate static let stringParts: Set = [
        "text", "family", "given", "prefix", "suffix", "line", "city", "district", "state",
        "postalCode", "country",
    ]

    private static let nameTypes: Set = ["HumanName", "Address"]
    private static let nameElements: Set = [
        "Organization.name", "Organization.alias", "Location.name", "Location.alias",
        "HealthcareService.name",
    ]

    private static func isName(_ node: FHIRNode) -> Bool {
        nameTypes.contains(node.type.name) || nameTypes.contains(node.parent?.type.name ?? "")
            || nameElements.contains(node.property?.element.path ?? "")
    }

    private static func addStrings(_ item: FHIRPathValue, to values: inout [ElementValue]) {
        let json = item.json
        let isName = item.node.map(Self.isName) ?? false
        func value(_ text: String) -> ElementValue { isName ? .name(text) : .string(text) }
        if let text = json.string { return values.append(value(text)) }
        for member in json.object?.members ?? [] where stringParts.contains(member.name) {
            for part in member.value.array ?? [member.value] {
                if let text = part.string { values.append(value(text)) }
            }
        }
    }

    private static func addTokens(
        _ item: FHIRPathValue, _ type: String, to values: inout [ElementValue]
    ) {
        func add(_ system: String?, _ code: String?) {
            let (system, code) = (system ?? "", code ?? "")
            // Index terms use U+0000, which FHIR strings cannot hold, as a separator.
            guard !(system.isEmpty && code.isEmpty), !system.containsByte(where: { $0 == 0 }),
                !code.containsByte(where: { $0 == 0 })
            else { return }
            values.append(.token(system: system, code: code))
        }
        func addTexts(_ concept: JSONValue) {
            for coding in concept["coding"]?.array ?? [concept] {
                if let text = coding["display"]?.string { values.append(.text(text)) }
            }
            if let text = concept["text"]?.string { values.append(.text(text)) }
        }
        let json = item.json
        switch (json, type) {
        case (.bool(let value), _): add(nil, value ? "true" : "false")
        case (.number(let text), _): add(nil, text)
        case (.string(let code), _):
            // The system of a code is implied by its binding.
            let includes = item.node?.property?.element.requiredBinding?.includes ?? []
            add(
                (includes.count > 1 ? includes.first { $0.codes.contains(code) } : includes.first)?
                    .system, code)
        case (_, "Identifier"):
            add(json["system"]?.string, json["value"]?.string)
            guard let kind = json["type"] else { return }
            addTexts(kind)
            for coding in kind["coding"]?.array ?? [] {
                guard let system = coding["system"]?.string, let code = coding["code"]?.string,
                    let value = json["value"]?.string
                else { continue }
                values.append(.typedIdentifier(system: system, code: code, value: value))
            }
        case (_, "ContactPoint"):
            if let value = json["value"]?.string { add(json["system"]?.string, value) }
        case (_, "CodeableConcept"), (_, "Coding"):
            for coding in json["coding"]?.array ?? [json] {
                add(coding["system"]?.string, coding["code"]?.string)
            }
            addTexts(json)
        default: break
        }
    }

    private static func addReferences(
        _ item: FHIRPathValue, to values: inout [ElementValue],
        _ contained: inout ContainedResources
    ) {
        let json = item.json
        if let node = item.node, case .resource = node.type.kind {
            values.append(.embedded(node))
            if let id = json["id"]?.string {
                values.append(.reference(LocalReference(type: node.type.name, id: id)))
            }
            return
        }
        if let identifier = json["identifier"], let value = identifier["value"]?.string,
            !value.containsByte(where: { $0 == 0 })
        {
            values.append(.identifier(system: identifier["system"]?.string ?? "", value: value))
        }
        if let number = PatientMentions.number(ofReference: json) {
            values.append(.nhsNumber(number, url: json["reference"]?.string))
        }
        if let display = json["display"]?.string { values.append(.text(display)) }
        guard let text = json.string ?? (json["reference"] ?? json["url"])?.string else { return }
        switch ReferenceTarget(text) {
        case .relative(let type, let id, let version):
            values.append(.reference(LocalReference(type: type, id: id, version: version)))
        case .absolute(let base, let type, let id, let version):
            values.append(.url("\(base)\(type)/\(id)", version: version))
        case .contained(let id):
            if let node = contained.find(id, near: item) { values.append(.embedded(node)) }
        case .conditional, .opaque, .malformed: values.append(url(text, isCanonical: true))
        }
    }

    private static func url(_ text: String, isCanonical: Bool) -> ElementValue {
        guard isCanonical, let bar = text.firstIndex(of: "|") else {
            return .url(text, version: nil)
        }
        return .url(String(text[..<bar]), version: String(text[bar...].dropFirst()))
    }

    private static func timeSpan(_ json: JSONValue, _ type: String, _ zone: LocalZone) -> TimeSpan?
    {
        if let text = json.string {
            guard type != "string", let interval = DateInterval(text, zone: zone) else {
                return nil
            }
            return TimeSpan(lower: interval.lower, upper: interval.upper)
        }
        if type == "Timing" {
            // "Only the outer limits matter."
            let parts = (json["event"]?.array ?? []) + [json["repeat"]?["boundsPeriod"] ?? .null]
            let spans = parts.compactMap { timeSpan($0, "", zone) }
            guard let lower = spans.map(\.lower).min(), let upper = spans.map(\.upper).max() else {
                return nil
            }
            return TimeSpan(lower: lower, upper: upper)
        }
        let (start, end) = (
            json["start"].flatMap { timeSpan($0, "", zone) },
            json["end"].flatMap { timeSpan($0, "", zone) }
        )
        guard start != nil || end != nil else { return nil }
        let span = TimeSpan(lower: start?.lower ?? .min, upper: end?.upper ?? .max)
        return span.lower < span.upper ? span : nil
    }

    private static func decimal(_ json: JSONValue?) -> ExactDecimal? {
        if case .number(let text) = json { ExactDecimal(text) } else { nil }
    }

    /// Of a number, a Quantity, a Money or a Range.
    private static func numberSpan(_ json: JSONValue) -> NumberSpan? {
        if let value = decimal(json) ?? decimal(json["value"]) {
            let comparator = json["comparator"]?.string ?? ""
            return NumberSpan(
                low: comparator.first == "<" ? nil : value,
                high: comparator.first == ">" ? nil : value,
                excludesEnds: comparator == "<" || comparator == ">")
        }
        let span = NumberSpan(
            low: decimal(json["low"]?["value"]), high: decimal(json["high"]?["value"]))
        return span.low == nil && span.high == nil ? nil : span
    }
}

extension Parameter.Kind {
    /// Whether `Parameter.add` can find a value of this kind in an element of the type.
    func hasValues(in type: TypeDefinition) -> Bool {
        if type.isAbstract, type.kind != .resource { return true }
        let isText: Bool = type.primitive?.jsonKind == .string
        func hasText(_ name: String) -> Bool {
            type.element(named: name)?.types.contains { $0.type.primitive?.jsonKind == .string }
                == true
        }
        func isAny(of names: String...) -> Bool { names.contains { type.isSubtype(of: $0) } }
        switch self {
        case .string: return isText || Parameter.stringParts.contains(where: hasText)
        case .token:
            return type.primitive != nil
                || isAny(of: "Identifier", "ContactPoint", "CodeableConcept", "Coding")
        case .reference:
            return isText || type.kind == .resource || hasText("reference") || hasText("url")
                || type.element(named: "identifier")?.isRepeating == false
        case .uri: return isText
        case .date: return isAny(of: "date", "dateTime", "instant", "Period", "Timing")
        case .number, .quantity:
            return type.primitive?.jsonKind == .number || isAny(of: "Quantity", "Money", "Range")
        case .composite, .special: return true
        }
    }
}

/// Finds the target of `#id`. The contained resources are listed on first use, so many references stay cheap.
private struct ContainedResources {
    private var byID: [String: FHIRNode]?

    mutating func find(_ id: String, near item: FHIRPathValue) -> FHIRNode? {
        if byID == nil {
            byID = [:]
            for resource in item.node?.lineage ?? [] where resource.type.kind == .resource {
                for child in resource.children(named: "contained") {
                    if let id = child.json["id"]?.string { byID?[id] = child.node }
                }
            }
        }
        return byID?[id]
    }
}

extension ExactDecimal {
    /// The nearest Double; rounding never reverses the order of two numbers.
    var approximation: Double {
        guard magnitude < 1 << 53, abs(exponent) <= 22 else {
            return Double("\(isNegative ? "-" : "")\(magnitude)e\(exponent)") ?? 0
        }
        // Both operands are exact, so the one operation rounds correctly (Clinger, 1990).
        let digits = Double(Int64(magnitude) * (isNegative ? -1 : 1))
        let power = (0..<abs(exponent)).reduce(1.0) { power, _ in power * 10 }
        return exponent < 0 ? digits / power : digits * power
    }
}
