import FHIRSearch
import FHIRValidation
import JSON
import Primitives

/// The patient of a message to the Summary Care Record, who is known by the NHS number alone.
package enum SummarySubject {
    /// The id of the patient's DocumentReference, and of their Consent.
    package static func resourceID(_ number: String) -> String { "scr-\(number)" }

    package static func key(_ type: String, _ number: String) -> Bytes {
        Bytes("\(type)/\(resourceID(number))".utf8)
    }

    /// - Parameter source: names the value in errors.
    static func number(_ text: String?, in source: String) throws(ServiceError) -> String {
        guard let text else { throw ServiceError(.missingValue, "NHS number missing in \(source)") }
        guard NHSNumber.isValid(text) else {
            throw ServiceError(
                .invalidValue,
                "Invalid value - \(quoted(text)) in \(source). It must be an NHS number: 10 digits, with a correct check digit"
            )
        }
        return text
    }

    /// The one NHS number among identifiers.
    static func number(among identifiers: [JSONValue], in source: String) throws(ServiceError)
        -> String
    {
        let found = identifiers.filter { $0["system"]?.string == NHSNumber.system }
        guard found.count <= 1 else {
            throw ServiceError(.tooManyValues, "There is more than one NHS number in \(source)")
        }
        return try number(found.first?["value"]?.string, in: source)
    }

    /// Rejects a message that mentions a second patient.
    ///
    /// - Parameter ids: the Patient ids by which the message may refer to its own.
    static func requireOnly(_ number: String, ids: Set<String>, in message: JSONValue)
        throws(ServiceError)
    {
        let mentions = PatientMentions(in: message.object ?? JSONObject())
        let others = mentions.numbers.union(mentions.ids.subtracting(ids)).subtracting([number])
        guard let other = others.min() else { return }
        throw ServiceError(
            .invalidValue,
            "The message is about \(number), but also refers to the patient \(quoted(other))")
    }

    static func identifier(_ number: String) -> JSONValue {
        ["system": .string(NHSNumber.system), "value": .string(number)]
    }

    static func reference(_ number: String) -> JSONValue {
        ["type": "Patient", "identifier": identifier(number)]
    }

    static func isReference(_ reference: JSONValue?, to number: String) -> Bool {
        identifier(number).isEquivalent(to: reference?["identifier"])
    }

    /// For a resource of this API that somebody has changed at `/fhir`.
    static func damage(_ type: String, _ number: String, _ cause: String) -> ServiceError {
        ServiceError(
            .internalError,
            "The stored \(type)/\(resourceID(number)) was changed outside this API: \(cause). An administrator must revert or delete it"
        )
    }
}
