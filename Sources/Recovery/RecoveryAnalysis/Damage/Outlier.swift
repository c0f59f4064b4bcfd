import Primitives
import RecordModel

/// An interval in which one group of keys changed as it would in an attack
/// (docs/reference/recovery.md, "Find the damage").
package struct Outlier: Hashable, Sendable, CustomStringConvertible {
    package enum Kind: String, Codable, Sendable {
        case massDeletion = "mass deletion"
        case ciphertext = "values turned into ciphertext"
        case overwrite = "mass overwrite"
        case leased = "records put under a lease"
        case expunge = "mass expunge"
        case keyspaceDeletion = "keyspace deletion"
        case retention = "shortened retention"
    }

    package static let countMin = 10
    /// A change is massive from this share of the group's records on, or from `countAlways`.
    private static let shareMin = 0.05
    static let countAlways = 1_000
    /// For the kinds that ordinary work hardly ever has, whatever the number of records.
    package static let rareMin = 5
    /// For the deletion of at least half of a keyspace.
    private static let halvingMin = 3
    /// Times the usual count.
    private static let factor = 10.0
    /// Earlier intervals that it takes to know the usual count.
    static let historyMin = 3

    package var keyspace: KeyspaceID
    package var group: String
    package var kind: Kind
    package var interval: Int
    package var count: Int
    /// The first write of this kind in the interval, or in the unusual intervals just before it. If the archive does
    /// not date the change, the earliest time that is possible.
    package var onset: UTCTime
    /// The authors of the changes, the one with the most first.
    package var actors: [String]
    /// The authors whose own share is substantial (`Attribution`). An empty name stands for changes without an author.
    package var suspects: [String] = []

    package var description: String { "\(kind.rawValue) in \(keyspace) \(group) from \(onset)" }

    /// In the groups of one keyspace, and in their total.
    static func find(in groups: [Timeline.Series], total: Timeline.Series) -> [Outlier] {
        [Kind.massDeletion, .ciphertext, .overwrite, .leased, .expunge].flatMap { kind in
            let (inGroups, inTotal) = (
                groups.flatMap { sudden(kind, in: $0) }, sudden(kind, in: total)
            )
            let flagged = Dictionary(grouping: inGroups + inTotal, by: \.interval).mapValues {
                Set($0.flatMap(\.suspects))
            }
            let found = inGroups + groups.flatMap { gradual(kind, in: $0, besides: flagged) }
            let named = Set(found.flatMap(\.suspects) + [""])
            // Damage that is spread thinly over the groups shows only in the total.
            return found
                + (inTotal + gradual(kind, in: total, besides: flagged)).filter { outlier in
                    !named.isSuperset(of: outlier.suspects)
                        || !found.contains {
                            $0.interval == outlier.interval && $0.onset <= outlier.onset
                        }
                }
        }
    }

    static func isShare(_ count: Int, of records: Int) -> Bool {
        count >= countMin && Double(count) >= shareMin * Double(records)
    }

    /// The intervals with far more changes of a kind than usual.
    private static func sudden(_ kind: Kind, in series: Timeline.Series) -> [Outlier] {
        var found: [Attribution.Finding] = []
        var records = series.records
        // The counts of the earlier intervals that were not flagged.
        var usual = Usual()
        for (number, cell) in series.cells.sorted(by: { $0.key < $1.key }) {
            records += cell.creates
            defer { records -= cell.deletes }
            // An interval in which only a recovery wrote says nothing about the usual count.
            if cell.marked > 0, cell.marked == cell.writes + cell.deletes { continue }
            let count = cell[kind].count
            var isLarge = count >= countAlways || isShare(count, of: records)
            if kind == .ciphertext || kind == .expunge { isLarge = count >= rareMin }
            if kind == .massDeletion {
                if series.group == Timeline.Series.allKeys, count >= halvingMin,
                    2 * count >= records
                {
                    isLarge = true
                }
                // A queue creates while it deletes. That is normal until its usual rate is known.
                if usual.counts.count < historyMin, cell.lastCreate >= cell[kind].first,
                    2 * (cell.creates - cell.opaqueCreates - cell.markedCreates) >= count
                {
                    isLarge = false
                }
            }
            guard isLarge, Double(count) > factor * usual.level else {
                usual.counts.append(count)
                continue
            }
            var first = number
            while let earlier = series.cells[first - 1],
                Double(earlier[kind].count) > 2 * usual.level
            {
                first -= 1
            }
            var outlier = Outlier(kind, in: series, number, changes: cell)
            outlier.onset = UTCTime(microseconds: (series.cells[first] ?? cell)[kind].first)
            found.append(.init(outlier: outlier, start: number, changes: cell, records: records))
        }
        return Attribution.attribute(found, in: series)
    }

    /// Changes that add up over several intervals. Deletes count as far as creates do not replace them.
    ///
    /// - Parameter flagged: intervals with the suspects whose changes are left out. A slow author's changes in them
    ///   still count.
    private static func gradual(
        _ kind: Kind, in series: Timeline.Series, besides flagged: [Int: Set<String>]
    )
        -> [Outlier]
    {
        // Ordinary updates add up to every record in the end.
        guard kind != .overwrite else { return [] }
        var found: [Attribution.Finding] = []
        var start = 0
        var records = series.records
        var (run, loss) = (Timeline.Cell(), 0)
        // Deletes that creates have made up for. A queue's ups and downs stay below this.
        var turnover = 0
        for (number, whole) in series.cells.sorted(by: { $0.key < $1.key }) {
            records += whole.creates - whole.deletes
            let cell = flagged[number].map { whole.harms(kind, without: $0) } ?? whole
            if flagged[number] != nil, cell[kind].count == 0 { continue }
            if run[kind].count == 0 { start = number }
            loss +=
                cell[kind].count - (kind == .massDeletion ? cell.creates - cell.markedCreates : 0)
            if loss <= 0 {
                turnover += run[kind].count
                // The loss may begin in this interval, after its creates.
                (run, loss, start) = (cell, 0, number)
                continue
            }
            run.add(cell)
            guard isShare(loss, of: records + (kind == .massDeletion ? loss : 0)), loss > turnover
            else { continue }
            found.append(
                .init(
                    outlier: Outlier(kind, in: series, number, changes: run), start: start,
                    changes: run, records: records + loss))
            (run, loss) = (Timeline.Cell(), 0)
        }
        return Attribution.attribute(found, in: series)
    }

    private struct Usual {
        var counts: [Int] = []

        /// The median of the last 60 intervals, which the first few writes of an attack do not move.
        var level: Double {
            let recent = counts.suffix(60).sorted()
            return recent.count < historyMin ? 0 : Double(recent[recent.count / 2])
        }
    }
}

extension Outlier {
    private init(_ kind: Kind, in series: Timeline.Series, _ interval: Int, changes: Timeline.Cell)
    {
        self.init(
            keyspace: series.keyspace, group: series.group, kind: kind, interval: interval,
            count: changes[kind].count, onset: UTCTime(microseconds: changes[kind].first),
            actors: changes.actors.shares { $0.name.isEmpty ? 0 : $0[kind].count }.map(\.name))
    }

    /// A change to a whole keyspace, which the archive dates only by the last manifest before it.
    init(
        _ kind: Kind, of keyspace: KeyspaceID, after time: UTCTime, count: Int,
        _ grid: Timeline.Grid
    ) {
        let onset = time.adding(microseconds: 1)
        self.init(
            keyspace: keyspace, group: Timeline.Series.allKeys, kind: kind,
            interval: grid.number(of: onset.microseconds), count: count, onset: onset, actors: [])
    }
}

extension Timeline.Cell {
    /// The creates, and the harms of one kind by named users other than the suspects.
    fileprivate func harms(_ kind: Outlier.Kind, without suspects: Set<String>) -> Self {
        var rest = Self()
        (rest.creates, rest.markedCreates) = (creates, markedCreates)
        guard self[kind].count > 0 else { return rest }
        for share in actors.shares(by: { $0[kind].count })
        where !share.name.isEmpty && !suspects.contains(share.name) {
            rest.add(share[kind], as: kind)
            rest.actors.add(share)
        }
        return rest
    }
}
