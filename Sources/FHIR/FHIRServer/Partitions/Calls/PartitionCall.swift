import FHIRSearch
import Primitives
import RPC
import RecordModel

/// Work that runs on a replica of one partition, in this process or on another member.
protocol PartitionCall: WireValue {
    associatedtype Reply: WireValue
    static var kind: PartitionCallKind { get }
    func run(on partition: FHIRService) async throws -> Reply
}

enum PartitionCallKind: Int {
    case lookups = 1
    case search, history, write, expunge, scan, definitions, reindex, publish
    case startExport, exportJob, exportChunk, cancelExport

    fileprivate var type: any PartitionCall.Type {
        switch self {
        case .lookups: LookupCall.self
        case .search: SearchCall.self
        case .history: HistoryCall.self
        case .write: WriteCall.self
        case .expunge: ExpungeCall.self
        case .scan: ScanCall.self
        case .definitions: DefinitionsCall.self
        case .reindex: ReindexCall.self
        case .publish: PublishCall.self
        case .startExport: StartExportCall.self
        case .exportJob: ExportJobCall.self
        case .exportChunk: ExportChunkCall.self
        case .cancelExport: CancelExportCall.self
        }
    }

    fileprivate var mayRepeat: Bool { self != .write && self != .expunge }
}

extension FHIRService {
    private static let concurrentCallsMax = 32

    /// Throws in a plain base.
    var partitioned: PartitionedBase {
        get throws(FHIRFailure) {
            guard let base = settings.partitioned else {
                throw FHIRFailure(500, .exception, "The base is not partitioned")
            }
            return base
        }
    }

    /// Reads and writes its own partition as if that were the whole base.
    var alone: FHIRService {
        var service = self
        service.settings.partitioned = nil
        return service
    }

    func call<Call: PartitionCall>(_ call: Call, in partition: Int) async throws(FHIRFailure)
        -> Call.Reply
    {
        let base = try partitioned
        var reason = "no member serves it"
        for confirming in [false, true] {
            switch await base.locate(partition, confirming) {
            case .here(let records, let caches):
                return try await run(call, in: partition, records, caches)
            case .elsewhere(let members):
                if let reply = try await send(call, partition, to: members) { return reply }
            case .unavailable(let cause): reason = cause
            }
        }
        throw FHIRFailure(
            .unavailable(reason: "partition \(settings.mount).\(partition): \(reason)"))
    }

    /// Makes the calls concurrently, and fails if one does.
    func call<Call: PartitionCall>(_ calls: [Int: Call]) async throws(FHIRFailure) -> [Int: Call
        .Reply]
    {
        if calls.count == 1, let (partition, only) = calls.first {
            return [partition: try await call(only, in: partition)]
        }
        guard !calls.isEmpty else { return [:] }
        do {
            return try await withThrowingTaskGroup(of: (Int, Call.Reply).self) { group in
                var replies: [Int: Call.Reply] = [:]
                for (number, (partition, one)) in calls.enumerated() {
                    if number >= Self.concurrentCallsMax, let done = try await group.next() {
                        replies.updateValue(done.1, forKey: done.0)
                    }
                    group.addTask { (partition, try await call(one, in: partition)) }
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

    fileprivate func run<Call: PartitionCall>(
        _ call: Call, in partition: Int, _ records: any RecordService, _ caches: FHIRCaches
    ) async throws(FHIRFailure) -> Call.Reply {
        var service = self
        (service.records, service.settings.caches, service.settings.partition) = (
            records, caches, partition
        )
        // The caller audits what it discloses.
        service.audit = nil
        do { return try await call.run(on: service) } catch {
            var failure = FHIRFailure(wrapping: error)
            if failure.isStoreUnavailable, !failure.diagnostics.contains("partition ") {
                failure.diagnostics += " (partition \(settings.mount).\(partition))"
            }
            throw failure
        }
    }

    /// - Returns: nil if no member has served the call, and it may be sent again.
    private func send<Call: PartitionCall>(
        _ call: Call, _ partition: Int, to members: [PartitionedBase.Connection]
    ) async throws(FHIRFailure) -> Call.Reply? {
        var wire = ByteWriter()
        wire.put(
            settings.mount, Int(truncatingIfNeeded: try partitioned.incarnation), partition, access,
            snapshot, Call.kind.rawValue, call)
        let request = wire.bytes
        let outcome = await Failover.run(over: members) { member throws(RPCClientError) in
            try await member(request)
        } decide: {
            Call.kind.mayRepeat || !$0.wasSent
                || [.notFound, .unimplemented].contains($0.status.code) ? .nextMember : .giveUp
        }
        switch outcome {
        case .unserved: return nil
        case .failed(let error):
            throw FHIRFailure(
                .outcomeUnknown(reason: "partition \(settings.mount).\(partition): \(error)"))
        case .served(let bytes):
            var reply = ByteReader(bytes)
            do {
                guard try Bool(from: &reply) else { throw try FHIRFailure(from: &reply) }
                return try Call.Reply(from: &reply)
            } catch {
                if let failure = error as? FHIRFailure { throw failure }
                let reason =
                    "the reply of partition \(settings.mount).\(partition) cannot be decoded: \(error)"
                throw Call.kind.mayRepeat
                    ? FHIRFailure(500, .exception, reason)
                    : FHIRFailure(.outcomeUnknown(reason: reason))
            }
        }
    }
}

/// Serves another member's call. That member has checked the caller's credentials.
///
/// - Parameter settings: of the built-in base.
/// - Returns: nil if this member has no replica of the partition, and has done nothing.
package func servePartitionCall(
    _ request: Bytes, among bases: any FHIRBaseDirectory, settings: FHIRServerSettings
) async throws -> Bytes? {
    var wire = ByteReader(request)
    let (name, incarnation, partition): (String, Int, Int) = try (
        wire.take(), wire.take(), wire.take()
    )
    guard case .here(let base) = await bases.locate(name, confirming: true),
        let partitioned = base.partitioned,
        partitioned.incarnation == UInt64(truncatingIfNeeded: incarnation),
        partitioned.layout.all.contains(partition),
        case .here(let records, let caches) = await partitioned.locate(partition, true)
    else { return nil }
    var service = FHIRService(
        records: records, settings: settings.of(base), newID: randomResourceID)
    (service.access, service.snapshot) = try (wire.take(), wire.take())
    guard let kind = PartitionCallKind(rawValue: try wire.take()) else { throw wire.invalid }
    let call = try kind.type.init(from: &wire)
    try wire.expectEnd()

    func reply(to call: some PartitionCall) async -> Bytes {
        var reply = ByteWriter()
        do { reply.put(true, try await service.run(call, in: partition, records, caches)) } catch {
            reply.put(false, error)
        }
        return reply.bytes
    }
    let caller = FHIRCaller(
        admission: FHIRAdmission(actor: service.access.actor, grant: service.access.grant))
    return await FHIRCaller.$current.withValue(caller) { await reply(to: call) }
}
