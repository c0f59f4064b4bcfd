import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// Reports on the index of a plain base or of one partition, and may first start a pass over all its records.
struct ReindexCall: PartitionCall {
    struct Reply: WireValue {
        var isStarted: Bool
        var isComplete: Bool
        var isSearchable: Bool
        var visited: Int
        var records: Int
    }

    static let kind = PartitionCallKind.reindex

    var restarts: Bool

    func run(on service: FHIRService) async throws(FHIRFailure) -> Reply {
        let level = service.records.status.clusterLevel
        if restarts {
            guard service.records.status.supportsDerivedIndex else {
                throw FHIRFailure(
                    503, .transient,
                    "The search index needs cluster level 2 (spinectl upgrade status)")
            }
            let begin = try await service.withView {
                try Reindexing.nextCommand(
                    $0, level: level, zone: service.settings.zone, restart: true)
            }
            if let begin { _ = try await service.submit(begin) }
        }
        return try await service.withView { view in
            let reader = try view.reader
            let pending = try reader.unindexedKeys(prefix: [], oversized: false, limit: 1)
            let isCurrent: Bool =
                try view.partitions == nil
                || view.indexesCurrentParameters() && PartitionLayout.hasCompleteDirectory(reader)
            let isComplete: Bool =
                isCurrent && view.indexState != nil && view.indexState?.cursor == nil
                && pending.isEmpty
                && view.definition?.isOutdated(at: level) != true
                && (view.hasLocalDateTerms || level < .three)
            return Reply(
                isStarted: view.indexState != nil, isComplete: isComplete,
                isSearchable: view.isIndexed, visited: Int(view.indexState?.visited ?? 0),
                records: try reader.range(RangeRequest(range: .everything, countOnly: true)).count)
        }
    }
}

extension ReindexCall {
    func write(to wire: inout ByteWriter) { wire.put(restarts) }

    init(from wire: inout ByteReader) throws {
        self.init(restarts: try wire.take())
    }
}

extension ReindexCall.Reply {
    func write(to wire: inout ByteWriter) {
        wire.put(isStarted, isComplete, isSearchable, visited, records)
    }

    init(from wire: inout ByteReader) throws {
        self.init(
            isStarted: try wire.take(), isComplete: try wire.take(), isSearchable: try wire.take(),
            visited: try wire.take(), records: try wire.take())
    }
}

extension FHIRService {
    /// `$reindex`: POST starts a pass over all records, and both methods report the progress.
    func reindex(_ operation: OperationCall) async throws(FHIRFailure) -> FHIRAnswer {
        try operation.allow(only: [])
        let one = ReindexCall(restarts: operation.request.method == .post)
        let parts: [ReindexCall.Reply] =
            try await settings.partitioned == nil
            ? [one.run(on: self)] : Array(call(one, inEach: partitioned.layout.all).values)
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
            status: one.restarts ? 202 : 200,
            body: ["resourceType": "Parameters", "parameter": progress])
    }
}
