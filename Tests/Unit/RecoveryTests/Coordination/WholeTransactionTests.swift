import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecordStore
import SnapshotArchive
import StoreAPI
import Testing
import Transfers

@testable import RecoveryAnalysis
@testable import RecoveryRepository
@testable import RecoveryRestore
@testable import RecoveryUndo

/// Restores the shards, and reads the accounts of `ModelCluster.transfer`.
func balances(in source: any RestoreSource) async throws -> [UInt8: UInt8] {
    var found: [UInt8: UInt8] = [:]
    for index in source.keyspaces.indices where source.keyspaces[index].id.isShard {
        for record in try await load(source, index: index, batchBytes: 1 << 20).records()
        where record.key[1] == 9 {
            found[record.key[0]] = record.value[0]
        }
    }
    return found
}

/// The shards begin at accounts 0, 3 and 6. The first shard of a transfer decides it.
@Suite final class WholeTransactionTests {
    private let cluster: ModelCluster
    private let store = MemoryBucket()
    private let coordinator: ModelCoordinator
    private let identities: [AgeIdentity]
    private var random = SeededGenerator(seed: 59)

    init() async throws {
        cluster = try ModelCluster()
        try cluster.split(at: [3])
        try cluster.split(at: [6])
        identities = [try AgeIdentity(secret: ModelCoordinator.secret)]
        coordinator = try await ModelCoordinator(cluster, store)
        while try await coordinator.advancePoint(on: nil, &random, fails: false) == nil {}
    }

    private func archived() async throws -> (RestorePlan, Chain) {
        try coordinator.beginSegment()
        while coordinator.hasUploads {
            try await coordinator.upload(&random, fails: false, pageBytes: 1 << 20)
        }
        _ = try await coordinator.finishSegment()
        let chain = try await Chain(reading: store, trust: Trust(), workspace: quiet)
        let plan = try await RestorePlan(.latest, in: chain, identities: identities)
        return (plan, chain)
    }

    private func source(_ plan: RestorePlan, _ chain: Chain, share: Set<String>? = nil) async throws
        -> ChainSource
    {
        try await ChainSource(
            plan, in: chain, share: share, identities: identities, workspace: quiet)
    }

    @Test func aLostShardCostsOnlyItsTransactionsAndThoseThatBuiltOnThem() async throws {
        try cluster.transfer(from: 0, to: 6)
        _ = try await archived()
        try cluster.transfer(from: 0, to: 7)
        cluster.stalled = [cluster.shards[2].keyspace]
        for (from, to): (UInt8, UInt8) in [(0, 3), (3, 4), (1, 5)] {
            try cluster.transfer(from: from, to: to)
        }
        var (plan, chain) = try await archived()
        #expect(try await balances(in: source(plan, chain)) == [0: 255, 6: 1, 1: 255, 5: 1])
        #expect(
            try await balances(in: source(plan, chain, share: [cluster.shards[1].keyspace.name]))
                == [5: 1])
        var later: [Int] = []
        try await LaterReader(identities: identities, workspace: quiet).transactions(
            after: plan, in: chain
        ).forEach {
            later.append($0.changes.count * ($0.lacksVersions ? -1 : 1))
        }
        #expect(later == [-1, 2, 2])
        plan.allowsPartialTransactions = true
        #expect(try await balances(in: source(plan, chain))[0] == 253)
    }

    @Test func anExpungeTearsNoTransaction() async throws {
        try cluster.transfer(from: 0, to: 6)
        try cluster.run(.expunge(key: [0, 9]), in: cluster.shards[0].keyspace)
        _ = try await archived()
        try cluster.transfer(from: 1, to: 3)
        cluster.stalled = [cluster.shards[2].keyspace]
        _ = try await archived()
        try cluster.run(.expunge(key: [1, 9]), in: cluster.shards[0].keyspace)
        let (plan, chain) = try await archived()
        #expect(try await balances(in: source(plan, chain)) == [6: 1, 3: 1])
    }

    @Test func aSurvivorFinishesWhatItCanAndItsRestoreDropsTheRest() async throws {
        try cluster.transfer(from: 0, to: 3, finishes: false)
        let behind = try cluster.shards[2].makeReader()
        try cluster.transfer(from: 1, to: 6)
        try RecordStore.finishDecidedTransactions(among: cluster.shards)
        try await withDirectory { path in
            let sink = DirectorySink(
                path: path + "/point", productVersion: "test", workspace: quiet)
            for reader in try cluster.shards.prefix(2).map({ try $0.makeReader() }) + [behind] {
                var head = KeyspaceHead(
                    name: reader.keyspace.name, cluster: ClusterID(1), point: reader.restorePoint,
                    newest: UTCTime(microseconds: reader.newestTimestamp.microseconds),
                    created: KeyspaceCreation(replicas: 3, incarnation: 1))
                head.metadata.shardMap = cluster.shardMap
                try sink.begin(head)
                var export = try reader.exportRows()
                let rows = try export.nextRows(maxBytes: .max)
                if !rows.isEmpty { try sink.append(rows, count: export.count) }
                try sink.end(rowCount: export.count, digest: export.digest, agreeing: 0, voters: 0)
            }
            _ = try sink.finish(policy: nil, settings: ClusterSettings())
            let point = try DirectorySource(try ArchiveReader(opening: path + "/point"))
            try await point.leaveOutPartialTransactions(quiet)
            #expect(try await balances(in: point) == [0: 255, 3: 1])
        }
    }

    @Test(arguments: [([] as Bytes, [2, 5] as Bytes), ([2], [])])
    func aRevertUndoesLinkedTransactionsWholeOrNotAtAll(prefix: Bytes, undone: Bytes) async throws {
        let from = cluster.tick()
        for (from, to): (UInt8, UInt8) in [(0, 3), (3, 4), (2, 5)] {
            try cluster.transfer(from: from, to: to)
        }
        let period = from...cluster.tick()
        try cluster.transfer(from: 4, to: 7)
        let (plan, chain) = try await archived()
        let report = ImpactReport(workspace: quiet)
        try await report.add(
            undoing: period, of: source(plan, chain),
            selection: RecordScope(keyspace: nil, prefix: prefix))
        var found: Bytes = []
        try report.forEach { if $0.kind != "not undone" { found += $0.key.utf8.prefix(1) } }
        #expect(found.sorted() == undone && report.summary.transactions == undone.count / 2)
    }
}
