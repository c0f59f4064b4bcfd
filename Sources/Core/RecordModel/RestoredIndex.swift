import Primitives

/// The derived index of a base that serves before its restore has sent all of it
/// (docs/formats/ingestion.md, "Serving early").
package struct RestoredIndex: Hashable, Sendable {
    /// The leader builds the index itself once it has received no part for so long.
    package static let silenceMicrosecondsMax: UInt64 = 60_000_000

    /// The restored versions are those up to this revision.
    package var revision: Revision
    /// The live records at that revision.
    package var records: UInt64
    package var nextSequence: UInt64 = 0
    /// The entries' terms so far, less the blocks' postings.
    package var postingsLeft: UInt64 = 0
    /// The timestamp of the last part, or of the start of the leader's pass. 0 before the activation.
    package var microseconds: UInt64 = 0
    /// An estimate.
    package var secondsLeft: UInt64
    /// The restore has stopped, and the leader's pass completes the index.
    package var isAbandoned = false

    package init(revision: Revision, records: UInt64, secondsLeft: UInt64) {
        (self.revision, self.records, self.secondsLeft) = (revision, records, secondsLeft)
    }

    /// Whether a record is indexed before its base opens. Every read of a patient looks for the Patients that were merged
    /// into it, so this is true of each Patient that may have a `link`, even under an escaped name.
    package static func isNeededEarly(key: Bytes, value: Bytes) -> Bool {
        guard key.starts(with: "Patient/".utf8) else { return false }
        return value.withUnsafeBytes { text in
            var window: UInt64 = 0
            for byte in text {
                window = window << 8 | UInt64(byte)
                // "link" in quotes, or \u006 and any digit: its letters are 69 to 6E.
                if window << 16 == 0x226C_696E_6B22_0000 || window << 24 == 0x5C75_3030_3600_0000 {
                    return true
                }
            }
            return false
        }
    }
}
