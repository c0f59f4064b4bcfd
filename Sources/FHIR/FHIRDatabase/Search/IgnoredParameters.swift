import FHIRCore
import FHIRSearch

/// Query parameters that an interaction does not use. Those that R4 defines, and near misses of
/// known ones, are rejected unless they could only shape the response. Others are ignored with a warning
/// under `Prefer: handling=lenient`, and otherwise rejected (FHIR R4 "Search", "Handling errors").
package struct IgnoredParameters: Sendable {
    /// Names, and characters of each name, that a warning shows.
    private static let namesMax = 10
    private static let nameCharactersMax = 64

    private var names: [(sent: String, meant: String?)] = []

    /// - Parameters:
    ///   - items: parameters that the interaction does not use.
    ///   - codes: the search parameters of the request's types.
    package init(_ items: [QueryItem], isStrict: Bool, codes: [String]) throws(FHIRFailure) {
        for item in items {
            let meant = SearchParameter.nearMiss(item.name, among: codes)
            // Ignoring it would repeat the first page.
            let skips = item.name == "_offset" && item.value != "0"
            let isMistake = skips || meant != nil || SearchParameter.isDefinedInR4(item.name)
            let isHarmless = Self.onlyShapesResponse(item) && !codes.contains(item.name)
            if isStrict || isMistake && !isHarmless {
                throw FHIRFailure(
                    .invalidRequest, .notSupported,
                    "Parameter '\(item.name)' is not supported for this request. "
                        + (meant.map { "Did you mean '\($0)'? " } ?? "")
                        + "GET metadata lists the supported search parameters")
            }
            names.append((item.name, meant))
        }
    }

    /// A result parameter without its underscore, whose loss leaves the same matches in the same order. That rules out
    /// `sort` and `include`. Name and value must fit exactly, because `county=Kent` and `format=urn:x` mean filters.
    private static func onlyShapesResponse(_ item: QueryItem) -> Bool {
        switch item.name {
        case "count": Int(item.value) != nil
        case "format":
            ["json", "xml"].contains(
                item.value.lowercased().prefix { $0 != ";" }.split { "/+ ".contains($0) }.last ?? ""
            ) && !item.value.contains(":")
        case "summary": ["true", "false", "text", "data", "count"].contains(item.value)
        case "total": ["none", "estimate", "accurate"].contains(item.value)
        case "pretty", "elements": true
        default: false
        }
    }

    /// For a request on one type, without its custom parameters.
    package init(_ items: [QueryItem], isStrict: Bool, type: String) throws(FHIRFailure) {
        let isKnown = !items.isEmpty && ResourceType.exists(type)
        try self.init(
            items, isStrict: isStrict, codes: isKnown ? Parameter.standardCodes(of: [type]) : [])
    }

    /// Printable ASCII without quotes, so that it fits an HTTP header. nil if nothing was ignored.
    package var warning: String? {
        guard !names.isEmpty else { return nil }
        let shown = names.prefix(Self.namesMax).map { name -> String in
            let start = name.sent.unicodeScalars.prefix(Self.nameCharactersMax)
            let hint = name.meant.map { " (did you mean \(PercentCoding.encode($0))?)" } ?? ""
            return PercentCoding.encode(String(String.UnicodeScalarView(start))) + hint
        }
        let more = names.count > shown.count ? " and \(names.count - shown.count) more" : ""
        return "Ignored unknown parameters: \(shown.joined(separator: ", "))\(more)"
    }
}
