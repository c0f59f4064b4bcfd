import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import SnapshotArchive

/// Writes and deletes per interval and group of keys, with the outliers among them
/// (docs/reference/recovery.md, "Find the damage").
package struct Timeline: Sendable {
    package static let intervalsMax = 2_000
    /// Each makes the timeline start again. With more, it fails and names the next.
    private static let lostPacksMax = 20

    /// The changes of one kind that can destroy a record.
    package struct Harm: Sendable {
        package var count = 0
        package var first = UInt64.max
        package var last = UInt64.min

        mutating func add(_ other: Harm) {
            self = Harm(
                count: count + other.count, first: min(first, other.first),
                last: max(last, other.last))
        }
    }

    package struct Cell: Sendable {
        package var writes = 0
        /// Of `writes`, those that created their key.
        package var creates = 0
        package var actors = ActorTally()
        /// Without a recovery's changes, and without those that a revert has undone.
        var harms: [Outlier.Kind: Harm] = [:]
        /// The changes with the mark of a recovery, and the creates among them.
        var marked = 0, markedCreates = 0
        /// Overwrites with ciphertext that a revert has undone.
        var undoneOpaque = 0
        var opaqueCreates = 0
        /// Deletes that are no harm: a recovery's, those that a revert has undone, and the ordinary work of a pruned period.
        var turnover = 0
        var lastCreate = UInt64.min
        var sampled = (raw: 0, compressed: 0)

        package init() {}

        /// Without the ordinary ends of leased keys.
        package var deletes: Int {
            self[.massDeletion].count + self[.keyspaceDeletion].count + turnover
        }
        /// Overwrites that replaced an ordinary value with one that looks like ciphertext.
        package var turnedOpaque: Int { self[.ciphertext].count + undoneOpaque }

        /// Compressed size over raw size, of a sample of the values; nil without values.
        package var compression: Double? {
            sampled.raw > 0 ? min(1, Double(sampled.compressed) / Double(sampled.raw)) : nil
        }

        package subscript(kind: Outlier.Kind) -> Harm { harms[kind] ?? Harm() }

        mutating func add(_ harm: Harm, as kind: Outlier.Kind) {
            harms[kind, default: Harm()].add(harm)
        }

        package mutating func add(_ other: Cell) {
            writes += other.writes
            creates += other.creates
            actors.add(other.actors)
            for (kind, harm) in other.harms { add(harm, as: kind) }
            opaqueCreates += other.opaqueCreates
            turnover += other.turnover
            marked += other.marked
            markedCreates += other.markedCreates
            undoneOpaque += other.undoneOpaque
            lastCreate = max(lastCreate, other.lastCreate)
            sampled = (
                sampled.raw + other.sampled.raw, sampled.compressed + other.sampled.compressed
            )
        }
    }

    /// One group of keys over time.
    package struct Series: Sendable {
        /// Never a shard.
        package var keyspace: KeyspaceID
        /// A FHIR resource type or a key's first path element; `allKeys` for the whole keyspace.
        package var group: String
        /// Live records at `from`.
        var records = 0
        /// By the interval's number. Intervals without changes are absent.
        package var cells: [Int: Cell] = [:]

        package static let allKeys = "(all)"

        mutating func add(_ other: Series) {
            records += other.records
            for (number, cell) in other.cells { cells[number, default: Cell()].add(cell) }
        }
    }

    /// A period that the archive lacks. No moment strictly within it can be restored.
    package struct Gap: Codable, Sendable, CustomStringConvertible {
        package var from: UTCTime
        package var to: UTCTime
        /// The keyspaces whose changes in the gap are not all in the recovery point after it.
        package var unexamined: [String]
        /// True if its segments have expired and were pruned; otherwise nil.
        package var pruned: Bool?

        /// Whether no later moment counts as clean. Pruning is routine, and is no sign of damage.
        package var isSuspect: Bool { !unexamined.isEmpty && pruned != true }

        package var description: String {
            "\(pruned == true ? "pruned" : "gap in the") archive from \(from) to \(to): "
                + (unexamined.isEmpty
                    ? "its changes were read from the next recovery point"
                    : "\(pruned == true ? "only its two ends were compared" : "not examined") in \(unexamined.joined(separator: ", "))")
        }
    }

    /// The period that is shown, and its division into intervals.
    struct Grid: Sendable {
        let from: UTCTime
        let to: UTCTime
        let seconds: Int64

        private var width: UInt64 { UInt64(seconds) * 1_000_000 }
        var count: Int { number(of: to.microseconds) + 1 }

        /// - Parameter seconds: nil for a width that gives at most 240 intervals.
        init(from: UTCTime, to: UTCTime, seconds: Int64?) throws(BackupProblem) {
            (self.from, self.to) = (min(from, to), to)
            let length = to.seconds(since: from)
            let day: Int64 = 86_400
            let widths: [Int64] = [1, 10, 60, 600, 3_600, 21_600, day]
            let fitting: Int64 = widths.first { length / Double($0) <= 240 } ?? 30 * day
            self.seconds = min(seconds ?? fitting, 366 * day)
            guard count <= intervalsMax else {
                throw BackupProblem(
                    .refused,
                    "the timeline would have \(count) intervals, and the limit is \(intervalsMax); use a longer --interval, or --from and --to"
                )
            }
        }

        /// An earlier time belongs to the first interval.
        func number(of microseconds: UInt64) -> Int {
            Int(max(microseconds, from.microseconds) / width - from.microseconds / width)
        }

        func start(of number: Int) -> UTCTime {
            UTCTime(microseconds: (from.microseconds / width + UInt64(number)) * width)
        }

        /// Whether something that happened after `earliest`, and by `latest`, may be in the period.
        func mayInclude(after earliest: UTCTime, by latest: UTCTime) -> Bool {
            earliest < to && from <= latest
        }
    }

    private let grid: Grid
    package private(set) var series: [Series] = []
    /// In the order of their onsets.
    package private(set) var outliers: [Outlier] = []
    /// Oldest first.
    package let gaps: [Gap]
    /// What has erased records or history without being an outlier. They name no key.
    package private(set) var notes: [String]
    /// The last moment that can be restored, and before which the period has neither an outlier nor a suspect
    /// gap. nil if there is none.
    package private(set) var lastClean: UTCTime?
    /// Later than `lastClean` if that had to precede damage which a revert undid after this moment.
    package private(set) var lastBeforeOutliers: UTCTime?

    package var from: UTCTime { grid.from }
    package var to: UTCTime { grid.to }
    package var intervalSeconds: Int64 { grid.seconds }
    package var intervals: Int { grid.count }
    package func start(ofInterval number: Int) -> UTCTime { grid.start(of: number) }

    /// - Parameters:
    ///   - from: nil for the first recovery point.
    ///   - to: nil for the end of the archive.
    ///   - intervalSeconds: nil for a width that gives at most 240 intervals.
    ///   - selection: the keyspace and actors whose changes are counted and checked for outliers.
    package init(
        of chain: Chain, from: UTCTime? = nil, to: UTCTime? = nil, intervalSeconds: Int64? = nil,
        selection: RecordScope = RecordScope(keyspace: nil, prefix: []), identities: [AgeIdentity],
        workspace: Workspace
    ) async throws {
        // A pack that cannot be read makes a gap, so that the rest of the archive is still examined.
        var (chain, lost) = (chain, [String]())
        while true {
            do {
                self = try await Timeline(
                    reading: chain, from: from, to: to, intervalSeconds: intervalSeconds,
                    selection: selection, identities: identities, workspace: workspace)
                notes += lost
                return
            } catch let problem as BackupProblem where [.missing, .altered].contains(problem.kind) {
                guard lost.count < Self.lostPacksMax, !problem.object.isEmpty,
                    let rest = try await chain.widened().omitting(pack: problem.object),
                    rest.entries.contains(where: { $0.kind == .point })
                else { throw problem }
                chain = rest
                lost.append("\(problem); the changes in its manifest were not read from it")
            }
        }
    }

    private init(
        reading chain: Chain, from: UTCTime?, to: UTCTime?, intervalSeconds: Int64?,
        selection: RecordScope, identities: [AgeIdentity], workspace: Workspace
    ) async throws {
        let route = try chain.route(from: from, to: to)
        let first = route[0]
        grid = try Grid(
            from: from ?? max(first.point.covered, first.start.adding(microseconds: 1)),
            to: to ?? route[route.count - 1].end, seconds: intervalSeconds)
        let scan = DamageScan(chain, grid, selection, identities, workspace)
        try await scan.read(route)
        let found = try scan.finish(isAtEnd: to == nil)
        (gaps, notes) = (found.gaps, found.notes)
        outliers = found.outliers.sorted {
            ($0.onset, $0.interval, $0.keyspace.name, $0.group, $0.kind.rawValue)
                < ($1.onset, $1.interval, $1.keyspace.name, $1.group, $1.kind.rawValue)
        }
        // The incarnations of a keyspace were checked apart, and are shown together.
        var indices: [String: Int] = [:]
        for one in found.series {
            if let index = indices["\(one.keyspace) \(one.group)"] {
                series[index].add(one)
            } else {
                indices["\(one.keyspace) \(one.group)"] = series.count
                series.append(one)
            }
        }
        let authors = actors(since: 0)
        let undone = authors.shares(by: \.undone.count)
        notes += Self.listed(undone, "authors of undone changes") {
            "harmful changes by \($0.author) that a revert has undone, and that are no outlier: \($0.undone.count), "
                + "first at \(UTCTime(microseconds: $0.undone.first)); not undone: \($0.harmful)"
        }
        if authors.others.harmful > 0 {
            notes.append(
                "harmful changes whose authors are too many to name: \(authors.others.harmful); examine a shorter period"
            )
        }
        func restorable(_ time: UTCTime) -> UTCTime {
            var clean = time
            for gap in gaps where gap.from < clean && (clean < gap.to || gap.isSuspect) {
                clean = gap.from
            }
            return clean
        }
        let beforeOutliers = restorable(outliers.first?.onset.adding(microseconds: -1) ?? grid.to)
        var clean = beforeOutliers
        for period in undone.map(\.undone).sorted(by: { $0.first > $1.first })
        where period.first <= clean.microseconds && clean.microseconds < period.last {
            clean = restorable(UTCTime(microseconds: period.first).adding(microseconds: -1))
        }
        lastBeforeOutliers = beforeOutliers >= first.start ? beforeOutliers : nil
        lastClean = clean >= first.start ? clean : nil
    }

    /// One for each keyspace.
    package var totals: [Series] { series.filter { $0.group == Series.allKeys } }

    /// The changes from an interval on, in one keyspace or in all.
    package func actors(since interval: Int, in keyspace: KeyspaceID? = nil) -> ActorTally {
        var tally = ActorTally()
        for total in totals where total.keyspace == keyspace ?? total.keyspace {
            for number in total.cells.keys.sorted() where number >= interval {
                tally.add(
                    total.cells[number]?.actors ?? .init(), limit: ActorTally.notableActorsMax)
            }
        }
        return tally
    }

    package func interval(of time: UTCTime) -> Int { grid.number(of: time.microseconds) }

    /// A line for each of the first ten items, and one that counts the rest.
    package static func listed<Item>(_ items: [Item], _ plural: String, _ line: (Item) -> String)
        -> [String]
    {
        items.prefix(10).map(line)
            + (items.count > 10 ? ["\(items.count - 10) more \(plural)"] : [])
    }

    /// Up to the first slash after the first character, which is the resource type in keyspace `fhir`.
    static func group(of key: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        key.prefix(64).dropFirst().firstIndex(of: UInt8(ascii: "/")).map { key[..<$0] } ?? []
    }

    static func name(ofGroup group: ArraySlice<UInt8>) -> String {
        group.isEmpty ? "(no prefix)" : printable(String(decoding: group, as: UTF8.self))
    }
}

extension ActorTally.Share {
    /// For a sentence.
    package var author: String { name.isEmpty ? "no named user" : printable(name) }
}
