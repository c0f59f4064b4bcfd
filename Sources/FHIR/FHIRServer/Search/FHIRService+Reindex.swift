import FHIRDatabase
import FHIRSearch
import JSON

extension FHIRService {
    /// `$reindex`: POST starts a pass over all records, and both methods report the progress.
    func reindex(_ operation: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        try operation.allow(only: [])
        let restarts = operation.request.method == .post
        let parts = try await db.indexProgress(restarting: restarts)
        let status =
            parts.allSatisfy(\.isComplete)
            ? "complete" : parts.contains(where: \.isStarted) ? "in-progress" : "not-started"
        let (visited, records): (Int, Int) = (
            parts.map(\.visited).reduce(0, +), parts.map(\.records).reduce(0, +)
        )
        var progress: [JSONValue] = [
            ["name": "status", "valueCode": .string(status)],
            ["name": "searchable", "valueBoolean": .bool(parts.allSatisfy(\.isSearchable))],
            ["name": "visited", "valueDecimal": .number("\(visited)")],
            ["name": "records", "valueDecimal": .number("\(records)")],
        ]
        if parts.contains(where: \.isCounting) {
            progress.append(["name": "counting", "valueBoolean": .bool(true)])
        }
        if case let restored = parts.compactMap(\.verification), !restored.isEmpty {
            let repaired: Int = restored.map(\.repaired).reduce(0, +)
            progress.append([
                "name": "verified", "valueBoolean": .bool(restored.allSatisfy(\.isFinished)),
            ])
            progress.append(["name": "repaired", "valueDecimal": .number("\(repaired)")])
        }
        if parts.allSatisfy(\.isSearchable) {
            for fault in try await db.withAuditedView({ try $0.parameterFaults() }) {
                progress.append(["name": "faulty-parameter", "valueString": .string(fault)])
            }
            for name in try await db.withAuditedView({ try $0.unindexedParameters().names.sorted() }
            ) {
                progress.append(["name": "unindexed-parameter", "valueString": .string(name)])
            }
        }
        return FHIRAnswer(
            status: restarts ? 202 : 200,
            body: ["resourceType": "Parameters", "parameter": .array(progress)])
    }
}
