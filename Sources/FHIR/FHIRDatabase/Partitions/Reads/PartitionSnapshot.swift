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
        /// As in `PartitionState`. A page token does not keep it.
        var isProvisional = false

        subscript(partition: Int) -> UInt64? {
            (byPartition[partition] ?? ofOthers).map { UInt64(clamping: $0) }
        }
    }

    /// The times up to which a write was certainly sent before the request began. Later ones are uncertain.
    struct Certainty {
        /// By this member's clock, less the skew that is allowed.
        var ofAll: Int
        /// Each partition was seen to pass its time.
        var byPartition: [Int: Int] = [:]

        subscript(partition: Int) -> UInt64 {
            UInt64(clamping: max(ofAll, byPartition[partition] ?? 0))
        }
    }

    /// With a moment, a partition also shows the late revisions of that time above its revision.
    var revisions: [Int: Revision] = [:]
    /// They come from an earlier request.
    var isPast = false
    /// nil if the partitions need not agree.
    var moments: Moments?
    /// Of the partitions without a moment.
    var readings: [Int: PartitionReading] = [:]
    /// Of the readings. nil if the read need not respect real time.
    var certainty: Certainty?
    /// Identities, access and the newest versions are those of that state too. It needs cluster level 6.
    var isHistorical = false

    var contentReadings: [Int: PartitionReading] { readings.filter(\.value.hasContent) }

    /// Whether the reads are of one moment. A partition cannot lack what preceded a change that was read before it.
    /// An uncertain change may have followed a write that another partition took after it was read.
    var isConsistent: Bool {
        let read = contentReadings
        return read.allSatisfy { partition, one in
            let isCertain = one.newestChange <= certainty?[partition] ?? .max
            return read.allSatisfy { number, other in
                one.newestChange <= other.closed && (isCertain || number == partition)
                    || other.follows.contains(partition)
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
        if isHistorical, moments == nil, let revision {
            reader = try given.at(revision: revision)
        } else if waitsForLocks || moments != nil {
            reader.meetsPreparedWrites = true
        }
        let state = try PartitionState(
            reader, at: revision, moment: moments?[partition], isPast: isPast)
        state.ordersByTime = moments != nil
        guard let moments else { return state }
        guard moments[partition] == nil else {
            state.isProvisional = moments.isProvisional
            return state
        }
        let closed = reader.moment ?? reader.newestTimestamp.microseconds
        state.reading =
            readings[partition]
            ?? PartitionReading(
                closed: closed, lastWrite: min(closed, reader.transactionStatus.lastWrite),
                follows: Array(readings.keys))
        let others = contentReadings
        state.horizon = others.values.map(\.closed).min() ?? .max
        if let certainty,
            others.keys.contains(where: { state.reading?.follows.contains($0) == true })
        {
            state.horizon = min(state.horizon, certainty[partition])
        }
        return state
    }

    /// The reader of a plain base, which has no `PartitionState`.
    func reader(ofPlain given: RecordReader) throws -> RecordReader {
        guard isHistorical else { return given }
        let point = ChangePoint(revisions: revisions, time: moments?.ofOthers)
        return try given.at(revision: point.cut(of: PartitionLayout.first, given).revision)
    }

    /// For the later pages, which may need partitions that this one has not read.
    ///
    /// - Parameter start: when the request began, by the fastest clock. The other partitions have all that was acknowledged by then.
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
        var flags: Int = isPast ? 1 : 0
        if let moments { flags += moments.isProvisional ? 6 : 2 }
        if certainty != nil { flags += 8 }
        if isHistorical { flags += 16 }
        wire.put(revisions, flags)
        if let moments { wire.put(moments, readings) }
        // Most requests end with their first partition, which has no use for the others' times.
        if let certainty {
            wire.put(certainty.ofAll, readings.isEmpty ? [:] : certainty.byPartition)
        }
    }

    init(from wire: inout ByteReader) throws {
        self.init(revisions: try wire.take())
        let flags: Int = try wire.take()
        guard (0...31).contains(flags), flags & 6 != 4 else { throw wire.invalid }
        (isPast, isHistorical) = (flags & 1 != 0, flags & 16 != 0)
        if flags & 2 != 0 { (moments, readings) = try (Moments(from: &wire), wire.take()) }
        moments?.isProvisional = flags & 4 != 0
        if flags & 8 != 0 {
            certainty = Certainty(ofAll: try wire.take(), byPartition: try wire.take())
        }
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
