import Primitives

/// The revisions that a keyspace has skipped. The source of a recovery point may have issued them after
/// the point, or a deleted keyspace of the same name before its deletion. A client that presents one has
/// seen a history that this keyspace does not have. They are independent of the compaction floor: history
/// below a gap stays readable.
///
/// Invariant: the gaps are in ascending order and do not overlap; there are at most `gapsMax`.
package struct SkippedRevisions: Hashable, Sendable {
    /// The revisions strictly between `point` and `resumed`. Both ends are valid revisions and show
    /// the same data.
    package struct Gap: Hashable, Sendable {
        /// The revision of the recovery point.
        package var point: Revision
        /// The keyspace's revision right after the restore.
        package var resumed: Revision

        package init(point: Revision, resumed: Revision) {
            self.point = point
            self.resumed = resumed
        }
    }

    /// One per restore in a chain of backups and restores. A restore that would add more is refused.
    package static let gapsMax = 1_024
    package static let none = SkippedRevisions()

    package let gaps: [Gap]

    private init() { gaps = [] }

    /// Returns nil if the gaps violate the invariant.
    package init?(_ gaps: [Gap]) {
        guard gaps.count <= Self.gapsMax else { return nil }
        var previous = Revision.initial
        for gap in gaps {
            guard previous <= gap.point, gap.point < gap.resumed else { return nil }
            previous = gap.resumed
        }
        self.gaps = gaps
    }

    /// The gap of a keyspace whose first write follows `start`, because an earlier keyspace with its name may have
    /// issued the revisions below. None if `start` is `Revision.initial`.
    package init(before start: Revision) {
        gaps = start > .initial ? [Gap(point: .initial, resumed: start)] : []
    }

    package var isEmpty: Bool { gaps.isEmpty }

    /// The lowest current revision that a keyspace with these gaps can have.
    package var end: Revision { gaps.last?.resumed ?? .none }

    /// If `revision` was skipped, the first valid revision after it; otherwise nil.
    package func resumption(after revision: Revision) -> Revision? {
        gaps.first { $0.point < revision && revision < $0.resumed }?.resumed
    }

    /// Like `resumption(after:)`, for the position at which a watch or feed starts. A client that has seen the keyspace
    /// empty starts at revision 2. It has received no change, so it may cross a gap that begins there.
    package func resumption(startingAt position: VersionPosition) -> Revision? {
        let isFirst = position == VersionPosition(revision: Revision.initial.next, subRevision: 0)
        return isFirst ? nil : resumption(after: position.revision)
    }

    /// The revision `count` changes before `revision`, not counting gaps. It may be negative.
    ///
    /// - Parameter count: at least 0.
    package func revision(_ count: Int64, before revision: Revision) -> Revision {
        var (position, remaining) = (revision.rawValue, count)
        for gap in gaps.reversed() where gap.resumed.rawValue <= position {
            let sinceGap = position - gap.resumed.rawValue
            if remaining < sinceGap { break }
            (position, remaining) = (gap.point.rawValue, remaining - sinceGap)
        }
        return Revision(position - remaining)
    }
}

extension SkippedRevisions {
    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(gaps.count))
        for gap in gaps {
            writer.writeVarint(UInt64(gap.point.rawValue))
            writer.writeVarint(UInt64(gap.resumed.rawValue))
        }
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let offset = reader.offset
        var gaps: [Gap] = []
        for _ in 0..<(try reader.readCount("skippedRevisions", elementBytesMin: 2)) {
            gaps.append(
                Gap(
                    point: Revision(try reader.readPositive("gap.point")),
                    resumed: Revision(try reader.readPositive("gap.resumed"))))
        }
        guard let valid = SkippedRevisions(gaps) else {
            throw .invalid(field: "skippedRevisions", offset: offset)
        }
        self = valid
    }
}
