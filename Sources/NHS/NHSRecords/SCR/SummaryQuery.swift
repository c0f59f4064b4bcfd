import FHIRValidation

/// The parameters of the Summary Care Record's two reads.
package enum SummaryQuery {
    package typealias Parameters = [(name: String, value: String)]

    /// The optional parameters of `GET /DocumentReference`, each with its only value.
    package static let fixed: Parameters = [
        ("type", "\(Summary.snomed)|\(Summary.typeCode)"), ("_sort", "date"), ("_count", "1"),
    ]

    /// `GET /DocumentReference`.
    ///
    /// - Returns: the NHS number.
    package static func latest(_ parameters: Parameters) throws(ServiceError) -> String {
        let values = try values(parameters, allowed: ["patient"] + fixed.map(\.name))
        for (name, only) in fixed {
            guard let value = values[name], value != only else { continue }
            throw ServiceError(
                .invalidParameter,
                "Invalid value - \(quoted(value)) in parameter '\(name)'. It must be \(only)")
        }
        return try number("patient", in: values)
    }

    /// `GET /Bundle`.
    package static func summary(_ parameters: Parameters) throws(ServiceError) -> (
        nhsNumber: String, id: String
    ) {
        let (id, subject) = ("composition.identifier", "composition.subject:Patient.identifier")
        let values = try values(parameters, allowed: [id, subject])
        return (
            try number(subject, in: values), try Summary.uuid(values[id], in: "parameter '\(id)'")
        )
    }

    private static func values(_ parameters: Parameters, allowed: [String]) throws(ServiceError)
        -> [String: String]
    {
        var values: [String: String] = [:]
        for (name, value) in parameters {
            guard allowed.contains(name) else {
                throw ServiceError(
                    .invalidParameter,
                    "Unknown parameter \(quoted(name)). This request takes \(allowed.joined(separator: ", "))"
                )
            }
            guard values.updateValue(value, forKey: name) == nil else {
                throw ServiceError(.invalidParameter, "The parameter '\(name)' is repeated")
            }
        }
        return values
    }

    private static func number(_ name: String, in values: [String: String]) throws(ServiceError)
        -> String
    {
        let prefix = NHSNumber.system + "|"
        guard values[name]?.hasPrefix(prefix) != false else {
            throw ServiceError(
                .invalidParameter, "The parameter '\(name)' must be \(prefix) and an NHS number")
        }
        return try SummarySubject.number(
            values[name].map { String($0.dropFirst(prefix.count)) }, in: "parameter '\(name)'")
    }
}
