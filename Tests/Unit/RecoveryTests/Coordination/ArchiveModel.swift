import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Transfers

@testable import RecoveryAnalysis
@testable import RecoveryRepository
@testable import RecoveryRestore

/// One seeded run of the backups' coordinator, with the real readers afterwards (docs/internals/simulator.md).
///
/// Fault model: an upload fails or is late; a group stalls; a manifest's request or response is lost; the coordinator
/// crashes, or carries on beside its successor. Shards split and merge, keyspaces are deleted and created again, and
/// clients write, expunge and compact between any two steps. They transfer money between shards, with finishes
/// that come much later.
final class ArchiveModel {
    private var random: SeededGenerator
    private var bank: SeededGenerator
    private let cluster: ModelCluster
    private let store = UnreliableBucket()
    private let identities: [AgeIdentity]
    private var coordinator: ModelCoordinator
    private var deposed: ModelCoordinator?
    private var full: StoredManifest?
    /// What the status has called archived.
    private var claims: [UTCTime] = []
    private var reached: Set<String> = []

    init(seed: UInt64) async throws {
        random = SeededGenerator(seed: seed)
        bank = SeededGenerator(seed: ~seed)
        cluster = try ModelCluster()
        cluster.compacts = seed % 2 == 1
        identities = [try AgeIdentity(secret: ModelCoordinator.secret)]
        for _ in 0..<40 { try cluster.changeAtRandom(&random) }
        for _ in 0..<random.below(3) { _ = try cluster.reshard(&random, merges: false) }
        coordinator = try await ModelCoordinator(cluster, store)
    }

    private func write() throws {
        if bank.below(8) == 0 { try cluster.settle() }
        if case let (from, to) = (UInt8(bank.below(8)), UInt8(bank.below(12))), from != to, to < 8 {
            try cluster.transfer(from: from, to: to, finishes: bank.below(3) > 0)
        }
        for _ in 0..<random.below(4) { try cluster.changeAtRandom(&random) }
    }

    /// - Returns: the events that the run has reached.
    func run() async throws -> Set<String> {
        while full == nil {
            try write()
            full = try await coordinator.advancePoint(on: nil, &random, fails: false)
        }
        let first = cluster.tick()
        for _ in 0..<90 {
            try write()
            try await act()
        }
        try await catchUp()
        try await check(from: first)
        return reached
    }

    private func act() async throws {
        switch random.below(40) {
        case 0..<4: if try cluster.reshard(&random, merges: false) { reached.insert("split") }
        case 4..<8: if try cluster.reshard(&random, merges: true) { reached.insert("merge") }
        case 8, 9: cluster.stalled.insert(cluster.groups[random.below(cluster.groups.count)].id)
        case 10, 11: cluster.stalled = []
        case 12: store.fault.withLock { [isStored = random.below(2) == 0] in $0 = isStored }
        case 13, 14:
            deposed = random.below(2) == 0 ? coordinator : nil
            coordinator = try await ModelCoordinator(cluster, store)
        case 15 where random.below(2) == 0:
            // `keyspace delete` waits for the archive.
            try await catchUp()
            let keyspace = random.below(3) == 0 ? ModelCluster.notes : ModelCluster.people
            try cluster.recreate(keyspace)
            for id in cluster.groups.map(\.id) where id.whole == keyspace {
                try cluster.run(
                    .retention(
                        .hold(name: RetentionHold.archiveName, revision: .initial, seconds: 1 << 20)
                    ), in: id)
            }
            reached.insert("created again")
        case 16..<22:
            repeat {
                let (base, fails) = (random.below(3) > 0 ? full : nil, random.below(8) == 0)
                guard
                    let point = try await coordinator.advancePoint(on: base, &random, fails: fails)
                else { continue }
                if point.manifest.base == nil { full = point }
                reached.insert(point.manifest.base == nil ? "later point" : "differential")
                for group in point.manifest.keyspaces
                where group.afterRevision > 0 && group.shardOf != nil {
                    let isNew =
                        full?.manifest.keyspaces.contains { $0.identity == group.identity } == false
                    if isNew { reached.insert("differential of a new shard") }
                }
            } while coordinator.isTakingPoint && random.below(3) > 0
        default:
            try coordinator.beginSegment()
            while coordinator.hasUploads, random.below(12) > 0 {
                try await coordinator.upload(
                    &random, fails: random.below(15) == 0,
                    pageBytes: random.below(4) == 0 ? 60 : 1 << 20)
                if random.below(4) == 0 { try write() }
            }
            if random.below(4) > 0 { try await finishSegment(of: coordinator) }
        }
        // It can no longer read linearizably, but may store a manifest that it has prepared.
        guard let old = deposed, random.below(2) == 0 else { return }
        deposed = nil
        if old.segments.cut != nil { reached.insert("deposed") }
        try await finishSegment(of: old)
    }

    private func finishSegment(of coordinator: ModelCoordinator) async throws {
        guard let manifest = try await coordinator.finishSegment() else { return }
        claims.append(coordinator.segments.covered)
        if random.below(4) == 0 { try await coordinator.updateCatalogue() }
        for group in manifest.keyspaces {
            if group.isStalled == true { reached.insert("stalled") }
            if group.ancestors?.count ?? 0 > 1 { reached.insert("several ancestors") }
            if group.isStalled == nil, group.covered != nil { reached.insert("behind") }
        }
    }

    private func catchUp() async throws {
        (cluster.stalled, deposed) = ([], nil)
        try cluster.settle()
        let wanted = cluster.now
        for _ in 0..<8 where claims.last ?? epoch < wanted {
            try coordinator.beginSegment()
            while coordinator.hasUploads {
                try await coordinator.upload(&random, fails: false, pageBytes: 1 << 20)
            }
            try await finishSegment(of: coordinator)
        }
        try require(
            claims.last ?? epoch >= wanted,
            "the archive does not catch up: \(coordinator.segments.stalls)")
    }

    // MARK: Checks

    private func require(_ holds: Bool, _ text: @autoclosure () -> String) throws {
        if !holds { throw ModelFailure(description: text()) }
    }

    private func check(from first: UTCTime) async throws {
        let chain = try await Chain(reading: store, trust: Trust(), workspace: quiet)
        let last = claims.max() ?? first
        try require(
            chain.restorable.contains { $0.contains(first) && $0.contains(last) },
            "only \(chain.restorable) of \(first)...\(last) is restorable")
        var verifier = ChainVerifier(chain, identities: identities, workspace: quiet)
        let warnings = try await verifier.verifyAll().filter {
            // Unlike `Archiver`, the model does not wait for a stalled shard before it picks a point's moment.
            !$0.contains("belong to no manifest") && !$0.contains("one moment")
        }
        try require(
            verifier.problems.isEmpty && warnings.isEmpty, "\(verifier.problems) \(warnings)")
        try require(
            chain.spans.allSatisfy { $0.end >= last }, "the archive does not continue every point")
        if let listing = try await CatalogueListing(
            of: store, trust: Trust(), now: epoch, workspace: quiet)
        {
            reached.insert("catalogue")
            try require(
                listing.restorable.count == 1
                    && listing.restorable[0].upperBound == chain.restorable.last?.upperBound
                    && listing.restorable[0].contains(first)
                    && listing.segments == chain.entries.count { $0.kind == .segment },
                "the catalogue lists \(listing.segments) segments and \(listing.restorable), not \(chain.restorable)"
            )
        }
        let seconds = Int(last.seconds(since: first))
        let times =
            (0..<3).map { _ in first.adding(seconds: Int64(random.below(seconds + 1))) }
            + (0..<2).map { _ in max(first, claims[random.below(claims.count)]) }
        for time in times {
            // Every point from before it must give the same records.
            let bases = chain.spans.filter { $0.start <= time }.map(\.point.sequence)
            try await check(
                .time(time), at: time, from: bases[random.below(bases.count)], in: chain)
        }
        for (target, time) in [(RestoreTarget.latest, cluster.now), (.time(times[0]), times[0])] {
            let window = try await Chain.read(
                store, for: target.period, trust: Trust(), workspace: quiet)
            if window.entries.count < chain.entries.count { reached.insert("part of the chain") }
            try await check(target, at: time, from: nil, in: window)
            try await checkLater(
                than: try await RestorePlan(target, in: window, identities: identities), in: window)
        }
        let point = chain.spans[chain.spans.count / 2].point.sequence
        try await checkLater(
            than: try await RestorePlan(.only, in: chain, base: point, identities: identities),
            in: chain)
        try await check(.latest, at: cluster.now, from: chain.spans[0].point.sequence, in: chain)
        try await checkTotals(in: chain)
        let timeline = try await Timeline(of: chain, identities: identities, workspace: quiet)
        try require(timeline.gaps.isEmpty, "the timeline has gaps: \(timeline.gaps)")
        let deletions = timeline.outliers.count { $0.kind == .keyspaceDeletion }
        try require(
            deletions <= cluster.histories.values.count { $0.deleted != nil },
            "the timeline takes a split or merge for a deletion")
    }

    /// Each point alone, and the archive as it stood at some manifests, have whole transfers.
    private func checkTotals(in chain: Chain) async throws {
        for entry in chain.entries where entry.kind == .point || bank.below(8) == 0 {
            let plan = try await RestorePlan(
                .manifest(entry.sequence), in: chain, identities: identities)
            let selection = try KeyspaceSelection(parsing: "people", of: "")
            guard let family = plan.keyspaces.first(where: \.isShard)?.family else { continue }
            if case .ragged(let check) = plan.ending(of: family), check.mayBeCompacted { continue }
            let warnings = Mutex("")
            let workspace = Workspace { line in warnings.withLock { $0 += line } }
            let source = try await ChainSource(
                plan, in: chain, only: selection, identities: identities, workspace: workspace)
            let found = try await balances(in: source)
            try require(
                found.values.reduce(0, &+) == 0
                    || warnings.withLock { $0.contains("may have parts") },
                "manifest \(entry.sequence) has \(found)")
            if let omission = source.keyspaces.compactMap(\.omission).first {
                reached.insert(
                    omission.transactions == nil ? "cut at a moment" : "torn transaction")
            }
            guard entry.kind == .point, let moment = entry.moments?[family] else { continue }
            var expected: [UInt8: UInt8] = [:]
            for write in cluster.histories[family]?.writes ?? []
            where write.time <= moment && write.key[1] == 9 {
                expected[write.key[0]] = write.value?[0]
            }
            try require(found == expected, "point \(entry.sequence) is not at its moment")
        }
    }

    /// A restore and its later transactions together give the final state, each change building on the one before.
    /// A reader that has begun earlier gives exactly what a new one does.
    private func checkSharedWalk(equals fresh: LaterTransactions, in chain: Chain) async throws {
        let plan: RestorePlan = fresh.origin.plan
        guard plan.cutTime != nil, plan.point.covered < plan.time else { return }
        let reader = LaterReader(identities: identities, workspace: quiet)
        let start = try await RestorePlan(
            .time(max(plan.point.covered, plan.point.lastWrite)), in: chain,
            base: plan.point.sequence, identities: identities)
        _ = try await reader.transactions(after: start, in: chain)
        let shared: LaterTransactions = try await reader.transactions(after: plan, in: chain)
        if reader.walks == 1 { reached.insert("shared walk") }
        func contents(_ later: LaterTransactions) async throws -> [String] {
            var lines: [String] = [
                "\(later.count) \(later.end) \(later.complete) \(later.deleted) \(later.recreated)"
            ]
            try await later.forEach { each in
                lines += each.changes.map {
                    "\(each.keyspace) \(VersionRow.encode($0.after)) \($0.before.map { VersionRow.encode($0) } ?? [])"
                }
            }
            return lines
        }
        let (wanted, found) = (try await contents(fresh), try await contents(shared))
        try require(
            found == wanted, "after \(plan.time), a shared walk has \(found[0]), not \(wanted[0])")
    }

    private func checkLater(than plan: RestorePlan, in chain: Chain) async throws {
        // It reads the archive several times, so only some runs have it.
        guard claims.count % 3 == 0 else { return }
        reached.insert("later transactions")
        let source = try await ChainSource(
            plan, in: chain, identities: identities, workspace: quiet)
        var versions: [String: [Bytes: RecordVersion]] = [:]
        for id in source.keyspaces.map(\.id) {
            let cursor = try RowCursor(source, id)
            while let row = try await cursor.next() {
                versions[id.whole.name, default: [:]][Bytes(row.key)] = try row.decoded()
            }
        }
        let later = try await LaterReader(identities: identities, workspace: quiet).transactions(
            after: plan, in: chain)
        try await checkSharedWalk(equals: later, in: chain)
        try require(later.gaps.isEmpty, "after \(plan.time): \(later.gaps)")
        try await later.forEach { transaction in
            for change in transaction.changes {
                // A restore keeps an expunge from after its moment.
                if let known = versions[transaction.keyspace.name]?[change.after.key],
                    known.isExpunge, change.after.timestamp < known.timestamp
                {
                    continue
                }
                let old = versions[transaction.keyspace.name, default: [:]].updateValue(
                    change.after, forKey: change.after.key)
                try require(
                    old?.timestamp ?? .zero < change.after.timestamp
                        && (change.before == nil || change.before?.timestamp == old?.timestamp),
                    "after \(plan.time), a change at \(transaction.time) is repeated or skips a version"
                )
            }
        }
        for (identity, history) in cluster.histories where history.deleted == nil {
            let found = versions[String(identity.prefix { $0 != "#" })] ?? [:]
            for (key, write) in Dictionary(
                history.writes.map { ($0.key, $0) }, uniquingKeysWith: { $1 })
            {
                guard let value = write.value else { continue }
                let last: Bytes? =
                    if case .put(let record)? = found[key]?.kind { record.value } else { nil }
                try require(
                    last == value,
                    "after \(plan.time), \(identity) lacks the write of \(write.time)")
            }
        }
    }

    private func check(
        _ target: RestoreTarget, at time: UTCTime, from base: UInt64?, in chain: Chain
    ) async throws {
        let plan = try await RestorePlan(target, in: chain, base: base, identities: identities)
        let source = try await ChainSource(
            plan, in: chain, identities: identities, workspace: quiet)
        let maps = try source.shardMaps()
        var restored: [String: [Bytes: Bytes]] = [:]
        for (index, part) in source.parts.enumerated() {
            let shard = try await load(source, index: index, batchBytes: 1 << 20)
            let keys =
                maps.flatMap(\.shards).first { "people.\($0.number)" == part.name }?.keys
                ?? .everything
            var export = try shard.store.makeReader().exportRows()
            let versions = try VersionRow.decodeAll(try export.nextRows(maxBytes: .max))
            try require(
                Set(versions.map { "\($0.modRevision) \($0.subRevision)" }).count == versions.count
                    && versions.allSatisfy { keys.contains($0.key) },
                "\(part.name) has versions with one position, or of other shards, at \(target)")
            restored[part.family, default: [:]].merge(
                try shard.records().map { ($0.key, $0.value) }
            ) { $1 }
        }
        for (identity, history) in cluster.histories {
            var expected: [Bytes: Bytes] = [:]
            for write in history.writes where write.time <= time {
                expected[write.key] = write.value
            }
            guard var found = restored[identity] else {
                try require(
                    expected.isEmpty || history.deleted.map { $0 <= time } == true,
                    "\(identity) is missing at \(target) from \(plan.point.sequence)")
                continue
            }
            // A later expunge may have erased versions before they were archived.
            for write in history.writes where write.isExpunge && write.time > time {
                (expected[write.key], found[write.key]) = (nil, nil)
            }
            try require(
                found == expected,
                "\(identity) differs at \(target) from \(plan.point.sequence) in keys "
                    + "\(Set(found.keys).union(expected.keys).filter { found[$0] != expected[$0] })"
            )
        }
    }
}
