import FHIRValidation
import JSON
import NHSRecords

/// The fuzz entry point for the Summary Care Record. The JSON is tried as an upload, a permission, an alert, a query and
/// a stored resource. Nothing may trap.
///
/// - Returns: the property that does not hold, and whether any of them accepted it.
func fuzzSCR(_ bytes: [UInt8]) -> (broken: String?, isAccepted: Bool) {
    guard let body = try? JSONParser.parse(bytes) else { return (nil, false) }
    if let summary = try? Summary(submitted: body) { return (brokenProperty(of: summary), true) }
    if let (number, permission) = try? SummaryPermission.requested(in: body) {
        let consent = permission.consent(of: number, date: summaryDate)
        guard isValidResource(consent) else { return ("a stored permission is valid FHIR", true) }
        let stored = try? SummaryPermission(consent: consent, of: number)
        return (stored == permission ? nil : "a stored permission reads back", true)
    }
    if let alert = try? PrivacyAlert(submitted: body) {
        return (NHSNumber.isValid(alert.nhsNumber) ? nil : "an alert has a patient", true)
    }
    let parameters = (body.object?.members ?? []).map { ($0.name, $0.value.string ?? "") }
    if let number = (try? SummaryQuery.latest(parameters))
        ?? (try? SummaryQuery.summary(parameters))?.nhsNumber
    {
        return (NHSNumber.isValid(number) ? nil : "a query has a patient", true)
    }
    let number = "9990000018"
    _ = try? SummaryPermission(consent: body, of: number)
    guard let summary = try? SummaryDocument(stored: body, of: number).summary() else {
        return (nil, false)
    }
    return (summary.nhsNumber == number ? nil : "a stored summary is its patient's", true)
}

private let summaryDate = "2025-01-01T00:00:00Z"

private func isValidResource(_ resource: JSONValue) -> Bool {
    !ResourceValidator().validate(resource).issues.contains { $0.severity == .error }
}

private func brokenProperty(of summary: Summary) -> String? {
    let stored = SummaryDocument.resource(for: summary, date: summaryDate)
    guard isValidResource(stored) else { return "a stored summary is valid FHIR" }
    let read = try? SummaryDocument(stored: stored, of: summary.nhsNumber).summary()
    guard read?.bundle.serialized() == summary.bundle.serialized() else {
        return "a stored summary reads back"
    }

    let other = summary.nhsNumber == "9990000018" ? "9990000026" : "9990000018"
    let subject: JSONValue = [
        "identifier": ["system": .string(NHSNumber.system), "value": .string(other)]
    ]
    for resource in [stored, stored.with("subject", subject)]
    where (try? SummaryDocument(stored: resource, of: other).summary()) != nil {
        return "a summary is never served for another patient"
    }
    return nil
}
