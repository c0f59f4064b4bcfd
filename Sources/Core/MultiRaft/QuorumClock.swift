import Primitives

/// Estimates the other members' wall clocks, and corrects this node's clock when a quorum contradicts
/// it (docs/operations/clocks.md). Hybrid timestamps never fall, so one reading from the future would date every
/// later write.
///
/// A peer's clock is held as an interval of offsets from this node's monotonic clock. A step of this
/// node's wall clock therefore shows at its very next reading, without a message.
///
/// All times are in microseconds.
package struct QuorumClock: Sendable {
    /// Clocks that differ by no more than this agree.
    package static let offsetMax: Int64 = 500_000
    /// An estimate widens by one part in this many of its age: NTP slews by up to 500 ppm.
    private static let driftDivisor: Int64 = 2_000
    /// Older estimates still bound timestamps, but are not reported.
    private static let reportedAgeMax: Int64 = 10_000_000
    /// Readings are capped here, about the year 38,000, so that sums cannot overflow.
    private static let timeMax: UInt64 = 1 << 60

    /// Wall clock minus this node's monotonic clock.
    private struct Offset: Sendable {
        var low: Int64
        var high: Int64
        var middle: Int64 { low + (high - low) / 2 }

        func agrees(with other: Offset) -> Bool {
            low - other.high <= QuorumClock.offsetMax && other.low - high <= QuorumClock.offsetMax
        }
    }

    private struct Estimate: Sendable {
        var offset: Offset
        var measuredAt: Int64
        /// False: from a request, whose time in flight is unknown.
        var isRoundTrip: Bool

        func offset(at now: Int64) -> Offset {
            let drift = max(0, now - measuredAt) / QuorumClock.driftDivisor
            return Offset(low: offset.low - drift, high: offset.high + drift)
        }
    }

    /// An offset of this node's clock beyond `limit` is replaced by `replacement`.
    private struct Bound: Sendable {
        var limit: Int64
        var replacement: Int64
    }

    /// One member's clock as this node sees it.
    package struct Report: Hashable, Sendable {
        package var member: NodeID
        /// From the clocks of the other voters; positive: ahead.
        package var offset: Int64
        /// Some voter contradicts it, and no quorum agrees with it.
        package var isOutOfBounds: Bool
    }

    private let own: NodeID
    private var voters: [NodeID] = []
    private var estimates: [NodeID: Estimate] = [:]
    private var ceiling: Bound?
    private var floor: Bound?

    package init(own: NodeID) { self.own = own }

    private var quorum: Int { voters.count / 2 + 1 }

    /// Call it regularly, also without a change: estimates widen with their age.
    package mutating func update(voters: [NodeID], members: [NodeID], now: UInt64) {
        self.voters = voters
        estimates = estimates.filter { members.contains($0.key) }
        computeBounds(at: Self.signed(now))
    }

    /// A peer's request carried its clock. It serves until the first round trip, so that a node
    /// elected just after its start is bounded too.
    package mutating func receivedRequest(from peer: NodeID, wallClock: UInt64, now: UInt64) {
        guard estimates[peer]?.isRoundTrip != true else { return }
        let now = Self.signed(now)
        let offset = Self.signed(wallClock) - now
        estimates[peer] = Estimate(
            offset: Offset(low: offset, high: offset), measuredAt: now, isRoundTrip: false)
        computeBounds(at: now)
    }

    /// The peer read `wallClock` at some moment between `requestedAt` and `now`.
    package mutating func receivedResponse(
        from peer: NodeID, wallClock: UInt64, requestedAt: UInt64, now: UInt64
    ) {
        guard requestedAt <= now else { return }
        let (wall, now) = (Self.signed(wallClock), Self.signed(now))
        var offset = Offset(low: wall - now, high: wall - Self.signed(requestedAt))
        // A slow round trip must not blur an estimate that it confirms.
        if let earlier = estimates[peer], earlier.isRoundTrip {
            let known = earlier.offset(at: now)
            let both = Offset(low: max(known.low, offset.low), high: min(known.high, offset.high))
            if both.low <= both.high { offset = both }
        }
        estimates[peer] = Estimate(offset: offset, measuredAt: now, isRoundTrip: true)
        computeBounds(at: now)
    }

    /// The time for timestamps: `wallClock`, unless a quorum contradicts it.
    package func bounded(wallClock: UInt64, now: UInt64) -> UInt64 {
        let now = Self.signed(now)
        let offset = Self.signed(wallClock) - now
        if let ceiling, offset > ceiling.limit { return UInt64(max(0, now + ceiling.replacement)) }
        if let floor, offset < floor.limit { return UInt64(max(0, now + floor.replacement)) }
        return wallClock
    }

    /// Either correction yields a time that the clocks of a quorum have reached. Moving back, this
    /// node's own clock is one of them. Moving forward it is not, so one more peer is needed.
    private mutating func computeBounds(at now: Int64) {
        let peers = voters.filter { $0 != own }.compactMap { estimates[$0]?.offset(at: now) }
        func latest(_ rank: Int, _ value: (Offset) -> Int64) -> Int64 {
            peers.map(value).sorted(by: >)[rank - 1]
        }
        let needed = voters.contains(own) ? quorum - 1 : quorum
        ceiling = nil
        floor = nil
        if needed > 0, peers.count >= needed {
            ceiling = Bound(
                limit: latest(needed, \.high) + Self.offsetMax,
                replacement: latest(needed, \.middle))
        }
        if peers.count >= quorum {
            floor = Bound(
                limit: latest(quorum, \.low) - Self.offsetMax,
                replacement: latest(quorum, \.middle))
        }
    }

    /// This node's clock and every clock measured recently, ordered by member.
    package func reports(wallClock: UInt64, now: UInt64) -> [Report] {
        let now = Self.signed(now)
        var clocks = estimates.filter {
            $0.value.isRoundTrip && now - $0.value.measuredAt <= Self.reportedAgeMax
        }.mapValues { $0.offset(at: now) }
        let offset = Self.signed(wallClock) - now
        clocks[own] = Offset(low: offset, high: offset)
        return clocks.sorted { $0.key < $1.key }.map { member, clock in
            let others = voters.filter { $0 != member }.compactMap { clocks[$0] }
            let agreeing = others.count(where: clock.agrees)
            // Of two medians the nearer one, so that one wrong clock does not shift the others'.
            let offsets = others.map { clock.middle - $0.middle }.sorted { abs($0) < abs($1) }
            return Report(
                member: member, offset: offsets.isEmpty ? 0 : offsets[(offsets.count - 1) / 2],
                isOutOfBounds: agreeing < others.count
                    && agreeing + (voters.contains(member) ? 1 : 0) < quorum)
        }
    }

    private static func signed(_ time: UInt64) -> Int64 { Int64(min(time, timeMax)) }
}
