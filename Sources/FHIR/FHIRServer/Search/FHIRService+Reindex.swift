import FHIRDatabase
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
        let progress: JSONValue = [
            ["name": "status", "valueCode": .string(status)],
            ["name": "searchable", "valueBoolean": .bool(parts.allSatisfy(\.isSearchable))],
            ["name": "visited", "valueDecimal": .number("\(visited)")],
            ["name": "records", "valueDecimal": .number("\(records)")],
        ]
        return FHIRAnswer(
            status: restarts ? 202 : 200,
            body: ["resourceType": "Parameters", "parameter": progress])
    }
}
