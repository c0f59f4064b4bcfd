/// Decides which blocks of the audit log to copy to the backup repository, and which to trim.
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

    /// The index of the last block to trim. It trims to seven eighths of `kept`, so that it happens in few steps.
    /// An `end` is the size in bytes of all blocks through that one.
    package static func lastToTrim(
        of oldest: [(sequence: UInt64, end: UInt64)], copied: UInt64, end: UInt64, kept: UInt64
    ) -> Int? {
        let candidates = oldest.indices.filter { oldest[$0].sequence <= copied }
        return candidates.first { oldest[$0].end + kept / 8 * 7 >= end } ?? candidates.last
    }
}
