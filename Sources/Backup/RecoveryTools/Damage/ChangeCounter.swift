import FHIRSearch
import Primitives
import RecordModel
import SnapshotArchive

/// Counts the changes of one incarnation of a keyspace, per interval and group of keys.
final class ChangeCounter {
    /// Further groups are counted together.
    private static let groupsMax = 200
    private static let sampleBytes = 16 << 10

    /// A key before its next version.
    private struct Past {
        /// nil if the key does not exist.
        var live: RowView?
        /// The put that gave a lease to a record without one, while the record still has a lease.
        var leasing: RowView?

        mutating func advance(to row: RowView) {
            if row.lease == .none {
                leasing = nil
            } else if live?.lease == LeaseID.none {
                leasing = row
            }
            live = row.isDeletion ? nil : row
        }
    }

    private let keyspace: KeyspaceID
    private let grid: Timeline.Grid
    private let actors: ActorFilter
    private var groups: [String: Timeline.Series] = [:]
    private var current: Timeline.Series?
    private var currentGroup: ArraySlice<UInt8>?
    private var samples: [Int: Bytes] = [:]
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
        let record = try row?.record()
        // An expiry has no author, so the deletion counts as that of the user who attached the lease.
        let actor = row?.actor ?? (record == nil ? past.leasing?.actor : nil)
        guard actors.includes(actor) else { return }
        var change = Timeline.Cell()
        var harms: [Outlier.Kind] = []
        let number = grid.number(of: time)
        if let row, let record {
            let isOpaque = Opacity.isOpaque(record.value[...])
            if let live = past.live, let old = try live.record() {
                if live.lease == .none, row.lease != .none { harms.append(.leased) }
                if isOpaque {
                    if !Opacity.isOpaque(old.value[...]) { harms.append(.ciphertext) }
                } else if live.lease == .none, Overwrite.destroys(old, with: record) {
                    harms.append(.overwrite)
                }
            } else {
                (change.creates, change.opaqueCreates, change.lastCreate) = (
                    1, isOpaque ? 1 : 0, time
                )
            }
            change.writes = 1
            let free = Self.sampleBytes - (samples[number]?.count ?? 0)
            if free > 0, !record.value.isEmpty {
                samples[number, default: []] += record.value.prefix(min(free, 4_096))
            }
        } else if row?.isExpunge == true {
            harms = [.massDeletion, .expunge]
        } else if let live = past.live, live.lease != .none, past.leasing == nil,
            actor == nil || actor == live.actor
        {
            leaseEnds = .init(count: leaseEnds.count + 1, first: min(leaseEnds.first, time))
            return
        } else {
            harms = [.massDeletion]
        }
        for kind in harms { change.add(.init(count: 1, first: time), as: kind) }
        if let end = pruned?.end, time <= end, let group = current?.group {
            pruned?.groups[group, default: .init()].creates += change.creates - change.opaqueCreates
            if time == pruned?.undated {
                pruned?.groups[group]?.undated.add(change)
                change = Timeline.Cell()
            }
        }
        current?.cells[number, default: .init()].add(change)
        if let actor {
            current?.cells[number]?.actors.add(actor, writes: change.writes, harms: harms)
        }
    }
}
