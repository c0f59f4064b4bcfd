import BackupRepository
import Primitives
import RecordModel
import SnapshotArchive

/// Writes and deletes per interval and group of keys, with the outliers among them.
package struct Timeline: Sendable {
    package static let intervalsMax = 2_000
    /// Further groups of a keyspace are counted together.
    private static let groupsMax = 200
    private static let sampleBytes = 16 << 10

    package struct Cell: Sendable {
        package var writes = 0
        /// Of `writes`, those that created their key.
        package var creates = 0
        /// Without the ends of leased keys.
        package var deletes = 0
        /// Overwrites that replaced an ordinary value with one that looks like ciphertext.
        package var turnedOpaque = 0
        /// Changes without an author are not in it.
        package var actors = ActorTally()
        var opaqueCreates = 0
        var firstDelete = UInt64.max
        var firstTurned = UInt64.max
        var sampled = (raw: 0, compressed: 0)

        /// Compressed size over raw size, of a sample of the values; nil without values.
        package var compression: Double? {
            sampled.raw > 0 ? min(1, Double(sampled.compressed) / Double(sampled.raw)) : nil
        }

        mutating func add(_ other: Cell) {
            writes += other.writes
            creates += other.creates
            deletes += other.deletes
            turnedOpaque += other.turnedOpaque
            actors.add(other.actors)
            opaqueCreates += other.opaqueCreates
            firstDelete = min(firstDelete, other.firstDelete)
            firstTurned = min(firstTurned, other.firstTurned)
            sampled = (
                sampled.raw + other.sampled.raw, sampled.compressed + other.sampled.compressed
            )
        }
    }

    /// One group of keys over time.
    package struct Series: Sendable {
        package var keyspace: KeyspaceID
        /// A FHIR resource type or a key's first path element; `allKeys` for the whole keyspace.
        package var group: String
        /// Live records at `from`.
        var records = 0
        /// By the interval's number. Intervals without changes are absent.
        package var cells: [Int: Cell] = [:]

        package static let allKeys = "(all)"
    }

    package let from: UTCTime
    package let to: UTCTime
    package let intervalSeconds: Int64
    package private(set) var series: [Series] = []
    /// In the order of their onsets.
    package private(set) var outliers: [Outlier] = []

    /// The last moment before the first outlier's onset; nil without outliers.
    package var lastClean: UTCTime? { outliers.first?.onset.adding(microseconds: -1) }

    package func start(ofInterval number: Int) -> UTCTime {
        UTCTime(microseconds: (from.microseconds / width + UInt64(number)) * width)
    }

    package var intervals: Int { Int(to.microseconds / width - from.microseconds / width) + 1 }
    private var width: UInt64 { UInt64(intervalSeconds) * 1_000_000 }

    /// Reads every row of the source, so that each change is compared with the version before it.
    ///
    /// - Parameter intervalSeconds: nil for a width that gives at most 240 intervals.
    /// - Parameter actors: selects the changes that are counted and checked for outliers.
    package init(
        of source: any RestoreSource, from: UTCTime, to: UTCTime, intervalSeconds: Int64?,
        actors: ActorFilter = ActorFilter(), workspace: Workspace
    ) async throws {
        (self.from, self.to) = (min(from, to), to)
        let seconds = to.seconds(since: from)
        self.intervalSeconds =
            intervalSeconds.map { min($0, 366 * 86_400) } ?? [
                1, 10, 60, 600, 3_600, 21_600, 86_400,
            ].first { seconds / Double($0) <= 240 } ?? 30 * 86_400
        guard intervals <= Self.intervalsMax else {
            throw BackupProblem(
                .refused,
                "the timeline would have \(intervals) intervals, and the limit is \(Self.intervalsMax); use a longer --interval, or --from and --to"
            )
        }
        for keyspace in source.keyspaces {
            let groups = try await count(keyspace, source, actors, workspace)
            var total = Series(keyspace: keyspace.id, group: Series.allKeys)
            for group in groups {
                total.records += group.records
                for (number, cell) in group.cells { total.cells[number, default: Cell()].add(cell) }
            }
            let found = groups.flatMap(Outlier.find(in:))
            // Damage that is spread thinly over the groups shows only in the total.
            outliers +=
                found
                + Outlier.find(in: total).filter { outlier in
                    !found.contains {
                        $0.kind == outlier.kind && $0.interval == outlier.interval
                            && $0.onset <= outlier.onset
                    }
                }
            series += [total] + groups
        }
        outliers.sort { ($0.onset, $0.interval, $0.group) < ($1.onset, $1.interval, $1.group) }
    }

    /// Up to the first slash after the first character, which is the resource type in keyspace `fhir`.
    static func group(of key: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        key.prefix(64).dropFirst().firstIndex(of: UInt8(ascii: "/")).map { key[..<$0] } ?? []
    }

    static func name(ofGroup group: ArraySlice<UInt8>) -> String {
        group.isEmpty ? "(no prefix)" : printable(String(decoding: group, as: UTF8.self))
    }

    private func count(
        _ keyspace: RestoredKeyspace, _ source: any RestoreSource, _ actors: ActorFilter,
        _ workspace: Workspace
    ) async throws -> [Series] {
        var finished: [String: Series] = [:]
        var current = Series(keyspace: keyspace.id, group: "")
        var currentKey: ArraySlice<UInt8>?
        var samples: [Int: Bytes] = [:]
        func finishGroup() throws {
            for (number, sample) in samples {
                current.cells[number]?.sampled.raw += sample.count
                current.cells[number]?.sampled.compressed += try Zstandard.compress(sample).count
            }
            samples = [:]
            if currentKey != nil { finished[current.group] = current }
        }
        let cursor = try RowCursor(source, keyspace.id)
        var (previous, done): (RowView?, Int) = (nil, 0)
        while let row = try await cursor.next() {
            defer { previous = row }
            done += 1
            if done % 4_096 == 0 {
                workspace.progress(
                    "reading the versions of \(keyspace.id)", done, of: keyspace.rowCount)
            }
            let group = Self.group(of: row.key)
            if group != currentKey {
                var name = Self.name(ofGroup: group)
                if finished[name] == nil, finished.count >= Self.groupsMax { name = "(other)" }
                if name != current.group {
                    try finishGroup()
                    current =
                        finished.removeValue(forKey: name)
                        ?? Series(keyspace: keyspace.id, group: name)
                }
                currentKey = Bytes(group)[...]
            }
            let replaced = previous.flatMap { $0.key == row.key && !$0.isDeletion ? $0 : nil }
            guard row.microseconds >= from.microseconds else {
                current.records += (row.isDeletion ? 0 : 1) - (replaced == nil ? 0 : 1)
                continue
            }
            guard row.microseconds <= to.microseconds, actors.includes(row) else { continue }
            let number = Int(row.microseconds / width - from.microseconds / width)
            let value = try Self.note(
                row, replacing: replaced, in: &current.cells[number, default: Cell()])
            let room = Self.sampleBytes - (samples[number]?.count ?? 0)
            if room > 0, !value.isEmpty {
                samples[number, default: []] += value.prefix(min(room, 4_096))
            }
        }
        try finishGroup()
        return finished.values.filter { !$0.cells.isEmpty || $0.records > 0 }.sorted {
            $0.group < $1.group
        }
    }

    /// - Returns: the value that was written.
    private static func note(_ row: RowView, replacing replaced: RowView?, in cell: inout Cell)
        throws -> Bytes
    {
        let old = (writes: cell.writes, deletes: cell.deletes, turned: cell.turnedOpaque)
        let value = try count(row, replacing: replaced, in: &cell)
        if let actor = row.actor {
            let (writes, deletes) = (cell.writes - old.writes, cell.deletes - old.deletes)
            let turned = cell.turnedOpaque - old.turned
            cell.actors.add(actor, writes: writes, deletes: deletes, turnedOpaque: turned)
        }
        return value
    }

    private static func count(_ row: RowView, replacing replaced: RowView?, in cell: inout Cell)
        throws -> Bytes
    {
        guard let value = try row.record()?.value else {
            if let replaced, replaced.lease != LeaseID.none { return [] }
            cell.deletes += 1
            cell.firstDelete = min(cell.firstDelete, row.microseconds)
            return []
        }
        cell.writes += 1
        if replaced == nil { cell.creates += 1 }
        guard Opacity.isOpaque(value[...]) else { return value }
        if let before = try replaced?.record()?.value {
            guard !Opacity.isOpaque(before[...]) else { return value }
            cell.turnedOpaque += 1
            cell.firstTurned = min(cell.firstTurned, row.microseconds)
        } else {
            cell.opaqueCreates += 1
        }
        return value
    }
}

extension RowView {
    /// nil for a deletion.
    func record() throws(DecodingFailure) -> Record? {
        guard !isDeletion, case .put(let record) = try decoded().kind else { return nil }
        return record
    }
}
