import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// The states in which a request reads the partitions. One without a revision or a moment is read as it is now.
struct PartitionSnapshot: WireValue {
    /// Microseconds since 1970.
    struct Moments: WireValue {
        var byPartition: [Int: Int] = [:]
        var ofOthers: Int?

        subscript(partition: Int) -> UInt64? {
            (byPartition[partition] ?? ofOthers).map { UInt64(clamping: $0) }
        }
    }

    /// With a moment, a partition also shows the late revisions of that time above its revision.
    var revisions: [Int: Revision] = [:]
    /// They come from an earlier request.
    var isPast = false
    /// nil if the partitions need not agree, as below cluster level 4.
    var moments: Moments?
    /// Of the partitions without a moment.
    var readings: [Int: PartitionReading] = [:]

    var contentReadings: [Int: PartitionReading] { readings.filter(\.value.hasContent) }

    /// Whether the reads are of one moment. A partition cannot lack what preceded a change that was read before it.
    var isConsistent: Bool {
        let read = contentReadings
        return read.allSatisfy { partition, one in
            read.values.allSatisfy {
                one.newestChange <= $0.closed || $0.follows.contains(partition)
            }
        }
    }

    mutating func add(_ other: PartitionSnapshot) {
        for (partition, revision) in other.revisions {
            add(revision, other.readings[partition], of: partition)
        }
    }

    mutating func add(_ revision: Revision, _ reading: PartitionReading?, of partition: Int) {
        revisions[partition] = revisions[partition] ?? revision
        guard var reading else { return }
        if let known = readings[partition] {
            reading.closed = min(reading.closed, known.closed)
            reading.newestChange =
                revisions[partition] == revision
                ? max(reading.newestChange, known.newestChange) : PartitionReading.conflict
            reading.follows = reading.follows.filter(known.follows.contains)
            reading.hasContent = reading.hasContent || known.hasContent
        }
        readings[partition] = reading
    }

    func state(
        of partition: Int, at revision: Revision?, _ given: RecordReader, waitsForLocks: Bool
    ) throws -> PartitionState {
        var reader = given
        if waitsForLocks || moments != nil { reader.meetsPreparedWrites = true }
        let state = try PartitionState(
            reader, at: revision, moment: moments?[partition], isPast: isPast)
        state.ordersByTime = moments != nil
        guard let moments, moments[partition] == nil else { return state }
        let closed = reader.moment ?? reader.newestTimestamp.microseconds
        state.reading =
            readings[partition]
            ?? PartitionReading(
                closed: closed, lastWrite: min(closed, reader.transactionStatus.lastWrite),
                follows: Array(readings.keys))
        state.horizon = contentReadings.values.map(\.closed).min() ?? .max
        return state
    }

    /// For the later pages, which may need partitions that this one has not read.
    ///
    /// - Parameter start: when the request began. The other partitions have all that was acknowledged by then.
    func forLaterPages(start: Int) -> PartitionSnapshot {
        guard var times = moments, times.ofOthers == nil else { return self }
        let read = contentReadings
        let time = (read.values.map { Int(clamping: $0.newestChange) } + times.byPartition.values)
            .reduce(start, max)
        for (partition, reading) in read {
            times.byPartition[partition] = min(time, Int(clamping: reading.closed))
        }
        times.ofOthers = time
        return PartitionSnapshot(
            revisions: revisions.filter {
                times.byPartition[$0.key] != nil && read[$0.key]?.lastWrite ?? 0 <= time
            }, moments: times)
    }
}

extension PartitionSnapshot {
    func write(to wire: inout ByteWriter) {
        wire.put(revisions, (isPast ? 1 : 0) + (moments == nil ? 0 : 2))
        if let moments { wire.put(moments, readings) }
    }

    init(from wire: inout ByteReader) throws {
        self.init(revisions: try wire.take())
        let flags: Int = try wire.take()
        guard (0...3).contains(flags) else { throw wire.invalid }
        isPast = flags & 1 != 0
        if flags & 2 != 0 { (moments, readings) = try (Moments(from: &wire), wire.take()) }
    }
}

extension PartitionSnapshot.Moments {
    func write(to wire: inout ByteWriter) { wire.put(byPartition, ofOthers) }
    init(from wire: inout ByteReader) throws {
        self.init(byPartition: try wire.take(), ofOthers: try wire.takeOptional())
    }
}

extension PartitionReading: WireValue {
    func write(to wire: inout ByteWriter) {
        for time in [closed, lastWrite, newestChange] { wire.writeVarint(time) }
        wire.put(follows, hasContent)
    }

    init(from wire: inout ByteReader) throws {
        self.init(
            closed: try wire.readVarint("closed"), lastWrite: try wire.readVarint("lastWrite"),
            follows: [])
        (newestChange, follows, hasContent) = try (
            wire.readVarint("newestChange"), wire.take(), wire.take()
        )
    }
}
