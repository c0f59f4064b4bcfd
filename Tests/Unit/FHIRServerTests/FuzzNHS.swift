import AccessModel
import FHIRSearch
import FHIRValidation
import JSON
import NHSRecords

/// The fuzz entry point, for a JSON array of a request body and a stored Patient. The body is tried as a PDS patch, a
/// new patient, a search and a pointer. Nothing may trap.
///
/// - Returns: the property that does not hold, and whether any of them accepted the body.
func fuzzNHS(_ bytes: [UInt8]) -> (broken: String?, isAccepted: Bool) {
    guard let pair = (try? JSONParser.parse(bytes))?.array, pair.count == 2,
        let stored = pair[1].object
    else { return (nil, false) }
    var ids = 0
    let context = UpdateContext(now: 1_750_000_000_000_000, isByPatient: bytes.count % 7 == 0) {
        ids += 1
        return "NEW\(ids)"
    }
    func isValid(_ resource: JSONValue) -> Bool {
        !ResourceValidator().validate(resource).issues.contains { $0.severity == .error }
    }
    let hidden = PatientView.resource(stored, version: 1, confidentiality: .restricted)
    for field in ["address", "telecom", "contact", "generalPractitioner", "managingOrganization"]
    where hidden[field] != nil {
        return ("a restricted patient shows no \(field)", false)
    }
    if let indexed = CompactJSON(pair[1].serialized()),
        let text = PatientView.text(ofUnrestricted: indexed, version: 1),
        text
            != PatientView.resource(stored, version: 1, confidentiality: .unrestricted).serialized()
    {
        return ("a spliced view equals the tree's", false)
    }
    _ = RelatedPersonView.resource(.object(stored), number: nil)
    _ = try? PatientView.successor(of: stored)
    let repeated = PatientEvent.all(
        id: "9990000018", previous: stored, written: stored, latest: stored)
    guard repeated.allSatisfy({ $0 == .recordChange }) else {
        return ("an unchanged patient has no event but a record change", false)
    }
    if let subscription = try? EventSubscription(submitted: pair[0], id: nil) {
        let isOwnDuplicate = subscription.resource.object.map(subscription.overlaps) == true
        return (isOwnDuplicate ? nil : "a subscription overlaps itself", true)
    }

    if let updated = try? PatientUpdate.apply(
        PatientPatch(pair[0]), to: stored, version: 1, context)
    {
        for field in ["id", "identifier", "meta", "link", "maritalStatus"]
        where updated[field] != stored[field] {
            return ("an update keeps \(field)", true)
        }
        return (
            !isValid(pair[1]) || isValid(updated) ? nil : "an update keeps a patient valid", true
        )
    }
    if let created = try? PatientUpdate.create(pair[0], context) {
        let patient = PatientUpdate.numbered(created.patient, "9990000018")
        guard let check = DuplicateCheck(patient), let tree = patient.object,
            check.isDuplicate(Demographics(tree), survivor: Demographics(tree))
        else { return ("a new patient is a duplicate of itself", true) }
        return (isValid(patient) ? nil : "a new patient is valid", true)
    }
    if let parameters = try? PointerQuery.parameters(in: pair[0]) {
        if (try? PointerQuery(parameters, side: .consumer, code: .badRequest)) != nil {
            return (nil, true)
        }
        guard let query = try? PatientQuery(parameters) else { return (nil, false) }
        let score = query.trace.score(of: Demographics(stored), at: context.now) ?? 1
        return (score > 0 && score <= 1 ? nil : "a score is above 0 and at most 1", true)
    }
    guard let pointer = try? Pointer(submitted: pair[0]) else { return (nil, false) }
    let kept = Pointer(
        stored: pointer.created(id: pointer.custodian + "-1", date: "2025-01-01T00:00:00Z"))
    return (kept?.subject == pointer.subject ? nil : "a stored pointer is a pointer", true)
}
