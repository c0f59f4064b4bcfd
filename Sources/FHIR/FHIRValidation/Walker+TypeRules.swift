import FHIRSchema
import JSON

/// Rules that R4 states in prose, each for one type.
enum TypeRule: Sendable {
    case reference, identifier, attachment, `extension`, bundle, bundleEntry, valueSetInclude
    case careTeamParticipant, coded, constraint, declaredSearchParameter
    /// A resource with a canonical URL, such as ValueSet or Questionnaire.
    case canonicalResource

    init?(_ type: TypeDefinition) {
        switch type.name {
        case "Reference": self = .reference
        case "Identifier": self = .identifier
        case "Attachment": self = .attachment
        case "Extension": self = .extension
        case "CareTeam.participant": self = .careTeamParticipant
        case "Coding", "Quantity", "SimpleQuantity", "Age", "Duration", "Distance", "Count":
            self = .coded
        case "ElementDefinition.constraint": self = .constraint
        case "CapabilityStatement.rest.resource.searchParam": self = .declaredSearchParameter
        case "Bundle": self = .bundle
        case "Bundle.entry": self = .bundleEntry
        case "ValueSet.compose.include": self = .valueSetInclude
        default:
            guard type.kind == .resource, type.element(named: "url") != nil,
                type.element(named: "publisher") != nil
            else { return nil }
            self = .canonicalResource
        }
    }
}

extension Walker {
    /// - Parameter property: nil for a resource.
    mutating func check(_ rule: TypeRule, on object: JSONObject, property: Property?) {
        switch rule {
        case .reference: if let property { checkReference(object, property: property) }
        case .identifier: checkIdentifier(object)
        case .attachment: checkAttachment(object)
        case .extension:
            // The parts of a complex extension have relative URLs.
            if path.element(up: 1)?.types[0].type.name != "Extension" {
                requireAbsolute("url", in: object)
            }
        case .bundle: checkBundle(object)
        case .bundleEntry: checkBundleEntry(object)
        case .careTeamParticipant: checkCareTeamParticipant(object)
        case .valueSetInclude:
            // An official example names a contained code system by its id.
            let isLocal = object["system"]?.string?.hasBytes(prefix: "#") == true
            requireAbsolute("system", in: object, isTolerated: isLocal)
            if checksTolerated { checkValueSetRule(object) }
        case .canonicalResource:
            checkCanonicalResource(object)
            if checksTolerated { checkDefinition(object) }
        case .coded: checkCode(object)
        case .constraint: if checksTolerated { checkExpression(in: object) }
        case .declaredSearchParameter: if checksTolerated { checkDeclaredSearchParameter(object) }
        }
    }

    private mutating func requireAbsolute(
        _ name: String, in object: JSONObject, isTolerated: Bool = false
    ) {
        guard checksTolerated || !isTolerated, let uri = object[name]?.string, !uri.isEmpty,
            !uri.isAbsoluteURI
        else { return }
        let message =
            "\(quoted(uri)) must be an absolute URI. Start it with a scheme such as https: or urn:."
        if isTolerated {
            tolerate(.value, at: name, message)
        } else {
            report(.value, at: name, message)
        }
    }

    private mutating func checkCode(_ object: JSONObject) {
        requireAbsolute("system", in: object, isTolerated: true)
        guard let system = object["system"]?.string,
            system == "http://snomed.info/sct" || system == "https://dmd.nhs.uk",
            let code = object["code"]?.string,
            code.utf8.first?.isDigit == true, let next = code.utf8.first(where: { !$0.isDigit }),
            ".,Ee".utf8.contains(next)
        else { return }
        report(
            .value, at: "code",
            "\(quoted(code)) is not a SNOMED CT identifier. A spreadsheet may have changed it: take the digits from the source again."
        )
    }

    private mutating func checkIdentifier(_ object: JSONObject) {
        switch object["system"]?.string {
        case NHSNumber.system:
            guard let value = object["value"]?.string, !NHSNumber.isValid(value) else { return }
            let hasTenDigits = value.utf8.count == 10 && value.utf8.allSatisfy(\.isDigit)
            report(
                .value, at: "value",
                "\(quoted(value)) is not a valid NHS number. "
                    + (hasTenDigits
                        ? "Its modulus 11 check digit is wrong: look for a mistyped digit."
                        : "Use exactly ten digits, without spaces."))
        case "urn:ietf:rfc:3986": requireAbsolute("value", in: object, isTolerated: true)
        default: requireAbsolute("system", in: object, isTolerated: true)
        }
    }

    private mutating func checkAttachment(_ object: JSONObject) {
        if hasWrongHash?(object) == true {
            report(
                .value, at: "hash",
                "The hash is not that of the data. Give the SHA-1 of the decoded bytes, in base64.")
        }
        guard case .number(let text) = object["size"], let size = Int(text),
            let actual = object["data"]?.string?.withBytes(PrimitiveFormat.base64Size),
            size != actual
        else { return }
        report(
            .value, at: "size",
            "The size is \(size), but the data has \(actual) bytes. Give the decoded length.")
    }

    /// ctm-1, the only invariant that resolves a reference. It passes if the member is elsewhere.
    private mutating func checkCareTeamParticipant(_ object: JSONObject) {
        guard object["onBehalfOf"] != nil,
            let member = object["member"]?["reference"]?.string.flatMap(resolve),
            member["resourceType"]?.string != "Practitioner"
        else { return }
        report(.invariant, "Only a Practitioner member can have onBehalfOf. Remove it (ctm-1).")
    }

    private mutating func checkCanonicalResource(_ object: JSONObject) {
        requireAbsolute("url", in: object)
        switch object["resourceType"]?.string {
        case "CodeSystem":
            if object["supplements"] != nil, object["content"]?.string != "supplement" {
                report(
                    .value, at: "content",
                    "A code system that supplements another must have the content 'supplement'.")
            }
            if object["concept"] != nil, object["content"]?.string == "not-present" {
                report(
                    .value, at: "content",
                    "The content is 'not-present', but concepts are listed. Use 'fragment'.")
            }
        case "SearchParameter": checkSearchParameter(object)
        default: break
        }
    }

    private mutating func checkSearchParameter(_ object: JSONObject) {
        guard let type = object["type"]?.string else { return }
        if type == "composite", object["component"]?.array?.count ?? 0 < 2 {
            report(
                .required, at: "component",
                "A composite parameter combines at least two components. Add them.")
        }
        if let url = object["derivedFrom"]?.string?.prefix(while: { $0 != "|" }),
            let original = Schema.r4.searchParameter(url: String(url)),
            original.kind.rawValue != type
        {
            report(
                .value, at: "type",
                "The parameter is derived from \(original.url), so its type must be "
                    + "'\(original.kind.rawValue)' too.")
        }
    }
}
