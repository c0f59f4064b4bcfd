import Primitives
import RecordModel

/// Reads of several pages. A leg gives their last revision and their floor.
extension TransferParty {
    func forEachVersion(
        in keys: KeyInterval, after: VersionPosition? = nil, _ leg: TransferCursor.Leg,
        _ body: (RecordVersion) -> Void
    ) throws {
        var (next, after): (Bytes?, VersionPosition?) = (keys.lower, after)
        while let lower = next {
            let page = try read(
                .versions(
                    KeyInterval(lower: lower, upper: keys.upper), after: after,
                    through: leg.revision, floor: leg.floor, .rows))
            try VersionRow.decodeAll(page.content).forEach(body)
            (next, after) = (page.nextKey, page.nextAfter)
        }
    }

    /// - Returns: the sum of the pages, with the key at which the next begins.
    func digest(
        of keys: KeyInterval, _ leg: TransferCursor.Leg, _ form: TransferRead.Form = .digest,
        pagesMax: Int = .max
    ) throws -> TransferPage {
        var (sum, pages) = (TransferPage(), 0)
        sum.nextKey = keys.lower
        while let lower = sum.nextKey, pages < pagesMax {
            let page = try read(
                .versions(
                    KeyInterval(lower: lower, upper: keys.upper), after: nil,
                    through: leg.revision, floor: leg.floor, form))
            (sum.nextKey, sum.count, pages) = (page.nextKey, sum.count + page.count, pages + 1)
            sum.digest.add(page.digest)
        }
        return sum
    }

    /// - Parameter end: nil for the newest revision.
    /// - Returns: the last page.
    @discardableResult func forEachChange(
        after start: Revision, through end: Revision?, pagesMax: Int = .max,
        _ body: (RecordVersion) -> Void
    ) throws -> TransferPage {
        var (reached, pages) = (start, 0)
        while true {
            let page = try read(.changes(.everything, after: reached, through: end, .rows))
            try VersionRow.decodeAll(page.content).forEach(body)
            (reached, pages) = (page.through, pages + 1)
            if reached >= end ?? page.revision || pages == pagesMax { return page }
        }
    }
}
