import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON

/// `Patient/$merge`, its undo, and the review after that (docs/reference/patient-record.md).
extension FHIROperation {
    static let hapiUnmerge = "hapi.fhir.undo-merge"

    static let merges: [FHIROperation] =
        [
            FHIROperation(
                name: "merge", types: ["Patient"], levels: [.type], methods: [.post],
                definition: "http://hl7.org/fhir/OperationDefinition/Patient-merge",
                changesState: true, run: merge),
            FHIROperation(
                name: "merge-review", types: ["Patient"], levels: [.type, .instance],
                methods: [.get],
                definition: "urn:spine:operation:merge-review", run: listReviews),
            FHIROperation(
                name: "merge-reviewed", types: ["Patient"], levels: [.instance], methods: [.post],
                definition: "urn:spine:operation:merge-reviewed", changesState: true, run: endReview
            ),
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
        let (survivor, warnings) = try await pair.merge(override: call.request.mergeOverride)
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

    private static func listReviews(_ service: FHIRService, _ call: OperationCall) async throws
        -> FHIRAnswer
    {
        try call.allow(only: ["page"])
        let page = try await service.db.reviews(of: call.id, page: call.queryItems().last?.value)
        var parameters: [JSONValue] = page.marks.map { parameter(for: $0, asked: call.id) }
        if let next = page.next {
            parameters.append(["name": "next", "valueString": .string(next)])
        }
        return answer(parameters)
    }

    private static func parameter(for mark: RecoveryHold, asked: String?) -> JSONValue {
        let isPending: Bool = mark.mark == .mergePending
        let (patient, record): (String?, String) =
            mark.mark == .mergeWrite
            ? (asked, mark.resource) : (mark.markedPatient, mark.reviewedRecord)
        var parts: [JSONValue] = []
        if let patient { parts.append(["name": "patient", "valueString": .string(patient)]) }
        if !isPending { parts.append(["name": "record", "valueString": .string(record)]) }
        if let since = mark.since {
            parts.append(["name": "merged", "valueInstant": .string("\(since)")])
        }
        parts.append(["name": "separated", "valueInstant": .string("\(mark.time)")])
        return ["name": .string(isPending ? "pending" : "review"), "part": .array(parts)]
    }

    private static func endReview(_ service: FHIRService, _ call: OperationCall) async throws
        -> FHIRAnswer
    {
        try call.allow(only: ["record", "all"])
        let items: [QueryItem] = try call.queryItems()
        let isAll: Bool = items == [QueryItem(name: "all", value: "true")]
        guard isAll || !items.isEmpty && items.allSatisfy({ $0.name == "record" }) else {
            throw FHIRFailure(
                400, .required,
                "$merge-reviewed takes either the parameter 'record', which may be repeated, or all=true"
            )
        }
        let (ended, left) = try await service.db.endReview(
            of: isAll ? nil : items.map(\.value), patient: call.id ?? "")
        return answer([
            ["name": "cleared", "valueInteger": .number("\(ended)")],
            ["name": "remaining", "valueInteger": .number("\(left)")],
        ])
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
        var body = JSONObject(["resourceType": "Parameters"])
        if !parameters.isEmpty { body["parameter"] = .array(parameters) }
        return FHIRAnswer(status: 200, body: .object(body))
    }
}
