import Primitives
import RecordModel

/// An interval in which one group of keys changed as it would in an attack
/// (docs/operations/recovery.md, "Find the damage").
package struct Outlier: Hashable, Sendable {
    package enum Kind: String, Codable, Sendable {
        case massDeletion = "mass deletion"
        case ciphertext = "values turned into ciphertext"
    }

    private static let deletesMin = 10
    /// A deletion is massive from this share of the group's records on, or from `deletesAlways`.
    private static let deletedShareMin = 0.05
    private static let deletesAlways = 1_000
    private static let turnedMin = 5
    /// Times the usual count.
    private static let factor = 10.0
    /// Earlier intervals that it takes to know the usual count.
    private static let historyMin = 3

    package var keyspace: KeyspaceID
    package var group: String
    package var kind: Kind
    package var interval: Int
    package var count: Int
    /// The first write of this kind in the interval, or in the unusual intervals just before it.
    package var onset: UTCTime
    /// The authors of the interval's changes of this kind, the one with the most first.
    package var actors: [String]

    static func find(in series: Timeline.Series) -> [Outlier] {
        var outliers: [Outlier] = []
        var records = series.records
        // The counts of the earlier intervals that were not flagged.
        var (deletes, turned) = (Usual(), Usual())
        func flag(
            _ kind: Kind, _ number: Int, usual: Double,
            _ measure: (Timeline.Cell) -> (count: Int, first: UInt64)
        ) {
            var first = number
            while let earlier = series.cells[first - 1], Double(measure(earlier).count) > 2 * usual
            { first -= 1 }
            guard let cell = series.cells[number], let start = series.cells[first] else { return }
            let actors = cell.actors.shares { kind == .massDeletion ? $0.deletes : $0.turnedOpaque }
            outliers.append(
                Outlier(
                    keyspace: series.keyspace, group: series.group, kind: kind, interval: number,
                    count: measure(cell).count,
                    onset: UTCTime(microseconds: measure(start).first), actors: actors.map(\.name)))
        }
        for (number, cell) in series.cells.sorted(by: { $0.key < $1.key }) {
            records += cell.creates
            let isLarge =
                cell.deletes >= deletesMin
                && (cell.deletes >= deletesAlways
                    || Double(cell.deletes) >= deletedShareMin * Double(records))
            // A queue deletes what it has just created. That is normal until its usual rate is known.
            let isQueue =
                2 * (cell.creates - cell.opaqueCreates) >= cell.deletes
                && deletes.counts.count < historyMin
            if isLarge, !isQueue, Double(cell.deletes) > factor * deletes.level {
                flag(.massDeletion, number, usual: deletes.level) { ($0.deletes, $0.firstDelete) }
            } else {
                deletes.counts.append(cell.deletes)
            }
            if cell.turnedOpaque >= turnedMin, Double(cell.turnedOpaque) > factor * turned.level {
                flag(.ciphertext, number, usual: turned.level) { ($0.turnedOpaque, $0.firstTurned) }
            } else {
                turned.counts.append(cell.turnedOpaque)
            }
            records -= cell.deletes
        }
        return outliers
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
