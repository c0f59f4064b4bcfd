import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON

/// `Patient/$merge` and its undo (docs/reference/patient-record.md).
extension FHIROperation {
    static let hapiUnmerge = "hapi.fhir.undo-merge"

    static let merges: [FHIROperation] =
        [
            FHIROperation(
                name: "merge", types: ["Patient"], levels: [.type], methods: [.post],
                definition: "http://hl7.org/fhir/OperationDefinition/Patient-merge",
                changesState: true, run: merge)
        ]
        + ["unmerge", hapiUnmerge].map {
            FHIROperation(
                name: $0, types: ["Patient"], levels: [.type], methods: [.post],
                definition: "urn:spine:operation:unmerge", changesState: true, run: unmerge)
        }

    private static func merge(_ service: FHIRService, _ call: OperationCall) async throws
        -> FHIRAnswer
    {
        let pair = try await pair(service, call)
        let (survivor, warnings) = try await pair.merge()
        service.audit?.noteRead(survivor)
        var parameters: [JSONValue] = []
        if case .json(let body) = call.request.body {
            parameters.append(["name": "input", "resource": body])
        }
        parameters.append(outcome(pair, "merged into", warnings))
        parameters.append(["name": "result", "resource": survivor.rendered])
        return answer(parameters)
    }

    private static func unmerge(_ service: FHIRService, _ call: OperationCall) async throws
        -> FHIRAnswer
    {
        let pair = try await pair(service, call)
        let review = try await pair.undo()
        var parameters = [outcome(pair, "separated from", review.warnings)]
        for name in review.written {
            parameters.append(["name": "review", "valueReference": ["reference": .string(name)]])
        }
        for url in review.searches {
            parameters.append(["name": "review-search", "valueUrl": .string(url)])
        }
        return answer(parameters)
    }

    private static func pair(_ service: FHIRService, _ call: OperationCall) async throws
        -> PatientMerge
    {
        let given = try MergeParameters(call)
        return try await PatientMerge(
            given.source, given.target, isPreview: given.isPreview, in: service.db,
            base: call.request.base
        ) {
            try await service.commit($0, call.request).succeeded
        }
    }

    private static func outcome(_ pair: PatientMerge, _ verb: String, _ warnings: [String])
        -> JSONValue
    {
        func issue(_ severity: JSONValue, _ text: String) -> JSONValue {
            ["severity": severity, "code": "informational", "details": ["text": .string(text)]]
        }
        let text =
            pair.isPreview
            ? "Preview only: Patient/\(pair.source) can be \(verb) Patient/\(pair.target)"
            : "Patient/\(pair.source) has been \(verb) Patient/\(pair.target)"
        let issues = [issue("information", text)] + warnings.map { issue("warning", $0) }
        return [
            "name": "outcome",
            "resource": ["resourceType": "OperationOutcome", "issue": .array(issues)],
        ]
    }

    private static func answer(_ parameters: [JSONValue]) -> FHIRAnswer {
        FHIRAnswer(
            status: 200, body: ["resourceType": "Parameters", "parameter": .array(parameters)])
    }
}
