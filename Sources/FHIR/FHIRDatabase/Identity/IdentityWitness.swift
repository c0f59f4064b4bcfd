import FHIRSearch
import Logging
import Primitives
import RecordModel
import RecordStore
import Threading

/// Lets other bases look people up while the registry's base has no majority (docs/decisions/0061-identity-records.md).
///
/// Keyspace `system` has a log index for each of the registry's partitions.
///
/// Invariants:
/// 1. A write that changes a person's identity is acknowledged only when that index is at or after it.
/// 2. Without a majority, a replica is read only if it has applied the index that was stored when the lookup began.
package struct IdentityWitness: Sendable {
    /// The leader stores the index this often, which covers the writes that were not acknowledged.
    private static let renewal: Duration = .seconds(60)

    private let system: any RecordService
    private let base: String

    /// nil for the built-in base, which loses its majority together with keyspace `system`.
    init?(of base: String, in db: Database) {
        guard base != FHIRBase.builtInName, let system = db.bases?.systemRecords,
            db.clusterLevel >= .six
        else { return nil }
        (self.system, self.base) = (system, base)
    }

    /// nil unless the database is the registry's.
    init?(ofOwn db: Database) {
        guard db.services.has(.registry) else { return nil }
        self.init(of: db.mount, in: db)
    }

    private func key(_ partition: Int) -> Bytes {
        Bytes("identity-witness/\(base)/\(partition)".utf8)
    }

    private func stored(_ partition: Int) async throws(FHIRFailure) -> Record? {
        do { return try await system.record(key(partition), at: nil) } catch {
            throw FHIRFailure(error)
        }
    }

    private static func index(in record: Record?) -> Int? {
        record.flatMap { Int(String(decoding: $0.value, as: UTF8.self)) }
    }

    /// The call for a replica that may be behind.
    func witnessed<Call: PartitionCall>(_ call: Call, in partition: Int) async throws(FHIRFailure)
        -> WitnessedCall<Call>
    {
        guard let index = Self.index(in: try await stored(partition)) else {
            throw FHIRFailure(.unavailable(reason: "its leader has not stored a log index yet"))
        }
        return WitnessedCall(index: index, call: call)
    }

    /// Stores the partition's present index. It replaces a higher one, which is of an earlier keyspace with the name.
    func raise(_ partition: Int, of db: Database) async throws(FHIRFailure) {
        var needed: Int?
        try await db.transact { () -> Void? in
            let old: Record? = try await stored(partition)
            if let needed, Self.index(in: old) ?? 0 >= needed { return () }
            let index: Int = try await db.call(AppliedIndexCall(), in: partition)
            guard index != Self.index(in: old) else { return () }
            needed = needed ?? index
            let txn = TxnRequest(
                compares: Precondition(unchanged: old).compares(key(partition)),
                success: [.put(PutRequest(key: key(partition), value: Bytes("\(index)".utf8)))])
            return try await system.execute(txn).result.succeeded ? () : nil
        }
    }

    /// For a write that has been applied.
    func confirm(_ partitions: Set<Int>, of db: Database) async throws(FHIRFailure) {
        do throws(FHIRFailure) {
            for partition in partitions { try await raise(partition, of: db) }
        } catch {
            throw FHIRFailure(
                .outcomeUnknown(
                    reason:
                        "the change is stored, but other bases may miss it if \(base) loses its majority now: "
                        + error.diagnostics))
        }
    }

    /// Renews the index while this member leads the partition, until the task is cancelled.
    package static func run(records: any RecordService, settings: DatabaseSettings, logger: Logger)
        async
    {
        let partition: Partition = Database(
            records: records, settings: settings, for: .server(.indexing)
        ).replica
        guard partition.db.services.has(.registry), settings.mount != FHIRBase.builtInName else {
            return
        }
        await LeaderLoop(every: .seconds(1)) { records.status.ledTerm }.run(
            remembering: ContinuousClock.Instant?.none,
            round: { due in
                guard due.map({ $0 <= .now }) ?? true,
                    let witness = IdentityWitness(ofOwn: partition.db)
                else { return }
                try await witness.raise(partition.number, of: partition.db)
                due = .now + renewal
            }, whileFollowing: {},
            logFailure: { error in
                guard let failure = error as? FHIRFailure, !failure.isTransient else {
                    return false
                }
                logger.warning(
                    "failed to store the log index for identity lookups; retrying: \(failure.diagnostics)"
                )
                return true
            })
    }
}

/// Runs a read on a replica without a majority, if that has applied an index.
struct WitnessedCall<Call: PartitionCall>: PartitionCall {
    static var kind: PartitionCallKind {
        Call.kind == .lookups ? .witnessedLookups : .witnessedIdentities
    }

    var index: Int
    var call: Call

    func run(on partition: Partition) async throws -> Call.Reply {
        var db: Database = partition.db
        db.witnessedIndex = index
        return try await call.run(
            on: Partition(
                db: db, number: partition.number, records: partition.records,
                caches: partition.caches,
                snapshot: partition.snapshot))
    }
}

struct AppliedIndexCall: PartitionCall {
    static let kind = PartitionCallKind.appliedIndex

    func run(on partition: Partition) async throws -> Int {
        try await partition.withReader { (Int($0.appliedIndex.rawValue), 0) }
    }
}

extension Database {
    /// As `call`, but a partition without a majority may reply too.
    func callWithWitness(_ calls: [Int: LookupCall], at snapshot: PartitionSnapshot)
        async throws(FHIRFailure)
        -> [Int: LookupCall.Reply]
    {
        var replies: [Int: LookupCall.Reply] = [:]
        for (partition, lookups) in calls {
            do throws(FHIRFailure) {
                replies[partition] = try await call(lookups, in: partition, at: snapshot)
            } catch {
                guard error.isTransient, let witness = IdentityWitness(of: mount, in: self) else {
                    throw error
                }
                replies[partition] = try await call(
                    witness.witnessed(lookups, in: partition), in: partition, at: snapshot)
            }
        }
        return replies
    }
}

extension Partition {
    /// `read` for a `WitnessedCall`.
    func read(since index: Int, _ body: @escaping @Sendable (RecordReader) throws -> Int)
        async throws(FHIRFailure)
    {
        var unconfirmed: Database = db
        unconfirmed.witnessedIndex = nil
        let replica = Partition(db: unconfirmed, number: number, records: records, caches: caches)
        try await replica.read(linearizable: false, on: nil) { given in
            var reader: RecordReader = given
            // A transaction that is only prepared here may have been acknowledged.
            reader.meetsPreparedWrites = true
            let behind = FHIRFailure(
                .unavailable(reason: "the remaining replica may lack a change"))
            guard reader.appliedIndex.rawValue >= index, reader.transfer.phase == .serving else {
                throw behind
            }
            do { return try body(reader) } catch RecordReadFailure.refused(.locked) { throw behind }
        }
    }
}

extension WitnessedCall {
    func write(to wire: inout ByteWriter) { wire.put(index, call) }

    init(from wire: inout ByteReader) throws {
        self.init(index: try wire.take(), call: try wire.take())
    }
}

extension AppliedIndexCall {
    func write(to wire: inout ByteWriter) {}

    init(from wire: inout ByteReader) { self.init() }
}
