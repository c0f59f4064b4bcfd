/// The formats of a resource, and their negotiation (FHIR R4 "RESTful API", "Content Types and encodings").
enum ResourceFormat: Sendable {
    case json, xml

    /// nil for other media types, and for other versions of FHIR.
    init?(_ type: HeaderElement) {
        switch type.name {
        case "application/fhir+json", "application/json+fhir", "application/json", "text/json":
            self = .json
        case "application/fhir+xml", "application/xml+fhir", "application/xml", "text/xml":
            self = .xml
        default: return nil
        }
        guard type.allowsR4 else { return nil }
    }

    /// The value of `_format`.
    init?(parameter: String) {
        var type = HeaderElement(parameter)
        // A plus sign that was not escaped has become a space.
        type.name = String(type.name.map { $0 == " " ? "+" : $0 })
        if type.name == "json" || type.name == "xml" { type.name = "application/" + type.name }
        if type.isWildcard { type.name = "application/json" }
        self.init(type)
    }

    /// The format that `Accept` prefers, or nil if it allows neither.
    ///
    /// Browsers and generic HTTP clients rank `application/xml` above `*/*`, so only a FHIR media type
    /// can make XML win over an acceptable JSON.
    ///
    /// - Parameter fallback: for a client without a preference.
    init?(accept ranges: [HeaderElement], fallback: ResourceFormat) {
        guard !ranges.isEmpty else {
            self = fallback
            return
        }
        let wildcard = ranges.filter { $0.isWildcard && $0.allowsR4 }.map(\.quality).max() ?? 0
        let json = ranges.filter { ResourceFormat($0) == .json }.map(\.quality).max()
        let xmlRanges = ranges.filter { ResourceFormat($0) == .xml }
        let fhirXML = xmlRanges.filter(\.isFHIRType).map(\.quality).max() ?? 0
        let jsonQuality = json ?? wildcard
        let xmlQuality = xmlRanges.map(\.quality).max() ?? wildcard
        if jsonQuality == 0 {
            guard xmlQuality > 0 else { return nil }
            self = .xml
        } else if fhirXML > jsonQuality || fhirXML == jsonQuality && json == nil {
            self = .xml
        } else if xmlQuality >= jsonQuality, json == nil || !xmlRanges.isEmpty {
            self = fallback
        } else {
            self = .json
        }
    }

    var contentType: String {
        self == .json
            ? "application/fhir+json; charset=utf-8" : "application/fhir+xml; charset=utf-8"
    }
}

extension HeaderElement {
    var isWildcard: Bool { name == "*/*" || name == "application/*" }

    var isNDJSON: Bool { name == "application/fhir+ndjson" || name == "application/ndjson" }

    /// One of FHIR's own media types, as opposed to `application/json` or `text/xml`.
    var isFHIRType: Bool {
        [
            "application/fhir+json", "application/json+fhir", "application/fhir+xml",
            "application/xml+fhir",
        ].contains(name)
    }

    var allowsR4: Bool {
        parameters["fhirversion"].map { $0 == "4.0" || $0.hasPrefix("4.0.") } ?? true
    }

    var allowsUTF8: Bool {
        parameters["charset"].map { ["utf-8", "utf8"].contains($0.lowercased()) } ?? true
    }
}
