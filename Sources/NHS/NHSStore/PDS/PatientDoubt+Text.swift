import FHIRServer

extension PatientDoubt {
    /// With it, a prescriber or a summary's author overrides a mismatch for one request. Its value is the reason.
    package static let header = "X-Confirm-Patient"
    /// For a refusal that the header would prevent.
    package static let advice =
        "If PDS is wrong, repeat the request with the reason in the header \(header)"

    /// It has none of PDS's values, and does not say which of them differ.
    ///
    /// - Parameter source: such as "the order".
    package func text(about source: String) -> String {
        switch self {
        case .mismatch:
            "The patient's details in \(source) do not match PDS's record of the NHS number, so it may be about another person. Confirm who the patient is, and correct \(source) or PDS"
        case .possibleTwin:
            "The patient's given name in \(source) is not in PDS's record of the NHS number, which may be a twin's. Confirm who the patient is"
        case .hidden:
            "The patient's details in \(source) were not compared with PDS, because the record is very restricted. Confirm the NHS number"
        }
    }
}
