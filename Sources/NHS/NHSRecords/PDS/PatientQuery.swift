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

    /// How often a parameter may be given; nil for an unknown one.
    private static func countMax(of name: String) -> Int? {
        switch name {
        case "birthdate", "death-date": 2
        case "given": 5
        case "family", "gender", "_fuzzy-match", "_exact-match", "_history", "_max-results",
            "address-postalcode", "address-postcode", "general-practitioner", "email", "phone":
            1
        default: nil
        }
    }

    /// The values of a valid query, which has so few that scanning them is cheaper than hashing their names.
    private struct Values {
        let query: [(name: String, value: String)]

        init(_ query: [(name: String, value: String)]) throws(ServiceError) {
            guard !query.isEmpty else {
                throw ServiceError(.unsupportedService, "The search has no parameters")
            }
            for (index, (name, _)) in query.enumerated() {
                guard let most = countMax(of: name) else {
                    throw ServiceError(
                        .additionalProperties, "The search parameter \(quoted(name)) is not allowed"
                    )
                }
                guard query[..<index].count(where: { $0.name == name }) < most else {
                    throw invalid(
                        "'\(name)' may be given "
                            + (most == 1 ? "only once" : "at most \(most) times"))
                }
            }
            self.query = query
        }

        /// nil if the parameter is not given.
        subscript(name: String) -> [String]? {
            var found: [String]?
            for at in query.indices where sameScalars(query[at].name, name) {
                if found?.append(query[at].value) == nil { found = [query[at].value] }
            }
            return found
        }
    }

    package init(_ query: [(name: String, value: String)]) throws(ServiceError) {
        let values = try Values(query)
        func flag(_ name: String) throws(ServiceError) -> Bool {
            guard let text = values[name]?.first else { return false }
            // Some clients write a Boolean with a capital.
            try Shape.code(["true", "false"]).check(.string(text.lowercased()), at: name)
            return text.lowercased() == "true"
        }
        func texts(_ name: String, most: Int) throws(ServiceError) -> [String] {
            guard let texts = values[name] else { return [] }
            for text in texts { try Shape.text(most).check(.string(text), at: name) }
            return texts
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
        func check(pattern: Bytes?, _ name: String) throws(ServiceError) {
            guard let pattern else { return }
            guard !pattern.isEmpty else {
                throw ItemRules.invalid("", name, "have a letter or a digit")
            }
            guard let first = pattern.firstIndex(of: NameLikeness.wildcard) else { return }
            guard !trace.isFuzzy else {
                throw Self.invalid("a fuzzy search cannot have a wildcard in '\(name)'")
            }
            guard String(decoding: pattern[..<first], as: UTF8.self).count >= 2 else {
                throw Self.invalid("'\(name)' cannot have a wildcard in its first two characters")
            }
        }
        func check(literal: Bytes?, _ name: String) throws(ServiceError) {
            guard literal?.contains(NameLikeness.wildcard) == true else { return }
            throw Self.invalid("'\(name)' cannot have a wildcard")
        }
        try check(pattern: trace.family, "family")
        try check(pattern: trace.postcode, "address-postalcode")
        for given in trace.given { try check(pattern: given, "given") }
        try check(literal: trace.practice, "general-practitioner")
        try check(literal: trace.phone, "phone")
        try check(literal: trace.email, "email")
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
