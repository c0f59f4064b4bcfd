import FHIRSearch
import Primitives
import RecordModel

extension Database {
    private static let concurrentCallsMax = 32

    /// Whether a view leaves the calling task's thread free.
    package var runsViewsOnReadThreads: Bool { hasWholeViews }

    /// Throws in a plain base.
    package var partitioned: PartitionedBase {
        get throws(FHIRFailure) {
            guard let base = settings.partitioned else {
                throw FHIRFailure(.fault, .exception, "The base is not partitioned")
            }
            return base
        }
    }

    @_semantics("optimize.sil.specialize.generic.never")
    func call<Call: PartitionCall>(
        _ call: Call, in partition: Int, at snapshot: PartitionSnapshot = PartitionSnapshot()
    ) async throws(FHIRFailure)
        -> Call.Reply
    {
        guard let base = settings.partitioned else { return try await replica.run(call) }
        var reason = "no member serves it"
        for confirming in [false, true] {
            switch await base.locate(partition, confirming, for: Call.kind) {
            case .here(let records, let caches):
                return try await Partition(
                    db: self, number: partition, records: records, caches: caches,
                    snapshot: snapshot
                ).run(call)
            case .elsewhere(let members):
                let remote = RemotePartition(
                    base: settings.mount, incarnation: base.incarnation, number: partition,
                    members: members, isMetered: clusterLevel >= .six)
                if let reply = try await remote.send(call, for: access, at: snapshot) {
                    return reply
                }
            case .unavailable(let cause): reason = cause
            }
        }
        throw .unavailable(partition: partition, of: settings.mount, reason)
    }

    /// Makes the calls concurrently, and fails if one does.
    @_semantics("optimize.sil.specialize.generic.never")
    func call<Call: PartitionCall>(
        _ calls: [Int: Call], at snapshot: PartitionSnapshot = PartitionSnapshot()
    ) async throws(FHIRFailure) -> [Int: Call
        .Reply]
    {
        if calls.count == 1, let (partition, only) = calls.first {
            return [partition: try await call(only, in: partition, at: snapshot)]
        }
        guard !calls.isEmpty else { return [:] }
        do {
            return try await withThrowingTaskGroup(of: (Int, Call.Reply).self) { group in
                var replies: [Int: Call.Reply] = [:]
                for (number, (partition, one)) in calls.enumerated() {
                    if number >= Self.concurrentCallsMax, let done = try await group.next() {
                        replies.updateValue(done.1, forKey: done.0)
                    }
                    group.addTask {
                        let reply = try await call(one, in: partition, at: snapshot)
                        return (partition, reply)
                    }
                }
                for try await done in group { replies.updateValue(done.1, forKey: done.0) }
                return replies
            }
        } catch {
            throw FHIRFailure(wrapping: error)
        }
    }

    func call<Call: PartitionCall>(_ one: Call, inEach partitions: some Sequence<Int>)
        async throws(FHIRFailure) -> [Int: Call.Reply]
    {
        try await call(Dictionary(uniqueKeysWithValues: partitions.map { ($0, one) }))
    }

    /// The partition that has the key, or else the one that would have its claim.
    func partition(of key: Bytes) async throws(FHIRFailure) -> Int {
        guard layout.count > 1 else { return PartitionLayout.first }
        let directory = layout.directory(of: key)
        return directory.isFixed
            ? directory.partition
            : try await withView { try $0.location(of: key)?.partition } ?? directory.partition
    }

    /// Of all partitions, in their order.
    func currentRevisions() async throws(FHIRFailure) -> [Revision] {
        try await call(LookupCall(lookups: []), inEach: layout.all).sorted {
            $0.key < $1.key
        }.map(\.value.revision)
    }

    func outlastDefinitionLeases() async {
        // Cancellation means that nobody waits for the response.
        try? await Task.sleep(for: definitionLease?.lease ?? .zero)
    }

    /// Applies transactions that precede a request's own, so an unknown outcome is harmless.
    ///
    /// - Returns: the partitions in which a compare has failed.
    @discardableResult func prepare(_ txns: [Int: TxnRequest]) async throws(FHIRFailure) -> [Int] {
        do {
            return try await call(txns.mapValues { WriteCall(txn: $0) }).filter {
                !$1.result.succeeded
            }.map(\.key)
        } catch {
            throw error.kind == .outcomeUnknown
                ? FHIRFailure(.unavailable(reason: "a partition did not respond in time")) : error
        }
    }
}
