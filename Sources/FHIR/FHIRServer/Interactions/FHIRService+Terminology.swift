import AccessModel
import FHIRDatabase
import FHIRSearch
import FHIRTerminology
import JSON

extension FHIROperation {
    static let terminology: [FHIROperation] = [
        FHIROperation(.expand, "ValueSet", "expand"),
        FHIROperation(.validateInValueSet, "ValueSet", "validate-code"),
        FHIROperation(.validateInCodeSystem, "CodeSystem", "validate-code"),
        FHIROperation(.lookup, "CodeSystem", "lookup", levels: [.type]),
        FHIROperation(.subsumes, "CodeSystem", "subsumes"),
        FHIROperation(.translate, "ConceptMap", "translate"),
    ]

    private init(
        _ operation: TerminologyOperation, _ type: String, _ name: String,
        levels: Set<Level> = [.type, .instance]
    ) {
        self.init(
            name: name, types: [type], levels: levels, definition: "\(Self.r4)\(type)-\(name)"
        ) {
            FHIRAnswer(status: 200, body: try await $0.perform(operation, $1))
        }
    }
}

extension FHIRService {
    private struct TooLong: Error {}

    /// The concepts and rules that an operation may examine on an event loop.
    private static let briefStepsMax: Int = 500

    fileprivate func perform(_ operation: TerminologyOperation, _ call: OperationCall)
        async throws(FHIRFailure)
        -> JSONValue
    {
        @Sendable func result(_ terminology: Terminology, _ instance: JSONValue?) throws
            -> JSONValue
        {
            try terminology.perform(
                operation, OperationParameters(call.parameters), instance: instance,
                acceptLanguage: call.request.acceptLanguage,
                timestamp: operation == .expand ? Self.instantNow : "")
        }
        let isBrief: Bool =
            operation != .expand && operation != .translate && call.id == nil
            && !call.parameters.contains { $0.value["resourceType"] != nil }
        if isBrief {
            let brief: JSONValue? = try await db.withBriefAuditedView(base: call.request.base) {
                view in
                var (terminology, steps): (Terminology, Int) = (try view.terminology(), 0)
                let charge: (Int) throws -> Void = terminology.charge
                terminology.charge = {
                    steps += $0
                    guard steps <= Self.briefStepsMax else { throw TooLong() }
                    try charge($0)
                }
                do { return try result(terminology, nil) } catch is TooLong { return nil }
            }
            if let brief { return brief }
        }
        return try await db.withAuditedView(base: call.request.base, for: .read) { view in
            try result(view.terminology(), call.id == nil ? nil : call.instance(in: view).rendered)
        }
    }
}
