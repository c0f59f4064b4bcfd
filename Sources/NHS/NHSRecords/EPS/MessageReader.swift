import AccessModel
import FHIRCore
import FHIRValidation
import JSON

/// Follows the references within one message, and reports a missing or invalid field by its path.
struct MessageReader {
    let body: JSONValue

    /// The resources of a Bundle's entries.
    func resources(_ type: String) -> [JSONValue] {
        body.items("entry").compactMap { entry in
            guard let resource = entry["resource"], resource.has("resourceType", equalTo: type)
            else { return nil }
            return resource
        }
    }

    /// The resource that a Reference names: one that `owner` contains, or an entry of the Bundle.
    func target(_ reference: JSONValue?, from owner: JSONValue) -> JSONValue? {
        guard let text = reference?["reference"]?.string else { return nil }
        return text.hasPrefix("#")
            ? owner.items("contained").first { $0["id"]?.string == String(text.dropFirst()) }
            : body.items("entry").first { $0["fullUrl"]?.string == text }?["resource"]
    }

    func required<Value>(_ value: Value?, _ path: @autoclosure () -> String) throws(ServiceError)
        -> Value
    {
        guard let value else {
            throw ServiceError(
                .missingValue, "\(path()) is missing, or does not have the right form")
        }
        return value
    }

    /// The value that all the resources have.
    func common<Value: Equatable>(
        _ resources: [JSONValue], _ path: @autoclosure () -> String,
        _ read: (JSONValue) throws(ServiceError) -> Value
    ) throws(ServiceError) -> Value {
        let values: [Value] = try resources.map(read)
        guard values.allSatisfy({ $0 == values.first }) else {
            throw ServiceError(.invalidValue, "Expected the same value everywhere for \(path())")
        }
        return try required(values.first, path())
    }

    func event(among events: [String]) throws(ServiceError) -> String {
        guard body["type"] == "message" else {
            throw ServiceError(.invalidValue, "Bundle.type must be 'message'")
        }
        let code = try required(
            header?["eventCoding"]?["code"]?.string, "MessageHeader.eventCoding")
        guard events.contains(code) else {
            throw ServiceError(
                .invalidValue,
                "MessageHeader.eventCoding.code must be \(events.joined(separator: " or ")) at this path, not \(quoted(code))"
            )
        }
        return code
    }

    var header: JSONValue? { resources("MessageHeader").first }

    /// The ID of a message or an item, in lower case.
    func token(_ text: String?, _ path: String) throws(ServiceError) -> String {
        let text = try required(text, path)
        guard ResourceID.isValid(text) else {
            throw ServiceError(
                .invalidValue, "\(path) must be a UUID, or up to 64 letters, digits, - and .")
        }
        return text.inLowerCase
    }

    /// The message that an amendment replaces.
    func replaced(by element: JSONValue?) throws(ServiceError) -> String? {
        guard let part = element?.part(EPSTerms.url("replacementOf")) else { return nil }
        return try token(part["valueIdentifier"]?["value"]?.string, "replacementOf")
    }

    func prescription(_ identifier: JSONValue?, _ path: String) throws(ServiceError)
        -> PrescriptionID
    {
        let text = try required(identifier?["value"]?.string, path)
        guard identifier?["system"]?.string == EPSTerms.orderNumber else {
            throw ServiceError(
                .invalidValue, "\(path) must have the system \(EPSTerms.orderNumber)")
        }
        guard let id = PrescriptionID(text) else {
            throw PrescriptionID.invalid(text, .failureToProcess)
        }
        return id
    }

    func item(_ request: JSONValue?) throws(ServiceError) -> String {
        try token(EPSTerms.value(EPSTerms.itemNumber, of: request), "The item's identifier")
    }

    func patient(_ reference: JSONValue?, from owner: JSONValue, _ path: String)
        throws(ServiceError) -> String
    {
        let number = try identifier(
            NHSNumber.system, reference, from: owner, "\(path)'s NHS number")
        guard NHSNumber.isValid(number) else {
            throw ServiceError(.failureToProcess, "\(quoted(number)) is not a valid NHS number")
        }
        return number
    }

    /// The ODS code of an Organization, or of a Reference to one.
    func organisation(_ element: JSONValue?, from owner: JSONValue, _ path: String)
        throws(ServiceError) -> String
    {
        let code = try identifier(EPSTerms.ods, element, from: owner, "\(path)'s ODS code")
        guard ServiceGrant.isOrganisation(code) else {
            throw ServiceError(
                .invalidValue, "\(quoted(code)) is not an ODS code of 3 to 10 capitals and digits")
        }
        return code
    }

    /// The ODS code of a PractitionerRole's organisation.
    func employer(_ role: JSONValue?, from owner: JSONValue, _ path: String) throws(ServiceError)
        -> String
    {
        let found = try required(target(role, from: owner), "The PractitionerRole of \(path)")
        return try organisation(found["organization"], from: owner, "\(path).organization")
    }

    /// Sets the issue and the repeat counts from the elements that may carry `EPS-RepeatInformation`.
    func readRepeats(_ elements: [JSONValue], into message: inout PrescriptionMessage)
        throws(ServiceError)
    {
        let parts = elements.compactMap { $0.part(EPSTerms.url("EPS-RepeatInformation")) }
        func counts(_ name: String) throws(ServiceError) -> Set<Int> {
            var found: Set<Int> = []
            for part in parts.compactMap({ $0.part(name) }) {
                found.insert(
                    try repeatCount(part["valueInteger"] ?? part["valueUnsignedInt"], name))
            }
            return found
        }
        let issued = try counts("numberOfRepeatsIssued")
        guard issued.count <= 1 else {
            throw ServiceError(
                .invalidValue, "Expected the same value everywhere for numberOfRepeatsIssued")
        }
        message.issue = issued.first.map { $0 + 1 }
        message.repeats = try counts("numberOfRepeatsAllowed")
    }

    func repeatCount(_ value: JSONValue?, _ name: String) throws(ServiceError) -> Int {
        guard let count = EPSTerms.integer(value), (0..<Prescription.issuesMax).contains(count)
        else {
            throw ServiceError(
                .invalidValue,
                "\(name) must be a whole number from 0 to \(Prescription.issuesMax - 1)")
        }
        return count
    }

    /// A reference may have the identifier, its target may, or both. The sender must not show one value to this server
    /// and another to the pharmacy.
    private func identifier(
        _ system: String, _ reference: JSONValue?, from owner: JSONValue,
        _ path: @autoclosure () -> String
    ) throws(ServiceError) -> String {
        let identifiers: [JSONValue] = [reference, target(reference, from: owner)].flatMap {
            element -> [JSONValue] in
            let given = element?["identifier"]
            return given?.array ?? given.map { [$0] } ?? []
        }
        return try common(identifiers.filter { $0["system"]?.string == system }, path()) {
            identifier throws(ServiceError) in try required(identifier["value"]?.string, path())
        }
    }
}
