import FHIRCore
import Foundation

extension LocalZone {
    /// From 1800 to 2100, in seconds since 1970.
    private static let covered: Range<TimeInterval> = -5_364_662_400..<4_102_444_800

    /// nil unless the name is `UTC` or one such as `Europe/London`. Abbreviations mislead: Foundation reads `BST` as
    /// Bangladesh.
    package init?(named name: String) {
        if name == Self.utc.name {
            self = .utc
            return
        }
        guard name.contains("/"), let zone = TimeZone(identifier: name) else { return nil }
        var periods: [Period] = []
        var next: Date? = Date(timeIntervalSince1970: Self.covered.lowerBound)
        while let start = next, Self.covered.contains(start.timeIntervalSince1970) {
            periods.append(
                Period(
                    start: Int64(start.timeIntervalSince1970),
                    offsetSeconds: Int64(zone.secondsFromGMT(for: start))))
            next = zone.nextDaylightSavingTimeTransition(after: start + 1)
        }
        self.init(name: name, periods: periods)
    }
}
