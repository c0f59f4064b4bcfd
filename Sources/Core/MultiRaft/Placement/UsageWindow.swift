import Primitives

/// Turns a member's counters into rates over the last minute.
package struct UsageWindow: Sendable {
    /// Totals since the member started.
    package struct Sample: Sendable {
        package struct Replica: Sendable {
            package var requests: Int
            /// nil for a learner, whose commit index jumps while it catches up.
            package var commitIndex: UInt64?

            package init(requests: Int, commitIndex: UInt64?) {
                self.requests = requests
                self.commitIndex = commitIndex
            }
        }

        /// A monotonic clock.
        package var seconds: Double
        package var cpuSeconds = 0.0
        package var applySeconds = 0.0
        /// Stalls that have begun, and whether one lasts.
        package var stalls = (begun: 0, isLasting: false)
        package var replicas: [GroupID: Replica] = [:]

        package init(seconds: Double) { self.seconds = seconds }
    }

    package static let seconds = 60.0
    /// After a stall, a member is given no leaders for this long.
    package static let stallMemorySeconds = 600.0
    /// A burst right after a start is averaged over at least this long.
    private static let spanSecondsMin = 5.0

    /// At least a second apart, oldest first.
    private var samples: [Sample]
    private var stalledAt: Double?

    package init(first: Sample) { samples = [first] }

    /// Adds a sample, and sets the rates of `usage` and of its replicas.
    package mutating func complete(_ usage: inout MemberUsage, with now: Sample) {
        let last = samples[samples.count - 1]
        if now.stalls.isLasting || now.stalls.begun > last.stalls.begun { stalledAt = now.seconds }
        if now.seconds >= last.seconds + 1 { samples.append(now) }
        while samples.count > 1, samples[1].seconds <= now.seconds - Self.seconds {
            samples.removeFirst()
        }
        func rate(_ total: (Sample) -> Double?) -> Double {
            // A replica that has come during the window is measured from then on.
            let known = samples.reversed().prefix { total($0) != nil }
            guard let first = known.last, let from = total(first), let to = total(now) else {
                return 0
            }
            return max(0, to - from) / max(Self.spanSecondsMin, now.seconds - first.seconds)
        }
        usage.coresUsed = rate { $0.cpuSeconds }
        usage.applyBusy = min(1, rate { $0.applySeconds })
        usage.hasStalled = stalledAt.map { now.seconds - $0 < Self.stallMemorySeconds } ?? false
        for index in usage.replicas.indices {
            let group = usage.replicas[index].group
            usage.replicas[index].requestsPerSecond = rate {
                $0.replicas[group].map { Double($0.requests) }
            }
            usage.replicas[index].entriesPerSecond = rate {
                $0.replicas[group]?.commitIndex.map { Double($0) }
            }
        }
    }
}
