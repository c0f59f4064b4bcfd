import Primitives
import Synchronization

@testable import ReplicatedLog

extension MemoryLogDevice {
    /// - Parameter after: writes that still reach their place before it.
    func loseWrite(after: Int = 0, times: Int = 1) {
        add(.write, .lost, after: after, times: times)
    }

    /// - Parameter seed: decides where the write lands.
    func misdirect(after: Int = 0, seed: UInt64) {
        add(.write, .misdirected(seed: seed), after: after, times: 1)
    }

    /// Adds `units` to `takeDelay` for each operation that is struck.
    func slow(
        _ operation: LogDeviceError.Operation, units: Int, after: Int = 0, times: Int = 1
    ) {
        add(operation, .slow(units: units), after: after, times: times)
    }

    /// The bytes of all segments together that `create` does not pass; `nil` for no limit.
    func limit(bytes: Int?) { state.withLock { $0.bytesMax = bytes } }

    /// Cuts a segment short.
    func truncate(_ segment: SegmentNumber, bytes: Int) {
        state.withLock { state in
            state.faultCounts.lostSegments += 1
            state.segments[segment]!.truncate(bytes: bytes)
        }
    }

    /// Takes a segment away without the log's knowledge.
    func lose(_ segment: SegmentNumber) {
        state.withLock { state in
            state.faultCounts.lostSegments += 1
            state.segments[segment] = nil
        }
    }

    /// Puts an earlier image (`copy`) back, as a volume restored from a backup.
    func rollBack(to image: MemoryLogDevice) {
        let segments = image.state.withLock { $0.segments }
        state.withLock { state in
            state.faultCounts.rolledBack += 1
            state.segments = segments
        }
    }

    /// What a crash cannot take.
    func durableContents(of segment: SegmentNumber) -> Bytes {
        state.withLock { $0.segments[segment]!.durable }
    }

    /// How often an operation was begun.
    func count(of operation: LogDeviceError.Operation) -> Int {
        state.withLock { $0.counts[operation, default: 0] }
    }

    /// What has struck so far.
    var faultCounts: FaultCounts { state.withLock { $0.faultCounts } }
}
