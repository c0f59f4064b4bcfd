import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore
import Synchronization

/// Reports on the index of a plain base or of one partition, and may first start a pass over all its records.
struct ReindexCall: PartitionCall {
    static let kind = PartitionCallKind.reindex
    /// Of about 1,024 records each, over all partitions. A replica remembers what it has counted.
    private static let countingStepsMax = 64

    var restarts: Bool

    func run(on partition: Partition) async throws(FHIRFailure) -> IndexProgress {
        if restarts {
            let begin = try await partition.withView {
                try Reindexing.nextCommand(
                    $0, zone: partition.db.settings.zone, restart: true)
            }
            if let begin { _ = try await partition.submit(begin) }
        }
        let steps = max(8, Self.countingStepsMax / partition.db.layout.all.count)
        return try await partition.withView { view in
            let reader = try view.reader
            let pending = try reader.unindexedKeys(limit: 1)
            let isCurrent: Bool =
                try view.isIndexed && pending.isEmpty && view.indexesCurrentParameters()
                && view.hasCompleteDirectory()
            let isComplete: Bool =
                isCurrent && view.indexState?.cursor == nil && view.hasLocalDateTerms
            let ranges: [KeyRange] =
                view.definition?.visitedTypes?.map { .prefix(Bytes("\($0)/".utf8)) } ?? [
                    .everything
                ]
            let counts = try ranges.map {
                try Self.count($0, in: reader, stepsMax: steps)
            }
            let visited = view.definition == nil ? 0 : Int(view.indexState?.visited ?? 0)
            let (counted, isPartial) = (
                counts.map(\.records).reduce(0, +), counts.contains(where: \.isPartial)
            )
            // Clients divide `visited` by `records`, so an unfinished pass must not read as 100%.
            let least = visited + (view.indexState?.cursor == nil ? 0 : 1)
            return IndexProgress(
                isStarted: view.definition != nil, isComplete: isComplete,
                isSearchable: view.isIndexed, visited: visited,
                records: isPartial ? max(counted, least) : counted, isCounting: isPartial,
                verification: view.indexState?.verification.map {
                    .init(isFinished: $0.cursor == nil, repaired: Int(clamping: $0.repaired))
                })
        }
    }

    private static func count(_ range: KeyRange, in reader: RecordReader, stepsMax: Int) throws
        -> (records: Int, isPartial: Bool)
    {
        let steps = Atomic(0)
        var limited = reader
        limited.isAwaited = {
            steps.add(1, ordering: .relaxed).newValue <= stepsMax && reader.isAwaited?() != false
        }
        let records = try limited.range(RangeRequest(range: range, countOnly: true)).count
        return (records, steps.load(ordering: .relaxed) > stepsMax)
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
        if isCounting || verification != nil { wire.put(isCounting) }
        if let verification { wire.put(verification.isFinished, verification.repaired) }
    }

    init(from wire: inout ByteReader) throws {
        self.init(
            isStarted: try wire.take(), isComplete: try wire.take(), isSearchable: try wire.take(),
            visited: try wire.take(), records: try wire.take(),
            isCounting: try wire.remaining > 0 && Bool(from: &wire))
        if wire.remaining > 0 {
            verification = Verification(isFinished: try wire.take(), repaired: try wire.take())
        }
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
    /// `records` may be too low.
    package var isCounting: Bool
    /// Of an index that a restore took from a recovery point.
    package var verification: Verification?

    package struct Verification: Sendable {
        package var isFinished: Bool
        package var repaired: Int
    }
}

extension Database {
    package func indexProgress(restarting: Bool) async throws(FHIRFailure) -> [IndexProgress] {
        Array(try await call(ReindexCall(restarts: restarting), inEach: layout.all).values)
    }
}
