/// The changes to one group of keys in a pruned period, found by comparing its two ends.
///
/// They all get one date, and hours of ordinary work would look like a sudden attack. So creates offset deletes, and
/// only a share of the records counts, never a fixed number.
struct PrunedChanges {
    /// The changes whose time is lost.
    var undated = Timeline.Cell()
    /// Live at the start of the period.
    var records = 0
    var creates = 0

    /// Without the harms that ordinary work explains.
    var cell: Timeline.Cell {
        var cell = undated
        let deletes = cell[.massDeletion].count
        let loss = deletes - creates
        if !Outlier.isShare(loss, of: records), 2 * loss < records {
            (cell.turnover, cell.harms[.massDeletion]) = (cell.turnover + deletes, nil)
        }
        if 2 * cell[.overwrite].count < records { cell.harms[.overwrite] = nil }
        return cell
    }
}
