import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// Reports on the index of a plain base or of one partition, and may first start a pass over all its records.
struct ReindexCall: PartitionCall {
    static let kind = PartitionCallKind.reindex

    var restarts: Bool

    func run(on partition: Partition) async throws(FHIRFailure) -> IndexProgress {
        let level = partition.records.status.clusterLevel
        if restarts {
            guard partition.records.status.supportsDerivedIndex else {
                throw FHIRFailure(
                    503, .transient,
                    "The search index needs cluster level 2 (spinectl upgrade status)")
            }
            let begin = try await partition.withView {
                try Reindexing.nextCommand(
                    $0, level: level, zone: partition.db.settings.zone, restart: true)
            }
            if let begin { _ = try await partition.submit(begin) }
        }
        return try await partition.withView { view in
            let reader = try view.reader
            let pending = try reader.unindexedKeys(prefix: [], oversized: false, limit: 1)
            let isCurrent: Bool =
                try view.isIndexed && pending.isEmpty && view.indexesCurrentParameters()
                && (view.partitions == nil || PartitionLayout.hasCompleteDirectory(reader))
            let isComplete: Bool =
                isCurrent && view.indexState != nil && view.indexState?.cursor == nil
                && view.definition?.isOutdated(at: level) != true
                && (view.hasLocalDateTerms || level < .three)
            let ranges: [KeyRange] =
                view.definition?.visitedTypes?.map { .prefix(Bytes("\($0)/".utf8)) } ?? [
                    .everything
                ]
            let counts: [Int] = try ranges.map {
                try reader.range(RangeRequest(range: $0, countOnly: true)).count
            }
            return IndexProgress(
                isStarted: view.indexState != nil, isComplete: isComplete,
                isSearchable: view.isIndexed, visited: Int(view.indexState?.visited ?? 0),
                records: counts.reduce(0, +))
        }
    }
}

extension ReindexCall {
    func write(to wire: inout ByteWriter) { wire.put(restarts) }

    init(from wire: inout ByteReader) throws {
        self.init(restarts: try wire.take())
    }
}

extension IndexProgress {
    func write(to wire: inout ByteWriter) {
        wire.put(isStarted, isComplete, isSearchable, visited, records)
    }

    init(from wire: inout ByteReader) throws {
        self.init(
            isStarted: try wire.take(), isComplete: try wire.take(), isSearchable: try wire.take(),
            visited: try wire.take(), records: try wire.take())
    }
}

/// The state of the index in one Raft group.
package struct IndexProgress: WireValue {
    package var isStarted: Bool
    package var isComplete: Bool
    package var isSearchable: Bool
    package var visited: Int
    /// Of the types that the current or last pass visits.
    package var records: Int
}

extension Database {
    package func indexProgress(restarting: Bool) async throws(FHIRFailure) -> [IndexProgress] {
        Array(try await call(ReindexCall(restarts: restarting), inEach: layout.all).values)
    }
}
