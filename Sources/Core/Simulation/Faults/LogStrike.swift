import Primitives
import ReplicatedLog

/// What befalls sectors of a log beneath it: drawn once, so that it strikes a copy first and then the
/// disk, or a copy on which the log has gone on.
struct LogStrike {
    enum Blow {
        /// The write never took place.
        case lost
        case flippedBit(byte: Int, bit: Int)
        /// Another sector's content took its place.
        case overwritten(Bytes)
        case unreadable
    }

    let segment: SegmentNumber
    let blows: [(sector: Int, blow: Blow)]

    /// Of one that holds something: nil where there is none.
    ///
    /// - Parameter isAway: the node is down: often the last segment is struck then.
    init?(
        _ deed: FaultClass, on device: MemoryLogDevice, isAway: Bool, chance: inout Chance
    ) {
        let segments: [LogDeviceSegment]
        do throws(LogDeviceError) {
            segments = try device.listSegments()
        } catch {
            return nil
        }
        guard !segments.isEmpty else { return nil }
        let isAtEnd = isAway && chance.below(2) == 0
        var struck = isAtEnd ? segments[segments.count - 1] : chance.pick(segments)
        // A vote is one small record, and soon restated: chance alone hardly ever meets it.
        let vote = !isAtEnd && chance.below(4) == 0 ? Self.newestVote(on: device, &chance) : nil
        if let vote, let its = segments.first(where: { $0.number == vote.segment }) { struck = its }
        let contents = device.contents(of: struck.number)
        let written = (0..<struck.bytes / Sector.size).filter { number in
            contents[number * Sector.size..<(number + 1) * Sector.size].contains { $0 != 0 }
        }
        guard written.count > 1 else { return nil }
        // Now and then several sectors that lie together, as a track of a disk does.
        var first = chance.below(written.count)
        // A vote is the newest of what a log holds: of an idle group it lies near the end.
        if isAtEnd {
            first = max(0, written.count - 1 - chance.below(4))
        } else if chance.below(3) == 0 {
            first = max(0, written.count - 1 - chance.below(min(written.count, 12)))
        }
        var count = chance.below(4) == 0 ? 1 + chance.below(6) : 1
        if let vote, let place = written.firstIndex(of: vote.number) { (first, count) = (place, 1) }
        var blows: [(sector: Int, blow: Blow)] = []
        for sector in written[first..<min(first + count, written.count)] {
            switch deed {
            case .bitRot:
                let byte = chance.below(Sector.size)
                blows.append((sector, .flippedBit(byte: byte, bit: chance.below(8))))
            case .lostWrite: blows.append((sector, .lost))
            case .misdirectedWrite:
                let other = chance.pick(written) * Sector.size
                let content = Bytes(contents[other..<other + Sector.size])
                blows.append((sector, .overwritten(content)))
            case .unreadable: blows.append((sector, .unreadable))
            default: preconditionFailure("\(deed) is no damage to a log")
            }
        }
        segment = struck.number
        self.blows = blows
    }

    /// The newest batch never reached the disk, which had said that it was synced; its identifiers, a write of
    /// their own, did. Nil where there is no batch.
    ///
    /// - Parameter isAway: the node is down, and so may have lost up to three batches: what is written behind
    ///   them by a process that goes on would prove that they were there.
    init?(newestOn device: MemoryLogDevice, isAway: Bool, chance: inout Chance) {
        let segments: [LogDeviceSegment]
        do throws(LogDeviceError) {
            segments = try device.listSegments()
        } catch {
            return nil
        }
        guard let last = segments.last else { return nil }
        let contents = device.contents(of: last.number)
        // Behind a sector's content stand the end of its batch's number and its role.
        var written: [(sector: Int, batch: Int, isIdentifiers: Bool)] = []
        for sector in 0..<last.bytes / Sector.size {
            let tag = sector * Sector.size + Sector.contentSize
            guard let role = Sector.Role(rawValue: contents[tag + 3]), role != .segmentHeader else {
                continue
            }
            let batch = (0..<3).reduce(0) { $0 | Int(contents[tag + $1]) << (8 * $1) }
            written.append((sector, batch, role == .identifiers))
        }
        guard let newest = written.map(\.batch).max() else { return nil }
        let first = newest - (isAway ? chance.below(3) : 0)
        segment = last.number
        blows = written.filter { $0.batch > first || $0.batch == first && !$0.isIdentifiers }
            .map { (sector: $0.sector, blow: Blow.lost) }
    }

    /// Where the log holds the newest hard state of some group.
    private static func newestVote(
        on device: MemoryLogDevice, _ chance: inout Chance
    ) -> DiskSector? {
        let map = DiskMap(device)
        var groups: [GroupID] = []
        for record in map.records where record.kind == 2 && !groups.contains(record.group) {
            groups.append(record.group)
        }
        return groups.isEmpty ? nil : map.last([2], of: chance.pick(groups))?.sectors.first
    }

    func hit(_ device: MemoryLogDevice) {
        for (sector, blow) in blows {
            let start = sector * Sector.size
            switch blow {
            case .lost:
                device.overwrite(segment, at: start, Bytes(repeating: 0, count: Sector.size))
            case .flippedBit(let byte, let bit):
                device.flipBit(segment, byte: start + byte, bit: bit)
            case .overwritten(let content): device.overwrite(segment, at: start, content)
            case .unreadable: device.makeUnreadable(segment, sector: sector)
            }
        }
    }
}
