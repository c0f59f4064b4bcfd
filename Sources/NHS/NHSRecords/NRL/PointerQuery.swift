import AccessModel
import FHIRValidation
import JSON

/// The parameters of a search for one patient's pointers.
package struct PointerQuery: Sendable {
    package private(set) var subject = ""
    package private(set) var isCountOnly = false
    /// Each is nil for any.
    package private(set) var types: Set<String>?
    private var categories: Set<String>?
    private var custodians: Set<String>?

    /// - Parameter code: for all errors, because the descriptions give each operation its own.
    package init(
        _ query: [(name: String, value: String)], side: ServiceGrant.Locator.Side,
        code: ServiceError.Code
    )
        throws(ServiceError)
    {
        var seen: Set<String> = []
        for (name, value) in query {
            func tokens(_ system: String, _ what: String, _ isKnown: (String) -> Bool)
                throws(ServiceError) -> Set<String>
            {
                var codes: Set<String> = []
                for token in value.split(separator: ",", omittingEmptySubsequences: false) {
                    let text = String(token.trimmingPrefix(system + "|"))
                    guard text.count < token.count, isKnown(text) else {
                        throw ServiceError(
                            code,
                            "Parameter '\(name)' takes \(system)| and \(what), not \(quoted(token))"
                        )
                    }
                    codes.insert(text)
                }
                return codes
            }
            guard seen.insert(name).inserted else {
                throw ServiceError(code, "Parameter \(quoted(name)) is repeated")
            }
            // The descriptions' examples send an empty value for no filter.
            if value.isEmpty, ["type", "category", "custodian:identifier"].contains(name) {
                continue
            }
            switch name {
            case "subject:identifier":
                let numbers = try tokens(NHSNumber.system, "a valid NHS number", NHSNumber.isValid)
                guard numbers.count == 1, let number = numbers.first else {
                    throw ServiceError(code, "A search covers one patient")
                }
                subject = number
            case "type":
                types = try tokens(PointerRules.snomed, "a pointer type") { type in
                    PointerRules.types.values.contains { $0.contains(type) }
                }
            case "category":
                categories = try tokens(PointerRules.snomed, "a pointer category") {
                    PointerRules.types[$0] != nil
                }
            case "custodian:identifier" where side == .consumer:
                custodians = try tokens(PatientShapes.odsSystem, "an ODS code") {
                    ServiceGrant.isOrganisation($0)
                }
            case "_summary" where side == .consumer:
                guard value == "count" else {
                    throw ServiceError(code, "Parameter '_summary' takes only count")
                }
                isCountOnly = true
            default:
                throw ServiceError(code, "The search parameter \(quoted(name)) is not supported")
            }
        }
        guard !subject.isEmpty else {
            throw ServiceError(code, "The search needs the parameter 'subject:identifier'")
        }
    }

    /// The parameters in the JSON body of a search by POST.
    package static func parameters(in body: JSONValue) throws(ServiceError) -> [(
        name: String, value: String
    )] {
        let members = body.object?.members ?? []
        let pairs = members.compactMap { member in
            member.value.string.map { (name: member.name, value: $0) }
        }
        guard body.object != nil, pairs.count == members.count else {
            throw ServiceError(
                .badRequest, "The body must be a JSON object whose values are strings")
        }
        return pairs
    }

    /// The parameters for a `self` link, in the national service's order. Like that service's, they are not
    /// percent-encoded; every value has been checked.
    package var text: String {
        var parts = ["subject:identifier=\(NHSNumber.system)|\(subject)"]
        let filters = [
            ("custodian:identifier", PatientShapes.odsSystem, custodians),
            ("type", PointerRules.snomed, types), ("category", PointerRules.snomed, categories),
        ]
        for case (let name, let system, let codes?) in filters {
            let tokens = codes.sorted().map { "\(system)|\($0)" }
            parts.append("\(name)=\(tokens.joined(separator: ","))")
        }
        if isCountOnly { parts.append("_summary=count") }
        return parts.joined(separator: "&")
    }

    /// - Parameter numbers: the subject's current and former NHS numbers.
    package func matches(_ pointer: Pointer, numbers: [String]) -> Bool {
        numbers.contains(pointer.subject) && types?.contains(pointer.type) != false
            && categories?.contains(pointer.category) != false
            && custodians?.contains(pointer.custodian) != false
    }
}
