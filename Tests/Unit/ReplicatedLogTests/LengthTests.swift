import Primitives
import Testing

@testable import ReplicatedLog

/// What a shell is told that has to keep the log short.
@Suite struct LengthTests {
    private func fill(_ log: ReplicatedLog, _ range: ClosedRange<UInt64>) throws {
        for i in range {
            try log.append([GroupAppend(group: GroupID(1), entries: [Fixture.entry(i, bytes: 900)])]
            )
            try log.sync()
        }
    }

    @Test func theEntriesBeforeTheNewestSegmentsAreNamedAndGoWithThem() throws {
        let device = MemoryLogDevice()
        let (log, _, _) = try Fixture.open(device)
        // A quiet group, whose one entry stands in the first segment.
        try log.append([GroupAppend(group: GroupID(2), entries: [Fixture.entry(1)])])
        try fill(log, 1...100)
        func bytes() throws -> Int { try device.listSegments().reduce(0) { $0 + $1.bytes } }
        #expect(log.deviceBytes == (try bytes()))
        #expect(log.lastEntries(beforeNewest: log.deviceBytes) == [:])
        let kept = 4 * Fixture.settings.segmentBytes
        let surplus = log.lastEntries(beforeNewest: kept)
        #expect(surplus[GroupID(2)] == LogIndex(1))
        let last = try #require(surplus[GroupID(1)])
        #expect((20..<100).contains(last.rawValue))
        // Both groups have to let go.
        try log.truncateLog(of: GroupID(1), through: last)
        try log.sync()
        #expect(try bytes() > kept)
        try log.truncateLog(of: GroupID(2), through: LogIndex(1))
        try log.sync()
        #expect(try bytes() == kept)
        #expect(log.deviceBytes == kept)
        #expect(log.lastEntries(beforeNewest: kept) == [:])
        let again = try Fixture.open(device).log
        #expect(again.deviceBytes == kept)
        // The segment that is written is never among those that may go.
        let one = again.lastEntries(beforeNewest: 0)
        #expect(one[GroupID(1)].map { $0 < LogIndex(100) } ?? true)
    }

    @Test func whatIsWrittenIsCountedWhateverIsCutOff() throws {
        let (log, _, _) = try Fixture.open(MemoryLogDevice())
        let (written, taken) = (log.writtenBytes, log.deviceBytes)
        try fill(log, 1...60)
        let grown = log.deviceBytes - taken
        #expect(grown > 0 && log.writtenBytes - written == grown)
        try log.truncateLog(of: GroupID(1), through: LogIndex(60))
        try fill(log, 61...61)
        #expect(log.deviceBytes < grown && log.writtenBytes - written >= grown)
    }

    /// The truncation is durable, and the process ends before the segments are gone.
    @Test func whatACrashLeftOfFreeSegmentsGoes() throws {
        let device = MemoryLogDevice()
        let (log, _, _) = try Fixture.open(device)
        try fill(log, 1...60)
        let before = log.deviceBytes
        try log.truncateLog(of: GroupID(1), through: LogIndex(60))
        let again = try Fixture.open(device).log
        #expect(again.deviceBytes == before)
        #expect(again.lastEntries(beforeNewest: 0) == [:])
        try again.removeFreeSegments()
        #expect(again.deviceBytes == Fixture.settings.segmentBytes)
        #expect(try device.listSegments().count == 1)
    }

    @Test func aSegmentOfAnotherSizeCountsAsItIs() throws {
        let device = MemoryLogDevice()
        let (log, _, _) = try Fixture.open(device)
        let large = Fixture.entry(1, bytes: 100_000)
        try log.append([GroupAppend(group: GroupID(1), entries: [large])])
        try log.sync()
        func bytes() throws -> Int { try device.listSegments().reduce(0) { $0 + $1.bytes } }
        #expect(try bytes() > 100_000)
        #expect(log.deviceBytes == (try bytes()))
        #expect(try Fixture.open(device).log.deviceBytes == (try bytes()))
    }
}
