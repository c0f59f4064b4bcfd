import FHIRCore
import FHIRSearch
import JSON
import Logging
import Primitives
import RecordModel
import RecordStore
import Threading

/// Stores the protection of the Binaries that were linked below cluster level 6, and deletes their keepers.
///
/// It runs once in each base that has a Binary, on the leader of the first partition. Its mark is a record, so an earlier
/// backup comes without it. It only adds protection, so a new leader can start again from the beginning.
package struct BinaryMigration: Sendable {
    private let partition: Partition

    package init(records: any RecordService, settings: DatabaseSettings) {
        partition =
            Database(records: records, settings: settings, for: .server(.indexing)).passingHolds
            .replica
    }

    /// Until the task is cancelled.
    package func run(logger: Logger) async {
        await LeaderLoop(every: .seconds(1)) { partition.records.status.ledTerm }.run(
            remembering: LogIndex?.none,
            round: { idleAt in
                let applied: LogIndex = partition.records.status.appliedIndex
                guard applied != idleAt, partition.db.clusterLevel >= .six else { return }
                if try await step() { logger.info("stored the protection of the base's Binaries") }
                idleAt = applied
            }, whileFollowing: {},
            logFailure: { error in
                guard (error as? FHIRFailure)?.isTransient != true else { return false }
                logger.warning(
                    "failed to store the protection of the base's Binaries; retrying",
                    metadata: ["cause": "\(FHIRFailure(wrapping: error).diagnostics)"])
                return true
            })
    }

    /// - Returns: whether it has migrated the base.
    @discardableResult package func step() async throws -> Bool {
        let db: Database = partition.db
        let isWanted: Bool = try await partition.withReader(linearizable: false) { reader in
            guard reader.isServing, reader.transfer.phase == .serving else { return (false, 0) }
            let state = BinaryMigrationState(try reader.record(BinaryMigrationState.key))
            let found: [Bytes] = try reader.keys(in: .prefix(Bytes("Binary/".utf8)), limit: 1)
            return (state == .started || state == .notStarted && !found.isEmpty, 0)
        }
        guard isWanted, try await db.startBinaryMigration() != .complete, partition.isFirst,
            let start: Record = try await partition.record(BinaryMigrationState.key)
        else { return false }
        for number in db.layout.all {
            var next: ProtectCall? = ProtectCall(key: [])
            while let call: ProtectCall = next {
                guard partition.records.status.isLeader, !Task.isCancelled else { return false }
                let began: ContinuousClock.Instant = .now
                next = try await db.call(call, in: number)
                // Resting as long as a page took leaves half of the time to clients.
                if next != nil { try await Task.sleep(for: .now - began) }
            }
        }
        // A restore may have replaced the records meanwhile.
        return try await db.execute(
            TxnRequest(
                compares: Precondition(unchanged: start).compares(start.key),
                success: [.put(BinaryMigrationState.completion)])
        ).result.succeeded
    }
}

extension Database {
    /// - Returns: the state before.
    fileprivate func startBinaryMigration() async throws(FHIRFailure) -> BinaryMigrationState {
        let state: BinaryMigrationState = try await asServer(.indexing).withView {
            try $0.binaryMigration()
        }
        guard state == .notStarted else { return state }
        _ = try await asServer(.indexing).execute(
            TxnRequest(
                compares: Precondition.absent.compares(BinaryMigrationState.key),
                success: [.put(PutRequest(key: BinaryMigrationState.key, value: []))]))
        return state
    }

    /// Until the migration is complete, it would put back a protection that a request has removed.
    func requireMigratedBinaries() async throws(FHIRFailure) {
        guard clusterLevel >= .six else {
            throw FHIRFailure(
                .conflicting, .notSupported,
                "$unprotect needs cluster level 6. Finish the upgrade, or give the Binary a securityContext"
            )
        }
        guard try await startBinaryMigration() != .complete else { return }
        throw FHIRFailure(
            .unavailable(reason: "the protection of this base's Binaries is still being stored"))
    }
}

/// Migrates the next page of a partition's versions, and replies with the call for the page after it.
struct ProtectCall: PartitionCall {
    static let kind: PartitionCallKind = .protect
    /// The versions that one transaction covers.
    private static let batchSize: Int = 32

    var key: Bytes
    var after: VersionPosition?

    func run(on partition: Partition) async throws -> ProtectCall? {
        let page: TransferPage = try await partition.withReader { reader in
            let page: TransferPage = try reader.page(
                .versions(
                    KeyInterval(lower: key, upper: nil), after: after, through: reader.revision,
                    floor: reader.historyFloor, .rows))
            return (page, page.content.count)
        }
        let context: Bytes = Bytes(#""securityContext""#.utf8)
        let found: [Record] = try VersionRow.decodeAll(page.content).compactMap(\.content).filter {
            ResourceKey($0.key) != nil
                && (Filing.mayLinkToBinary($0.value) || $0.value[...].contains(run: context))
        }
        let db: Database = partition.db.asServer(.indexing)
        for start in stride(from: 0, to: found.count, by: Self.batchSize) {
            let batch: [Record] = Array(found[start...].prefix(Self.batchSize))
            try await db.transact { () -> Void? in
                let writes: WriteSet = try await db.withView {
                    try Self.writes(for: batch, db.services.owners, in: $0)
                }
                if writes.records.isEmpty, writes.deletions.isEmpty { return () }
                return try await db.applyUnchecked(writes) ? () : nil
            }
        }
        return page.nextKey.map { ProtectCall(key: $0, after: page.nextAfter) }
    }

    private static func writes(
        for versions: [Record], _ services: [RecordOwner], in view: SearchView
    )
        throws -> WriteSet
    {
        var additions: [String: BinaryProtection] = [:]
        var keepers: Set<Record> = []
        for version in versions {
            guard let filing = (try? JSONParser.parse(version.value))?.object.map(Filing.init),
                let last: Filing = try view.lastContent(of: version.key).map(Filing.init)
            else { continue }
            if filing.type == "Binary", let id: String = ResourceKey(version.key)?.id {
                additions[id, default: .init()].formUnion(
                    .init(label: try view.protection(byContextOf: last.tree).label))
            }
            if filing.isKeeper {
                // The deletion of a keeper has freed its Binaries.
                guard try view.record(version.key)?.modRevision == version.modRevision else {
                    continue
                }
                keepers.insert(version)
            }
            var given = BinaryProtection(from: filing, services: services)
            // The removal of a label has freed them too.
            given.label = last.wholeLabel
            for link in filing.binaryLinks {
                let binary: JSONObject? = try view.lastContent(of: link.key)
                guard binary?.isCommonBinary != true,
                    binary != nil || link.base == nil || given.label != .unrestricted
                else { continue }
                // A link with a claim was written at level 6, and has been judged.
                given.isOwned =
                    try binary != nil
                    && BinaryProtection(view.record(BinaryProtection.key(link.id))).claimants
                        .isEmpty
                additions[link.id, default: .init()].formUnion(given)
            }
        }
        var writes = try WriteSet(adding: additions, in: view)
        for keeper in keepers {
            writes.compares += Precondition(unchanged: keeper).compares(keeper.key)
            writes.deletions.append(keeper.key)
        }
        return writes
    }
}

extension ProtectCall {
    func write(to wire: inout ByteWriter) { wire.put(key, after) }

    init(from wire: inout ByteReader) throws {
        self.init(key: try wire.take(), after: try wire.takeOptional())
    }
}
