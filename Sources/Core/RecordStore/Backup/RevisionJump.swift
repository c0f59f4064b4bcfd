import RecordModel

/// Chooses the revision at which a restored keyspace resumes (docs/formats/recovery-point.md).
///
/// It is the time of the restore in microseconds since 1970. A keyspace issues far fewer than one
/// revision per microsecond, so its revision stays behind the clock, and a later restore starts above
/// everything that the source or an earlier restore has issued.
package enum RevisionJump {
    /// Leaves 2^48 revisions below 2^53, the limit of integers that JSON clients keep exact.
    static let ceiling: Int64 = 1 << 53 - 1 << 48
    /// The start of 2020. An earlier clock was never set.
    private static let plausibleClockMin: UInt64 = 1_577_836_800_000_000
    /// The smallest jump without a usable clock: 12 days at a million revisions per second.
    private static let fallbackMin: Int64 = 1 << 40
    private static let fallbackSpread: UInt64 = 1 << 44
    /// The highest revision of a recovery point that leaves room for a jump.
    static let pointMax = Revision(ceiling - fallbackMin - Int64(fallbackSpread))

    /// - Parameter point: at most `pointMax`.
    package static func target(from point: Revision, atMicroseconds time: UInt64) -> Revision {
        if time >= plausibleClockMin, time <= UInt64(ceiling), Int64(time) > point.rawValue + 1 {
            return Revision(Int64(time))
        }
        // This clock is wrong, or that of an earlier restore was. The point must still restore, and
        // the time still separates one restore from another.
        return Revision(point.rawValue + fallbackMin + Int64(time % fallbackSpread))
    }
}
