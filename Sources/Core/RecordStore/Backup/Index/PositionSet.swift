import Primitives
import RecordModel

/// Positions of versions, as ranges.
package struct PositionSet: Sendable {
    /// Ascending and disjoint.
    private var ranges: [ClosedRange<VersionPosition>] = []

    package init() {}

    package static var everything: PositionSet {
        var all = PositionSet()
        all.ranges = [VersionPosition.lowest...VersionPosition.highest]
        return all
    }

    package var rangeCount: Int { ranges.count }

    /// - Parameter position: not below any that it has.
    /// - Parameter extending: also adds the positions between the last one and this.
    mutating func append(_ position: VersionPosition, extending: Bool) {
        if let last = ranges.last, extending || last.upperBound == position {
            ranges[ranges.count - 1] = last.lowerBound...position
        } else {
            ranges.append(position...position)
        }
    }

    /// - Parameter later: has no position below any of this set.
    package mutating func append(_ later: PositionSet) { ranges += later.ranges }

    package func contains(_ position: VersionPosition) -> Bool {
        var (lower, upper) = (0, ranges.count)
        while lower < upper {
            let middle = (lower &+ upper) / 2
            if ranges[middle].upperBound < position { lower = middle &+ 1 } else { upper = middle }
        }
        return lower < ranges.count && !(position < ranges[lower].lowerBound)
    }
}

extension VersionPosition {
    fileprivate static let lowest = VersionPosition(revision: Revision(.min), subRevision: 0)
    fileprivate static let highest = VersionPosition(revision: Revision(.max), subRevision: .max)

    /// Twelve bytes that sort as positions do, unless a revision is negative.
    package var sortKey: Bytes {
        var key = Bytes()
        key.reserveCapacity(12)
        KeyLayout.appendBigEndian(revision.rawValue, to: &key)
        KeyLayout.appendBigEndian(subRevision, to: &key)
        return key
    }

    package init(sortKey key: PackedRows.Raw) {
        precondition(key.count == 12, "a position of \(key.count) bytes")
        self.init(
            revision: Revision(key.loadUnaligned(as: Int64.self).bigEndian),
            subRevision: key.loadUnaligned(fromByteOffset: 8, as: UInt32.self).bigEndian)
    }
}
