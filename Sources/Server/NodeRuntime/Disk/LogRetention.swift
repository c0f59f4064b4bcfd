import Primitives

/// The log that other members need after the group snapshots that they fetch
/// (docs/formats/group-snapshot.md, "Log truncation"). Times are nanoseconds of CLOCK_MONOTONIC.
struct LogRetention {
    struct Request: Hashable, Sendable {
        var member: NodeID
        var group: GroupID
        /// The entries after this one are needed.
        var index: LogIndex
    }

    /// Of a request that is not repeated.
    static let lifetime: UInt64 = 30_000_000_000

    private struct Held {
        var request: Request
        var expiry: UInt64
        var isRefused = false
    }

    private var held: [Held] = []

    /// How long the log may grow for requests: by half of the space and of the descriptors that are spare.
    ///
    /// - Parameters:
    ///   - freeBytes: on the log's disk, beyond the reserve.
    ///   - spareFiles: descriptors that are reserved for tables, and unused. Each segment stays open.
    static func bytesMax(logBytes: Int, freeBytes: Int, spareFiles: Int, segmentBytes: Int) -> Int {
        max(0, min(logBytes + freeBytes, spareFiles * segmentBytes) / 2)
    }

    /// It replaces the member's earlier request for the group.
    mutating func received(_ request: Request, at now: UInt64) {
        let isRefused = held.contains { $0.request == request && $0.isRefused }
        held.removeAll { $0.request.member == request.member && $0.request.group == request.group }
        held.append(Held(request: request, expiry: now + Self.lifetime, isRefused: isRefused))
    }

    /// - Parameters:
    ///   - firstIndex: of a group's log.
    ///   - excess: of each group, the last entry that is beyond `bytesMax`.
    /// - Returns: the last entry of each group that may be truncated, and the requests that have just become too large.
    mutating func review(
        at now: UInt64, firstIndex: (GroupID) -> LogIndex, excess: () -> [GroupID: LogIndex]
    ) -> (limits: [GroupID: LogIndex], refused: [Request]) {
        // A log with a gap after the snapshot is of no use.
        held.removeAll {
            $0.expiry <= now || firstIndex($0.request.group).previous > $0.request.index
        }
        guard !held.isEmpty else { return ([:], []) }
        let excess = excess()
        var (limits, refused): ([GroupID: LogIndex], [Request]) = ([:], [])
        for number in held.indices where !held[number].isRefused {
            let request = held[number].request
            if excess[request.group] ?? .zero > request.index {
                held[number].isRefused = true
                refused.append(request)
            } else {
                limits[request.group] = min(request.index, limits[request.group] ?? request.index)
            }
        }
        return (limits, refused)
    }
}
