import FHIRSearch
import NHSRecords
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import SnapshotArchive

/// Counts the changes of one incarnation of a keyspace, per interval and group of keys.
final class ChangeCounter {
    /// Further groups are counted together.
    private static let groupsMax = 200
    private static let sampleBytes = 16 << 10
    /// A key's earlier harmful changes count even if a revert follows.
    private static let pendingMax = 64

    /// A key before its next version.
    private struct Past {
        /// nil if the key does not exist.
        var live: RowView?
        /// The put that gave a lease to a record without one, while the record still has a lease.
        var leasing: RowView?
        /// The put that created the record.
        var creation: RowView?

        mutating func advance(to row: RowView) {
            if live == nil { creation = row }
            if row.lease == .none {
                leasing = nil
            } else if live?.lease == LeaseID.none {
                leasing = row
            }
            live = row.isDeletion ? nil : row
        }
    }

    /// One version, as it is counted.
    private struct Change {
        var cell = Timeline.Cell()
        var share: ActorTally.Share
        var time: UInt64
        var harms: [Outlier.Kind] = []
        /// The version that it replaced.
        var before: RowView?
        /// Its author also created the record.
        var isByCreator = false
    }

    private let keyspace: KeyspaceID
    private let grid: Timeline.Grid
    private let actors: ActorFilter
    private var groups: [String: Timeline.Series] = [:]
    private var current: Timeline.Series?
    private var currentGroup: ArraySlice<UInt8>?
    private var samples: [Int: Bytes] = [:]
    /// The current key's harmful changes, which a later version may undo.
    private var pending: [Change] = []
    private var leaseEnds = Timeline.Harm()
    private var removals = Timeline.Harm()
    /// At the end of the last rows that were counted.
    var liveRecords: Int { liveByPart.values.reduce(0, +) }
    private var liveByPart: [KeyspaceID: Int] = [:]
    private(set) var hasVersions = false
    private(set) var sample = RecordSample()
    /// The newest live record, other than those that a FHIR server writes by itself.
    private(set) var lastClientWrite = Revision.none
    /// The pruned period before the rows that are being counted, and its changes by group.
    private var pruned: (undated: UInt64, end: UInt64, groups: [String: PrunedChanges])?

    init(_ keyspace: KeyspaceID, _ grid: Timeline.Grid, _ actors: ActorFilter) {
        self.keyspace = keyspace
        self.grid = grid
        self.actors = actors
    }

    var series: (groups: [Timeline.Series], total: Timeline.Series) {
        let used = groups.values.filter { !$0.cells.isEmpty || $0.records > 0 }
        var total = Timeline.Series(keyspace: keyspace, group: Timeline.Series.allKeys)
        for group in used { total.add(group) }
        return (used.sorted { $0.group < $1.group }, total)
    }

    var notes: [String] {
        var all = Timeline.Cell()
        for cell in series.total.cells.values { all.add(cell) }
        return [
            ("expunged", all[.expunge]), ("deleted under a lease", leaseEnds),
            ("of prescriptions removed by retention", removals),
        ]
        .filter { $1.count > 0 }.map { what, harm in
            "records \(what) in \(keyspace): \(harm.count), first at \(UTCTime(microseconds: harm.first))"
        }
    }

    /// Reads every row, so that each change is compared with the version before it.
    ///
    /// - Parameters:
    ///   - counted: the keyspace as the last call saw it. Shards that replace others keep their revisions.
    ///   - beforeGap: the rows of the last call, if `rows` may lack changes since, and the time at which they end.
    ///     A change whose time is lost is dated just after that.
    ///   - prunedThrough: the end of that gap, if pruning has made it.
    func count(
        _ rows: RowCursor, of part: KeyspaceID, after counted: WholeKeyspace?,
        restoredThrough: (ArraySlice<UInt8>) -> Revision,
        comparingWith beforeGap: (rows: RowCursor, time: UTCTime)?, prunedThrough: UTCTime?,
        _ workspace: Workspace
    ) async throws {
        let undated = beforeGap?.time.adding(microseconds: 1).microseconds ?? 0
        var (row, old) = (try await rows.next(), try await beforeGap?.rows.nextKey())
        var (done, live) = (0, 0)
        pruned = prunedThrough.map { (undated, $0.microseconds, [:]) }
        while let key = Self.lower(row?.key, old?.key) {
            if part.isBookkeeping(key) {
                if row?.key == key {
                    row = try await rows.next()
                } else {
                    old = try await beforeGap?.rows.nextKey()
                }
                continue
            }
            try enterGroup(of: key)
            var expected: RowView?
            if old?.key == key {
                expected = old?.isDeletion == false ? old : nil
                old = try await beforeGap?.rows.nextKey()
            }
            if expected != nil, let group = current?.group {
                pruned?.groups[group, default: .init()].records += 1
            }
            if let row, row.key == key { try sample.add(row) }
            let revision = counted?.revision(of: key) ?? .none
            var past = Past()
            while let known = row, known.key == key, known.modRevision <= revision {
                past.advance(to: known)
                row = try await rows.next()
            }
            // Compaction has removed the version from before the gap, so the gap has replaced or deleted it.
            var isUndated =
                expected.map {
                    $0.modRevision != past.live?.modRevision
                        || $0.microseconds != past.live?.microseconds
                } ?? false
            if isUndated {
                let replacement = past.live
                past = Past(live: expected)
                if row?.key != key {
                    try note(replacement, after: past, at: undated)
                    past.live = replacement
                }
            }
            while let version = row, version.key == key {
                let time = version.microseconds
                if isUndated, !version.isExpunge {
                    try note(version, after: past, at: undated)
                } else if time < grid.from.microseconds
                    || version.modRevision <= restoredThrough(key)
                {
                    current?.records += (version.isDeletion ? 0 : 1) - (past.live == nil ? 0 : 1)
                } else if time <= grid.to.microseconds {
                    try note(version, after: past, at: time)
                }
                isUndated = false
                past.advance(to: version)
                row = try await rows.next()
            }
            for change in pending { add(change) }
            pending.removeAll()
            if past.live != nil { live += 1 }
            if let newest = past.live, newest.modRevision > lastClientWrite, !isWrittenByServer(key)
            {
                lastClientWrite = newest.modRevision
            }
            done += 1
            if done % 4_096 == 0 {
                workspace.progress("reading the keys of \(keyspace)", done, of: 0)
            }
        }
        liveByPart[part] = live
        hasVersions = hasVersions || done > 0
        try leaveGroup()
        for (group, changes) in pruned?.groups ?? [:]
        where changes.undated.writes + changes.undated.deletes > 0 {
            groups[group]?.cells[grid.number(of: undated), default: .init()].add(changes.cell)
        }
    }

    private func isWrittenByServer(_ key: ArraySlice<UInt8>) -> Bool {
        keyspace.isFHIR
            && (key.first == UInt8(ascii: "$") || key.starts(with: "Subscription/".utf8))
    }

    private static func lower(_ a: ArraySlice<UInt8>?, _ b: ArraySlice<UInt8>?) -> ArraySlice<
        UInt8
    >? {
        guard let a, let b else { return a ?? b }
        return compareBytes(a, b) <= 0 ? a : b
    }

    private func enterGroup(of key: ArraySlice<UInt8>) throws {
        let group = Timeline.group(of: key)
        guard group != currentGroup else { return }
        var name = Timeline.name(ofGroup: group)
        if groups[name] == nil, groups.count >= Self.groupsMax { name = "(other)" }
        if name != current?.group {
            try leaveGroup()
            current = groups.removeValue(forKey: name) ?? .init(keyspace: keyspace, group: name)
        }
        currentGroup = Bytes(group)[...]
    }

    private func leaveGroup() throws {
        for (number, sample) in samples {
            let compressed = try Zstandard.compress(sample).count
            current?.cells[number]?.sampled.raw += sample.count
            current?.cells[number]?.sampled.compressed += compressed
        }
        if let current { groups[current.group] = current }
        (samples, current, currentGroup) = ([:], nil, nil)
    }

    /// - Parameter row: nil for a deletion that compaction has removed.
    private func note(_ row: RowView?, after past: Past, at time: UInt64) throws {
        if let row, keyspace.isFHIR, row.isByRetention || RetentionRecords.isShortLived(row.key) {
            if row.isExpunge, row.key.starts(with: "Task/".utf8), actors.includes(row.actor) {
                removals = .init(count: removals.count + 1, first: min(removals.first, time))
            }
            return
        }
        // The server rewrites and deletes these in bulk, which must not look like an attack.
        if let row, keyspace.isFHIR, row.actor == nil, row.key.starts(with: ExceptionKey.prefix) {
            return
        }
        // The server places and ends marks under the name of a client who undoes a merge or finishes a review.
        if let row, keyspace.isFHIR, row.key.starts(with: RecoveryHold.markPrefix) { return }
        let (version, record) = (try row?.decoded(), try row?.record())
        var mark = version.flatMap { ActorTally.Mark($0.authorship.kind) }
        // No revert expunges, so that mark is false.
        if mark == .revert, row?.isExpunge == true { mark = nil }
        if mark == .revert, let row { try undo(with: row, record, at: time) }
        // An expiry has no author, so the deletion counts as that of the user who attached the lease.
        let actor = row?.actor ?? (record == nil ? past.leasing?.actor : nil)
        guard actors.includes(actor) else { return }
        var change = Change(
            share: .init(name: String(decoding: actor ?? [], as: UTF8.self), recovery: mark),
            time: time, before: past.live, isByCreator: past.creation?.actor == actor)
        if let row, let record {
            if let live = past.live {
                if mark == nil { change.harms = try Self.harms(of: row, record, over: live) }
            } else if mark == nil {
                (change.cell.creates, change.cell.lastCreate) = (1, time)
                change.cell.opaqueCreates = Opacity.isOpaque(record.value[...]) ? 1 : 0
            } else {
                (change.cell.creates, change.cell.markedCreates) = (1, 1)
            }
            (change.cell.writes, change.share.writes) = (1, 1)
            let number = grid.number(of: time)
            let free = Self.sampleBytes - (samples[number]?.count ?? 0)
            if free > 0, !record.value.isEmpty {
                samples[number, default: []] += record.value.prefix(min(free, 4_096))
            }
        } else if row?.isExpunge != true, let live = past.live, live.lease != .none,
            past.leasing == nil, actor == nil || actor == live.actor
        {
            leaseEnds.add(.init(count: 1, first: time))
            return
        } else {
            change.share.deletes = 1
            if mark == nil {
                change.harms = row?.isExpunge == true ? [.massDeletion, .expunge] : [.massDeletion]
            }
        }
        guard !change.harms.isEmpty, row?.isExpunge != true else { return add(change) }
        if pending.count == Self.pendingMax { add(pending.removeFirst()) }
        pending.append(change)
    }

    private static func harms(of row: RowView, _ record: Record, over live: RowView) throws
        -> [Outlier.Kind]
    {
        guard let old = try live.record() else { return [] }
        var harms: [Outlier.Kind] = live.lease == .none && row.lease != .none ? [.leased] : []
        if Opacity.isOpaque(record.value[...]) {
            if !Opacity.isOpaque(old.value[...]) { harms.append(.ciphertext) }
        } else if live.lease == .none, Overwrite.destroys(old, with: record) {
            harms.append(.overwrite)
        }
        return harms
    }

    /// The mark is only the writer's claim. A revert undoes a change, and the key's later ones, if it brings back the
    /// content from before the change, or removes a record that the change's author created.
    ///
    /// - Parameter record: of `revert`; nil for a deletion.
    private func undo(with revert: RowView, _ record: Record?, at time: UInt64) throws {
        let first = try pending.firstIndex { change in
            guard let record else { return change.isByCreator && !change.share.name.isEmpty }
            guard let before = change.before, let old = try before.record() else { return false }
            guard keyspace.isFHIR else { return old.value == record.value }
            // A revert may amend a resource, so it only has to be no harm itself.
            return try Self.harms(of: revert, record, over: before).isEmpty
        }
        guard let first else { return }
        for change in pending[first...] { add(change, undoneAt: time) }
        pending.removeSubrange(first...)
    }

    private func add(_ change: Change, undoneAt reverted: UInt64? = nil) {
        var (cell, share) = (change.cell, change.share)
        let time = change.time
        share.period = .init(count: 1, first: time, last: time)
        share.turnedOpaque = change.harms.contains(.ciphertext) ? 1 : 0
        if let reverted {
            share.undone = .init(count: 1, first: time, last: reverted)
            (cell.turnover, cell.undoneOpaque) = (share.deletes, share.turnedOpaque)
        } else if share.recovery != nil {
            (cell.turnover, cell.marked) = (share.deletes, 1)
        } else {
            for kind in change.harms { share.harms[kind] = share.period }
            cell.harms = share.harms
        }
        if let end = pruned?.end, time <= end, let group = current?.group {
            pruned?.groups[group, default: .init()].creates +=
                cell.creates - cell.opaqueCreates - cell.markedCreates
            if time == pruned?.undated {
                pruned?.groups[group]?.undated.add(cell)
                cell = Timeline.Cell()
            }
        }
        let number = grid.number(of: time)
        current?.cells[number, default: .init()].add(cell)
        current?.cells[number]?.actors.add(share)
    }
}
