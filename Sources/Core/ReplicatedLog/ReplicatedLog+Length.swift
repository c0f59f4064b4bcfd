import Primitives
import Synchronization

/// How long the log is: what a shell needs to know to keep it short. Any thread; may wait for a write
/// or a sync that is under way.
extension ReplicatedLog {
    /// Bytes that the segments take on the device.
    package var deviceBytes: Int { writer.withLock { $0.deviceBytes } }

    /// Rises by the size of each segment that is begun: only differences mean anything. Never waits.
    package var writtenBytes: Int { written.load(ordering: .relaxed) }

    /// What stands before the newest segments that have this many bytes together: of each group the last
    /// entry there. Groups without one are left out. The segment that is written counts first, whatever
    /// its size. Once no group needs these entries, their segments go.
    package func lastEntries(beforeNewest bytes: Int) -> [GroupID: LogIndex] {
        guard let segment = writer.withLock({ $0.oldest(ofNewest: bytes) }) else { return [:] }
        return lastEntries(below: segment)
    }

    /// Of each group that has entries in earlier segments, the last of these entries.
    package func lastEntries(below segment: SegmentNumber) -> [GroupID: LogIndex] {
        index.withLock { table in
            table.groups.compactMapValues { $0.last(below: UInt32(segment.rawValue)) }
        }
    }

    package var oldestSegment: SegmentNumber { writer.withLock { $0.segments[0] } }

    /// The one that is being written.
    package var newestSegment: SegmentNumber { writer.withLock { $0.segment } }

    /// Continues in a new segment, so that the present one can be removed before it is full. Durable when it
    /// returns.
    package func beginSegment() throws(LogError) -> SegmentNumber {
        var begun = SegmentNumber(0)
        try withWriter { writer throws(LogDeviceError) in
            try writer.roll(toFit: BatchEncoder(), checkpoint: self.checkpoint())
            try writer.sync()
            self.written.store(writer.writtenBytes, ordering: .relaxed)
            begun = writer.segment
        }
        return begun
    }

    /// Removes the segments that no group needs any more. An append that frees some does so by itself; a
    /// crash may have come before it did.
    package func removeFreeSegments() throws(LogError) {
        try withWriter { writer throws(LogDeviceError) in
            writer.removableBelow = self.index.withLock { $0.oldestSegment } ?? writer.segment
            try writer.sync()
            try writer.removeSegments()
        }
    }
}

extension LogWriter {
    fileprivate func bytes(of segment: SegmentNumber) -> Int {
        oddSizes[segment] ?? settings.segmentBytes
    }

    fileprivate var deviceBytes: Int { segments.reduce(0) { $0 + bytes(of: $1) } }

    /// The oldest of the newest segments that fit into `limit`; nil: all do.
    fileprivate func oldest(ofNewest limit: Int) -> SegmentNumber? {
        var kept = bytes(of: segment)
        var oldest = segment
        for older in segments.dropLast().reversed() {
            kept += bytes(of: older)
            if kept > limit { return oldest }
            oldest = older
        }
        return nil
    }
}
