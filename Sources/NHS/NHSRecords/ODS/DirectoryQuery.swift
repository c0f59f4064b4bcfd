import FHIRCore
import JSON

/// A search of the directory. Repeated parameters must all match, and one of the values between commas.
package struct DirectoryQuery {
    package enum Target: String, CaseIterable, Sendable {
        case organisation = "Organization"
        case affiliation = "OrganizationAffiliation"

        /// With their modifiers.
        package var parameters: [String] {
            let common = ["_id", "active", "_count", "_offset", "_summary"]
            guard self == .organisation else { return common + ["_include"] + ends }
            let texts: [String] = [
                "name", "address", "address-city", "address-postalcode", "address-country",
            ]
            .flatMap { [$0, $0 + ":contains", $0 + ":exact"] }
            let roles = ["roleCode", "roleCode:not", "activeRoleCode", "activeRoleCode:not"]
            return Array(
                [common, ["_revinclude", "identifier", "lastChangeDate"], texts, roles].joined())
        }
    }

    package struct Page: Sendable {
        package var total: Int
        package var matches: [JSONValue]
        package var included: [JSONValue]
        /// The next page's `_offset`.
        package var next: Int?
    }

    /// A larger `_count` gets pages of this size.
    package static let countMax = 1_000
    /// Of all parameters together; more are 400. Each is tested against every organisation.
    private static let valuesMax = 100
    private static let parametersMax = 20
    private static let ends = ["primary-organization", "participating-organization"]

    private let target: Target
    private let day: String
    private var organisationTests: [(Organisation) -> Bool] = []
    private var affiliationTests: [(Affiliation) -> Bool] = []
    private var includes: Set<String> = []
    private var count = 20
    private var offset = 0

    package init(_ target: Target, _ parameters: [(name: String, value: String)], on day: String)
        throws(ServiceError)
    {
        (self.target, self.day) = (target, day)
        let known = target.parameters
        var valueCount = 0
        for (name, text) in parameters {
            guard known.contains(name) else {
                throw ServiceError(
                    .invalidParameter,
                    "Unknown search parameter \(quoted(name)). Those of \(target.rawValue) are \(known.joined(separator: ", "))"
                )
            }
            let values = Self.alternatives(text)
            valueCount += values.count
            guard valueCount <= Self.valuesMax, parameters.count <= Self.parametersMax else {
                throw ServiceError(
                    .invalidValue,
                    "A search may have \(Self.parametersMax) parameters and \(Self.valuesMax) values"
                )
            }
            if let expected = values.contains("") ? "not be empty" : add(name, text, values) {
                throw ServiceError(
                    .invalidValue, "The value \(quoted(text)) of \(name) must \(expected)")
            }
        }
        if parameters.contains(where: { $0.name == "_summary" }) { count = 0 }
    }

    /// - Returns: the rule that the value breaks.
    private mutating func add(_ name: String, _ text: String, _ values: [String]) -> String? {
        let (day, parts) = (day, name.split(separator: ":"))
        func codes(after prefix: String) -> Set<String> {
            Set(values.map { $0.dropFirst($0.hasPrefix(prefix) ? prefix.count : 0).uppercased() })
        }
        switch (parts[0], target) {
        case ("_count", _), ("_offset", _):
            guard text.isDigits, let number = Int32(text) else { return "be a whole number" }
            if name == "_count" {
                count = min(Int(number), Self.countMax)
            } else {
                offset = Int(number)
            }
        case ("_summary", _): if text != "count" { return "be count" }
        case ("_include", _), ("_revinclude", _):
            let paths = Self.ends.map { "OrganizationAffiliation:" + $0 }
            guard let index = paths.firstIndex(of: text) else {
                return "be " + paths.joined(separator: " or ")
            }
            includes.insert(Self.ends[index])
        case ("active", _):
            guard let wanted = Bool(text) else { return "be true or false" }
            if target == .organisation {
                organisationTests.append { $0.isActive(on: day) == wanted }
            } else {
                affiliationTests.append { $0.isActive(on: day) == wanted }
            }
        case ("_id", .affiliation):
            // The description calls it the organisation's code, and FHIR the affiliation's id.
            let ids = codes(after: "")
            let sources = Set(ids.map { String($0.prefix { $0 != "-" }) })
            organisationTests.append { sources.contains($0.code) }
            affiliationTests.append { ids.contains($0.id) || ids.contains($0.source.code) }
        case ("_id", _), ("identifier", _), ("primary-organization", _):
            let wanted = codes(
                after: name == "identifier" ? PatientShapes.odsSystem + "|" : "Organization/")
            organisationTests.append { wanted.contains($0.code) }
        case ("participating-organization", _):
            let wanted = codes(after: "Organization/")
            affiliationTests.append { wanted.contains($0.target) }
        case ("roleCode", _), ("activeRoleCode", _):
            let wanted = codes(after: Organisation.roleSystem + "|")
            let (isAny, isNegated) = (parts[0] == "roleCode", parts.count > 1)
            organisationTests.append {
                ((isAny || $0.isActive(on: day)) && !wanted.isDisjoint(with: $0.roles)) != isNegated
            }
        case ("lastChangeDate", _):
            let tests = values.compactMap(Self.dateTest)
            guard tests.count == values.count else {
                return
                    "be a date such as 2024-02-06, after one of eq, ne, gt, ge, lt and le or alone"
            }
            organisationTests.append { each in tests.contains { $0(each[.updated]) } }
        default:
            let lengths = (parts[0] == "name" ? 3 : 2)...100
            guard values.allSatisfy({ lengths.contains($0.count) }) else {
                return "have \(lengths.lowerBound) to \(lengths.upperBound) characters"
            }
            organisationTests.append(
                Self.textTest(parts[0], modifier: parts.dropFirst().first, values))
        }
        return nil
    }

    package func page(of directory: OrganisationDirectory) -> Page {
        let found = directory.sorted.filter { each in organisationTests.allSatisfy { $0(each) } }
        let (bySource, byTarget) = (
            includes.contains(Self.ends[0]), includes.contains(Self.ends[1])
        )
        func page(_ total: Int, _ matches: [JSONValue], _ included: [JSONValue]) -> Page {
            Page(
                total: total, matches: matches, included: included,
                next: count > 0 && offset + count < total ? offset + count : nil)
        }
        guard target == .affiliation else {
            let shown = Array(found.dropFirst(offset).prefix(count))
            let codes = Set(shown.map(\.code))
            let links = (byTarget ? directory.sorted : shown).flatMap(\.affiliations).filter {
                bySource && codes.contains($0.source.code) || byTarget && codes.contains($0.target)
            }
            return page(
                found.count, shown.map { $0.resource(on: day) }, links.map { $0.resource(on: day) })
        }
        let links = found.flatMap(\.affiliations).filter { each in
            affiliationTests.allSatisfy { $0(each) }
        }
        let shown = links.dropFirst(offset).prefix(count)
        var codes = Set<String>(bySource ? shown.map(\.source.code) : [])
        if byTarget { codes.formUnion(shown.map(\.target)) }
        return page(
            links.count, shown.map { $0.resource(on: day) },
            codes.sorted().compactMap { directory[$0]?.resource(on: day) })
    }

    /// A backslash escapes a comma.
    private static func alternatives(_ text: String) -> [String] {
        var (values, isEscaped) = ([""], false)
        for character in text {
            if isEscaped || character != "," && character != "\\" {
                values[values.count - 1].append(character)
            } else if character == "," {
                values.append("")
            }
            isEscaped = !isEscaped && character == "\\"
        }
        return values
    }

    private static func dateTest(_ value: String) -> ((String) -> Bool)? {
        let prefix = value.prefix { $0.isLetter }
        let date = value.dropFirst(prefix.count)
        let relations: [Substring: String] = [
            "": "=", "eq": "=", "ne": "<>", "gt": ">", "ge": ">=", "lt": "<", "le": "<=",
        ]
        guard let accepted = relations[prefix], date.count <= 10, DateInterval(date) != nil else {
            return nil
        }
        return { instant in
            let relation: Character = instant.hasPrefix(date) ? "=" : instant < date ? "<" : ">"
            return accepted.contains(relation)
        }
    }

    private static func textTest(_ name: Substring, modifier: Substring?, _ values: [String])
        -> (Organisation) -> Bool
    {
        let texts: (Organisation) -> [String]
        switch name {
        case "name": texts = { [$0.name] }
        case "address-postalcode": texts = { [$0[.postcode]] }
        case "address-country": texts = { [$0[.country]] }
        // In the older files the town is on any line after the first.
        case "address-city":
            texts = { $0[.city].isEmpty ? Array($0.lines.dropFirst()) : [$0[.city]] }
        default: texts = { $0.lines + [$0[.city], $0[.county], $0[.postcode], $0[.country]] }
        }
        guard modifier != "exact" else { return { texts($0).contains { values.contains($0) } } }
        func fold(_ text: String) -> [UInt8] {
            StringFolding.plainPunctuation(StringFolding.fold(text))
        }
        let wanted = values.map(fold)
        return { organisation in
            texts(organisation).map(fold).contains { text in
                text.indices.prefix(modifier == nil ? 1 : .max).contains { start in
                    wanted.contains { text[start...].starts(with: $0) }
                }
            }
        }
    }
}
