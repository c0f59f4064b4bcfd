import FHIRSearch
import JSON
import Primitives

/// The parameters of a PDS search.
package struct PatientQuery: Sendable {
    package static let resultsMax = 50

    package private(set) var trace: Trace
    package private(set) var isExact = false
    /// nil for the access mode's default.
    package private(set) var resultsMax: Int?

    /// Each parameter, and how often it may be given.
    private static let parameters = [
        "_fuzzy-match": 1, "_exact-match": 1, "_history": 1, "_max-results": 1, "family": 1,
        "given": 5,
        "gender": 1, "birthdate": 2, "death-date": 2, "address-postalcode": 1,
        "address-postcode": 1,
        "general-practitioner": 1, "email": 1, "phone": 1,
    ]

    package init(_ query: [(name: String, value: String)]) throws(ServiceError) {
        let values = try Self.grouped(query)
        func flag(_ name: String) throws(ServiceError) -> Bool {
            guard let text = values[name]?.first else { return false }
            // Some clients write a Boolean with a capital.
            try Shape.code(["true", "false"]).check(.string(text.lowercased()), at: name)
            return text.lowercased() == "true"
        }
        func texts(_ name: String, most: Int) throws(ServiceError) -> [String] {
            for text in values[name] ?? [] { try Shape.text(most).check(.string(text), at: name) }
            return values[name] ?? []
        }
        trace = Trace(birth: try Self.days(values["birthdate"], "birthdate") ?? Trace.allDays)
        trace.death = try Self.days(values["death-date"], "death-date")
        (trace.isFuzzy, trace.includesHistory) = (try flag("_fuzzy-match"), try flag("_history"))
        isExact = try flag("_exact-match")
        if let text = values["_max-results"]?.first {
            guard let most = Int(text), (1...Self.resultsMax).contains(most) else {
                throw ItemRules.invalid(
                    text, "_max-results", "be an integer from 1 to \(Self.resultsMax)")
            }
            resultsMax = most
        }
        if let gender = values["gender"]?.first {
            try Shape.code(["male", "female", "other", "unknown"]).check(
                .string(gender), at: "gender")
            trace.gender = gender
        }
        trace.family = try texts("family", most: 35).first.map(Demographics.name)
        trace.given = try texts("given", most: 35).map(Demographics.name)
        let postcodes =
            try texts("address-postalcode", most: 35) + texts("address-postcode", most: 35)
        guard postcodes.count < 2 else {
            throw Self.invalid("give address-postalcode or address-postcode, not both")
        }
        trace.postcode = postcodes.first.map(Demographics.code)
        trace.practice = try texts("general-practitioner", most: 35).first.map(Demographics.code)
        trace.phone = try texts("phone", most: 89).first.map(Demographics.code)
        trace.email = try texts("email", most: 89).first.map(Demographics.code)
        try checkWildcards()
        try checkCombination(hasBirth: values["birthdate"] != nil)
    }

    private static func grouped(_ query: [(name: String, value: String)]) throws(ServiceError)
        -> [String: [String]]
    {
        guard !query.isEmpty else {
            throw ServiceError(.unsupportedService, "The search has no parameters")
        }
        var values: [String: [String]] = [:]
        for (name, value) in query {
            guard let most = parameters[name] else {
                throw ServiceError(
                    .additionalProperties, "The search parameter \(quoted(name)) is not allowed")
            }
            values[name, default: []].append(value)
            guard values[name, default: []].count <= most else {
                throw invalid(
                    "'\(name)' may be given " + (most == 1 ? "only once" : "at most \(most) times"))
            }
        }
        return values
    }

    /// `eq` (the default) alone, or `ge` and `le` alone or together.
    private static func days(_ texts: [String]?, _ name: String) throws(ServiceError)
        -> ClosedRange<Int>?
    {
        guard let texts else { return nil }
        var (low, high): (Int?, Int?) = (nil, nil)
        for text in texts {
            let prefix = ["eq", "ge", "le"].first(where: text.hasPrefix)
            let date = String(text.dropFirst(prefix?.count ?? 0))
            guard Shape.isDate(date), let day = Demographics.day(date) else {
                throw ItemRules.invalid(text, name, "be eq, ge or le, followed by yyyy-mm-dd")
            }
            guard prefix == "le" || low == nil, prefix == "ge" || high == nil else {
                throw invalid("a range of '\(name)' needs one ge and one le")
            }
            if prefix != "le" { low = day }
            if prefix != "ge" { high = day }
        }
        let (first, last) = (low ?? Trace.allDays.lowerBound, high ?? Trace.allDays.upperBound)
        guard first <= last else { throw invalid("the range of '\(name)' ends before it starts") }
        return first...last
    }

    private func checkWildcards() throws(ServiceError) {
        let patterns =
            [("family", trace.family), ("address-postalcode", trace.postcode)]
            + trace.given.map { ("given", $0) }
        for case let (name, pattern?) in patterns {
            guard !pattern.isEmpty else {
                throw ItemRules.invalid("", name, "have a letter or a digit")
            }
            guard let first = pattern.firstIndex(of: NameLikeness.wildcard) else { continue }
            guard !trace.isFuzzy else {
                throw Self.invalid("a fuzzy search cannot have a wildcard in '\(name)'")
            }
            guard String(decoding: pattern[..<first], as: UTF8.self).count >= 2 else {
                throw Self.invalid("'\(name)' cannot have a wildcard in its first two characters")
            }
        }
        for (name, value) in [
            ("general-practitioner", trace.practice), ("phone", trace.phone),
            ("email", trace.email),
        ]
        where value?.contains(NameLikeness.wildcard) == true {
            throw Self.invalid("'\(name)' cannot have a wildcard")
        }
    }

    private func checkCombination(hasBirth: Bool) throws(ServiceError) {
        guard hasBirth else { throw ServiceError(.missingValue, "Missing value - 'birthdate'") }
        let (hasFamily, hasGiven) = (trace.family != nil, !trace.given.isEmpty)
        let isLocated = trace.gender != nil && trace.postcode != nil
        guard
            trace.isFuzzy
                ? hasFamily && hasGiven || (hasFamily || hasGiven) && isLocated : hasFamily
        else {
            throw Self.invalid(
                trace.isFuzzy
                    ? "a fuzzy search needs birthdate with family and given, or with either name, gender and address-postalcode"
                    : "a search needs at least family and birthdate")
        }
    }

    private static func invalid(_ cause: String) -> ServiceError {
        ServiceError(.invalidSearchData, "Invalid search data provided - \(cause)")
    }
}
