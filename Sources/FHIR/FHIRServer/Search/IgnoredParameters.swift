import FHIRCore
import FHIRSearch

/// Query parameters that an interaction does not use. Those that R4 defines, and near misses of
/// known ones, are always rejected. Others are rejected with `Prefer: handling=strict` and otherwise
/// ignored with a warning (FHIR R4 "Search", "Handling errors").
struct IgnoredParameters: Sendable {
    /// Names, and characters of each name, that a warning shows.
    private static let namesMax = 10
    private static let nameCharactersMax = 64

    private var names: [String] = []

    /// - Parameters:
    ///   - items: parameters that the interaction does not use.
    ///   - codes: the search parameters of the request's types.
    init(_ items: [QueryItem], _ prefer: Preferences, codes: [String]) throws(FHIRFailure) {
        for item in items {
            let meant = SearchParameter.nearMiss(item.name, among: codes)
            // Ignoring it would repeat the first page.
            let skips = item.name == "_offset" && item.value != "0"
            if prefer.isStrict || skips || meant != nil || SearchParameter.isDefinedInR4(item.name)
            {
                throw FHIRFailure(
                    400, .notSupported,
                    "Parameter '\(item.name)' is not supported for this request. "
                        + (meant.map { "Did you mean '\($0)'? " } ?? "")
                        + "GET metadata lists the supported search parameters")
            }
            names.append(item.name)
        }
    }

    /// For a request on one type, without its custom parameters.
    init(_ items: [QueryItem], _ prefer: Preferences, type: String) throws(FHIRFailure) {
        let isKnown = !items.isEmpty && ResourceType.exists(type)
        try self.init(items, prefer, codes: isKnown ? Parameter.standardCodes(of: [type]) : [])
    }

    /// Printable ASCII without quotes, so that it fits an HTTP header. nil if nothing was ignored.
    var warning: String? {
        guard !names.isEmpty else { return nil }
        let shown = names.prefix(Self.namesMax).map {
            PercentCoding.encode(
                String(String.UnicodeScalarView($0.unicodeScalars.prefix(Self.nameCharactersMax))))
        }
        let more = names.count > shown.count ? " and \(names.count - shown.count) more" : ""
        return "Ignored unknown parameters: \(shown.joined(separator: ", "))\(more)"
    }
}

extension FHIRRequest {
    /// The URL's parameters and, of POST `_search`, the form's.
    var parameters: [QueryItem] {
        if case .form(let form) = body { return query + form }
        return query
    }

    /// Checks the parameters before anything is read or written. Searches, operations and conditional interactions
    /// check their own.
    func ignoredParameters() throws(FHIRFailure) -> IgnoredParameters {
        if case .json = body, route.isSearchByPost {
            throw FHIRFailure(
                400, .notSupported,
                "A search entry takes its parameters in request.url, not in a resource")
        }
        // A write's response is shaped too, so the parameters are checked before anything is written.
        if [.put, .patch].contains(method) || route == .type(route.typeName) && method == .post {
            _ = try ResultShape(query, types: [route.typeName])
        }
        let unused: [QueryItem]
        switch (route, method) {
        case (.type, .post):
            unused = query.filter { !$0.isCreateCriterion && !ResultShape.names.contains($0.name) }
        // The `mode` of `metadata` is not the search parameter.
        case (.metadata, _), (.smartConfiguration, _), (.type, _), (.base, .get), (.search, _),
            (.compartment, _),
            (.operation, _):
            unused = []
        case (.history, _): unused = query.filter { !HistoryFilter.names.contains($0.name) }
        case (.instance, .get), (.instance, .put), (.instance, .patch), (.version, _):
            unused = query.filter { !ResultShape.names.contains($0.name) }
        default: unused = query
        }
        return try IgnoredParameters(
            unused.filter { !QueryItem.formatNames.contains($0.name) }, prefer, type: route.typeName
        )
    }
}
