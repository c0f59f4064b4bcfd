import Primitives

/// Decides which blocks of the audit log to copy to the backup repository, to anchor and to trim.
package enum AuditRetention {
    /// Blocks up to this one may be trimmed, and later ones must be copied.
    ///
    /// - Parameter repository: nil while backups are disabled.
    package static func copied(
        to repository: String?, noted: (repository: String, sequence: UInt64)?, floor: UInt64,
        head: UInt64
    ) -> UInt64 {
        guard let repository else { return head }
        return max(floor, noted.flatMap { $0.repository == repository ? $0.sequence : nil } ?? 0)
    }

    /// Divides a group's size among its chains. The larger ones share equally what the smaller ones leave.
    package static func shares(of kept: UInt64, among sizes: [UInt64]) -> [UInt64] {
        var (left, count) = (kept, UInt64(sizes.count))
        for size in sizes.sorted() where count > 1 && size <= left / count {
            (left, count) = (left - size, count - 1)
        }
        return sizes.map { _ in left / count }
    }

    /// The anchors of one audit group's chains, at one moment.
    package struct Anchored<Anchor: Equatable> {
        package static var intervalSeconds: Double { 60 }

        package let anchors: [Anchor]
        private let copies: [[UInt64]]
        private let time: UTCTime
        private let systemBytes: UInt64

        /// - Parameter copies: identifies each chain's copy: its start and its repository.
        /// - Parameter systemBytes: the size of all blocks that the chain of `system` has ever had.
        package init(_ anchors: [Anchor], copies: [[UInt64]], time: UTCTime, systemBytes: UInt64) {
            (self.anchors, self.copies) = (anchors, copies)
            (self.time, self.systemBytes) = (time, systemBytes)
        }

        /// A new chain or copy is anchored at once, and growth after an interval. Anchors are repeated before a trim
        /// of `system` can remove them.
        package func isDue(after last: Self?, kept: UInt64) -> Bool {
            guard let last, !anchors.isEmpty else { return !anchors.isEmpty }
            return copies != last.copies || systemBytes > last.systemBytes + kept / 2
                || anchors != last.anchors
                    && abs(time.seconds(since: last.time)) >= Self.intervalSeconds
        }
    }

    /// The index of the last block to trim. It trims to seven eighths of `kept`, so that it happens in few steps.
    /// An `end` is the size in bytes of all blocks through that one.
    package static func lastToTrim(
        of oldest: [(sequence: UInt64, end: UInt64)], copied: UInt64, end: UInt64, kept: UInt64
    ) -> Int? {
        let candidates = oldest.indices.filter { oldest[$0].sequence <= copied }
        return candidates.first { oldest[$0].end + kept / 8 * 7 >= end } ?? candidates.last
    }
}
