import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import ResourceLimits

extension FHIRService {
    private struct Run<Value: Sendable>: Sendable {
        var result: Result<Value, FHIRFailure>
        var revision: Revision
        var missing: Set<PartitionReads.Request>
        var lacksDefinitions: Bool
        var work: Int
    }

    /// Runs `body` on a view of all partitions, again and again until it has had the reply to each of its lookups.
    ///
    /// - Returns: also the revisions of the partitions that were read.
    func acrossPartitions<Value: Sendable>(
        _ options: ViewOptions, _ body: @escaping @Sendable (SearchView) throws -> Value
    ) async throws(FHIRFailure) -> (value: Value, snapshot: PartitionSnapshot) {
        let (base, own) = (try partitioned, settings.partition)
        var (snapshot, options, known) = (snapshot, options, PartitionReads.Known())
        options.revision = options.revision ?? own.flatMap { snapshot.revisions[$0] }
        (known.definitions, known.isPast) = (base.definitions.leased(self), snapshot.isPast)
        let memory = MemoryReservation(.processing, in: settings.memory)
        defer { memory.forceResize(to: 0) }
        var (work, bytes) = (0, 0)
        for _ in 0..<limits.lookupRoundsMax {
            let run = try await run(options, base.layout, known, body)
            if let own {
                (snapshot.revisions[own], options.revision, options.isLinearizable) = (
                    run.revision, run.revision, false
                )
            }
            guard run.lacksDefinitions || !run.missing.isEmpty else {
                return (try run.result.get(), snapshot)
            }
            work += run.work
            guard work <= 4 * limits.search.workMax, bytes <= limits.lookupBytesMax,
                !Task.isCancelled
            else { break }
            if run.lacksDefinitions { known.definitions = try await base.definitions.current(self) }
            bytes += try await fetch(run.missing, into: &known, &snapshot)
            guard memory.resize(to: bytes) else {
                throw FHIRFailure(.unavailable(reason: settings.memory.exhaustedMessage))
            }
        }
        throw FHIRFailure(wrapping: SearchView.tooManyForeign)
    }

    private func run<Value: Sendable>(
        _ options: ViewOptions, _ layout: PartitionLayout, _ known: PartitionReads.Known,
        _ body: @escaping @Sendable (SearchView) throws -> Value
    ) async throws(FHIRFailure) -> Run<Value> {
        @Sendable func run(_ reader: RecordReader?) throws -> Run<Value> {
            let reads = PartitionReads(layout, own: settings.partition, known)
            let view =
                try reader.map {
                    try settings.caches.makeView(
                        $0, at: options.revision, limits: limits.search, zone: settings.zone)
                } ?? SearchView(reads, limits: limits.search, zone: settings.zone)
            view.partitions = reads
            configure(view, options, reader)
            let result: Result<Value, FHIRFailure>
            do { result = .success(try body(view)) } catch  where !(error is RecordReadFailure) {
                result = .failure(FHIRFailure(wrapping: error))
            }
            return Run(
                result: result, revision: view.revision, missing: reads.missing,
                lacksDefinitions: reads.lacksDefinitions, work: view.work)
        }
        if settings.partition != nil {
            return try await withReader(linearizable: options.isLinearizable) { (try run($0), 0) }
        }
        do { return try run(nil) } catch { throw FHIRFailure(wrapping: error) }
    }

    /// - Returns: the bytes that the replies take.
    private func fetch(
        _ missing: Set<PartitionReads.Request>, into known: inout PartitionReads.Known,
        _ snapshot: inout PartitionSnapshot
    ) async throws(FHIRFailure) -> Int {
        var bytes = 0
        for (isNewest, some) in Dictionary(grouping: missing, by: \.isNewest) {
            let requests = Dictionary(grouping: some, by: \.partition)
            let calls: [Int: LookupCall] = requests.mapValues {
                LookupCall(
                    lookups: $0.map(\.lookup),
                    revision: isNewest ? nil : snapshot.revisions[$0[0].partition])
            }
            for (partition, result) in try await call(calls) {
                if !isNewest { snapshot.revisions[partition] = result.revision }
                for (request, reply) in zip(requests[partition] ?? [], result.replies) {
                    known.replies[request] = reply
                    bytes += reply.bytes
                }
            }
        }
        return bytes
    }

    /// The partition that has the key, or else the one that would have its claim.
    func partition(of key: Bytes) async throws(FHIRFailure) -> Int {
        let directory = try partitioned.layout.directory(of: key)
        return directory.isFixed
            ? directory.partition
            : try await withView { try $0.location(of: key)?.partition } ?? directory.partition
    }
}
