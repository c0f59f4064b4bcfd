import BackupRepository
import Cryptography
import FHIRSearch
import NHSRecords
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository
import RecoveryRestore

/// The holds, marks, blocks of NHS numbers and revocations that stand in for some archived transactions. The first two are in a
/// scratch file. For one task at a time.
package final class LaterHolds {
    /// Without the marks.
    package private(set) var count = 0
    package private(set) var marks = 0
    private(set) var blocks = LaterBlocks()
    private(set) var revocations = LaterRevocations()
    /// A restore has nothing to add.
    package var isEmpty: Bool { count == 0 && marks == 0 && blocks.isEmpty && revocations.isEmpty }
    /// The time of the last write that affects the holds.
    package private(set) var last = UTCTime(microseconds: 0)
    /// The same for the same holds; nil for none.
    package private(set) var fingerprint: String?
    /// Counts the protecting writes that the exclusions leave without a hold. `init` prints it.
    package private(set) var warning: String?

    private let sorted: ExternalSorter

    /// - Parameters:
    ///   - spared: these get no hold either, and no warning.
    ///   - until: later transactions make no hold.
    ///   - carriesOver: includes the holds that the transactions placed. A revert leaves those where they are.
    package init(
        _ later: LaterTransactions, excluding exclusions: Exclusions,
        sparing spared: Exclusions = Exclusions(), until: UTCTime? = nil,
        carriesOver: Bool = true, workspace: Workspace
    ) async throws {
        sorted = ExternalSorter(scratch: workspace.scratch)
        try exclusions.requireResolved()
        var done = 0
        let carried = CarriedHolds(excluding: exclusions, scratch: workspace.scratch)
        var unheld: [String: Int] = [:]
        try await later.forEach { transaction in
            done += 1
            workspace.progress("finding the writes that protect", done, of: later.count)
            guard transaction.keyspace.isFHIR, transaction.time <= until ?? transaction.time
            else { return }
            let isExcluded: Bool = exclusions.excludes(transaction)
            guard isExcluded || !spared.excludes(transaction) else { return }
            for transaction in transaction.parts {
                if carriesOver, try carried.note(transaction) { last = transaction.time }
                if carriesOver, blocks.note(transaction, isExcluded: isExcluded) {
                    last = transaction.time
                }
                if carriesOver, revocations.note(transaction) {
                    last = transaction.time
                }
                for change in transaction.changes where !isExcluded {
                    for mark in RecoveryHold.marks(before: change.before, after: change.after) {
                        try sorted.add(
                            key: Self.place(transaction.keyspace, mark.key)[...],
                            value: mark.value[...])
                    }
                }
                for hold in Protection.holds(
                    of: transaction.changes.map { ($0.before, $0.after) })
                {
                    if isExcluded {
                        for name in hold.reasons.names { unheld[name, default: 0] += 1 }
                        continue
                    }
                    try sorted.add(
                        key: Self.place(transaction.keyspace, hold.key)[...], value: hold.value[...]
                    )
                }
            }
        }
        try carried.forEach {
            try sorted.add(key: Self.place($0, $1.key)[...], value: $1.value[...])
        }
        if !unheld.isEmpty {
            let counts = unheld.map { "\($0) \($1)" }.sorted().joined(separator: ", ")
            warning =
                "excluded writes get no hold (\(counts)); if any was honest, nothing enforces it after the recovery, so narrow the exclusions"
        }
        warning.map(workspace.warn)
        if blocks.isIncomplete { workspace.warn(Self.tooManyBlocks) }
        let hasher = try RunningSHA256()
        try forEach { group, hold in
            if hold.mark == nil { count += 1 } else { marks += 1 }
            last = max(last, hold.time)
            try hasher.update(Self.place(group, hold.key) + hold.value)
        }
        if !blocks.isEmpty { try hasher.update(blocks.contents) }
        for row in revocations.rows { try hasher.update(row.key) }
        if !isEmpty { fingerprint = Hex.encode(try hasher.finish()) }
    }

    static let tooManyBlocks: String =
        "a base would have more than \(NumberBlock.countMax) blocks of NHS numbers, so some that were assigned after the restore point are NOT closed; assign only blocks that no cluster has had"

    /// Ends the ID of a restore with these holds, so that a later run can make the same ones although the archive has grown.
    var idSuffix: String { !isEmpty ? "@\(last.microseconds)" : "" }

    /// The `until` of the holds of a restore; nil for an ID that stands for no backup.
    package static func end(inRestoreID id: String) -> UTCTime? {
        let parts = id.split(separator: "@")
        guard let hash = parts.first, hash.count == 64, hash.allSatisfy(\.isHexDigit) else {
            return nil
        }
        return UTCTime(microseconds: parts.dropFirst().first.flatMap { UInt64($0) } ?? 0)
    }

    /// By the group that stores the hold, and then by key.
    ///
    /// - Parameter maps: of the partitioned bases.
    func forEach(
        storedUnder maps: [ShardMap], scratch: String,
        _ body: (KeyspaceID, RecoveryHold) throws -> Void
    ) throws {
        guard !maps.isEmpty else { return try forEach(body) }
        let placed = ExternalSorter(scratch: scratch)
        try forEach { group, hold in
            var holder = group
            if hold.source != nil, group.isShard,
                let groups = maps.first(where: { $0.keyspace == group.whole })?.groups
            {
                holder =
                    groups[
                        PartitionLayout(count: groups.count).directory(of: hold.resourceKey)
                            .partition - 1]
            }
            try placed.add(key: Self.place(holder, hold.key)[...], value: hold.value[...])
        }
        try forEach(in: placed, body)
    }

    /// By the group of the write, and then by key.
    func forEach(in other: ExternalSorter? = nil, _ body: (KeyspaceID, RecoveryHold) throws -> Void)
        throws
    {
        let cursor = try (other ?? sorted).cursor()
        var entry = try cursor.next()
        while let (place, value) = entry {
            var (group, hold) = try Self.decode(place, value)
            entry = try cursor.next()
            // Holds that were placed together share a key, as may those of the pieces of a large transaction.
            while let same = entry, same.key == place {
                let other = try Self.decode(place, same.value).1
                hold.reasons.formUnion(other.reasons)
                hold.linked += other.linked.filter { !hold.linked.contains($0) }
                // Clearing one actor's holds must not clear another's.
                if other.actor != hold.actor { hold.actor = nil }
                entry = try cursor.next()
            }
            try body(group, hold)
        }
    }

    static func place(_ group: KeyspaceID, _ key: Bytes) -> Bytes { group.name.utf8 + [0] + key }

    static func decode(_ place: ArraySlice<UInt8>, _ value: ArraySlice<UInt8>) throws -> (
        KeyspaceID, RecoveryHold
    ) {
        let name = place.prefix { $0 != 0 }
        guard let group = KeyspaceID(nameOrShard: String(decoding: name, as: UTF8.self)),
            let hold = RecoveryHold(
                key: Bytes(place.dropFirst(name.count + 1)), value: Bytes(value))
        else { throw BackupProblem(.malformed, "a hold in the scratch file cannot be decoded") }
        return (group, hold)
    }
}
