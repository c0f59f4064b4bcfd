import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRValidation
import JSON
import RecordModel

extension FHIRService {
    /// `Patient/$match`.
    func match(_ call: OperationCall) async throws -> FHIRAnswer {
        try call.allow(only: ["resource", "onlyCertainMatches", "count"])
        var options = call
        options.parameters.removeAll { $0.name == "resource" }
        let items = try options.queryItems()
        guard let sent = call.values("resource").first,
            Set(call.parameters.map(\.name)).count == call.parameters.count,
            let onlyCertain = Bool(
                items.first { $0.name == "onlyCertainMatches" }?.value ?? "false"),
            let count = Int(
                items.first { $0.name == "count" }?.value ?? "\(limits.pageEntriesDefault)"),
            count > 0
        else {
            throw FHIRFailure(
                400, .value,
                "$match takes one Patient as 'resource', and optionally one boolean 'onlyCertainMatches' and one 'count' of 1 or more"
            )
        }
        let patient = try KeptResource.checked(sent, type: "Patient")
        // The Patient need not be valid, but a detail that cannot be read would not count against a match.
        if let fault = Validation.validator.validate(
            sent, warnings: false, budget: Validation(db).budget
        ).errors.first(
            where: { [.structure, .tooCostly].contains($0.code) })
        {
            throw FHIRFailure(400, .structure, "\(fault.location): \(fault.message)")
        }
        let (match, base) = (try PatientMatch(patient), call.request.base)
        var result: FHIRAnswer = try await db.withAuditedView(base: base) { view in
            let found = try view.candidates(
                of: match, onlyCertain: onlyCertain, count: min(count, limits.pageEntriesMax))
            var answer = FHIRAnswer(status: 200)
            if view.hasWithheld {
                answer.warning = HoldScreen.notice
            } else if match.hasMistypedNumber {
                answer.warning =
                    "The NHS number is mistyped: it needs ten digits, with a correct check digit"
            }
            var entries: [JSONValue] = []
            for candidate in found.first {
                answer.count(candidate.patient)
                entries.append(Self.entry(candidate, base: base))
            }
            if view.hasWithheld {
                entries.append(Self.outcomeEntry(HoldScreen.notice, .incomplete))
            }
            var bundle = JSONObject([
                "resourceType": "Bundle", "type": "searchset", "total": .number("\(found.total)"),
            ])
            if !entries.isEmpty { bundle["entry"] = .array(entries) }
            answer.body = .object(bundle)
            return answer
        }
        guard var bundle = result.body?.object, var entries = bundle["entry"]?.array else {
            return result
        }
        let notices: [[RecoveryHold.Reason]] = await db.notices(
            on: entries.map { $0["resource"]?.object.map(Database.patients(of:)) ?? [] })
        for (number, own) in notices.enumerated() where !own.isEmpty {
            var entry: JSONObject = entries[number].object ?? JSONObject()
            entry["resource"] = entry["resource"]?.object.map {
                .object(RecoveryHold.tagging($0, with: own))
            }
            entries[number] = .object(entry)
        }
        bundle["entry"] = .array(entries)
        result.body = .object(bundle)
        return result
    }

    private static func entry(_ candidate: PatientMatch.Candidate, base: String) -> JSONValue {
        let grade: JSONValue = [
            "url": "http://hl7.org/fhir/StructureDefinition/match-grade",
            "valueCode": .string(candidate.grade.rawValue),
        ]
        let score = (candidate.score * 1_000).rounded() / 1_000
        return [
            "fullUrl": .string("\(base)/Patient/\(candidate.patient.key.id)"),
            "resource": candidate.patient.rendered,
            "search": ["extension": [grade], "mode": "match", "score": .number("\(score)")],
        ]
    }
}
