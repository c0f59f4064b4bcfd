import Consensus
import MultiRaft
import Primitives
import Testing

@testable import NodeRuntime

/// Groups take turns at the thread that applies.
@Suite struct ApplyLineTests {
    private static func entries(_ indexes: ClosedRange<UInt64>, bytes: Int = 0) -> [LogEntry] {
        indexes.map {
            LogEntry(
                term: Term(1), index: LogIndex($0), timestamp: .zero,
                payload: .command(Bytes(repeating: 0, count: bytes)))
        }
    }

    private static func work(_ group: UInt32, _ indexes: ClosedRange<UInt64>) -> ApplyWork {
        ApplyWork(GroupID(group), entries(indexes))
    }

    /// To be read from the log.
    private static func unread(_ group: UInt32, _ indexes: ClosedRange<UInt64>) -> ApplyWork {
        ApplyWork(
            group: GroupID(group),
            range: CommittedRange(
                first: LogIndex(indexes.lowerBound), through: LogIndex(indexes.upperBound),
                entries: nil))
    }

    private static func round(_ line: inout ApplyLine) -> [String] {
        line.groups.compactMap { group in
            line.turn(of: group).map { work in
                if let entries = work.range.entries {
                    #expect(
                        entries.map(\.index.rawValue)
                            == Array(work.range.first.rawValue...work.range.through.rawValue))
                }
                return "\(group.rawValue): \(work.range.first)-\(work.range.through)"
            }
        }
    }

    @Test func aLongBacklogLeavesTurnsToOthers() {
        var line = ApplyLine()
        line.add(Self.work(1, 1...100))
        line.add(Self.work(1, 101...150))
        line.add(Self.work(2, 1...3))
        #expect(Self.round(&line) == ["1: 1-64", "2: 1-3"])
        line.add(Self.work(2, 4...4))
        #expect(Self.round(&line) == ["1: 65-128", "2: 4-4"])
        #expect(Self.round(&line) == ["1: 129-150"])
        #expect(line.isEmpty && Self.round(&line) == [])
    }

    @Test func turnsAreAsLongAsTheyMayTake() {
        var line = ApplyLine()
        let turn = ApplyLine.turnNanoseconds
        let (slow, quick) = (GroupID(1), GroupID(2))
        // Ten times as long as it may take.
        line.took(turn * 10, entries: 64, of: slow)
        #expect(line.entriesMax(of: slow) == 6)
        line.took(turn * 10, entries: 6, of: slow)
        #expect(line.entriesMax(of: slow) == 1)
        // A short turn says nothing of a long one.
        line.took(turn / 100, entries: 3, of: quick)
        #expect(line.entriesMax(of: quick) == 64)
        for _ in 0..<10 { line.took(turn / 2, entries: line.entriesMax(of: quick), of: quick) }
        #expect(line.entriesMax(of: quick) == 512)
        #expect(line.entriesMax(of: slow) == 1)
    }

    private static let entryNanoseconds: UInt64 = 25_000

    /// Rounds in which group 1 takes its turn, and group 2 one of so many nanoseconds, or none.
    ///
    /// - Returns: the nanoseconds of group 1's last turn.
    private static func turn(
        after rounds: Int, beside other: UInt64?, _ line: inout ApplyLine
    ) throws -> UInt64 {
        var took: UInt64 = 0
        for _ in 0..<rounds {
            let work = line.turn(of: GroupID(1))
            let count = try #require(work?.range.entries?.count)
            took = UInt64(count) * entryNanoseconds
            line.took(took, entries: count, of: GroupID(1))
            if let other { line.took(other, entries: 1, of: GroupID(2)) }
        }
        return took
    }

    @Test func aGroupThatCatchesUpTakesTurnsAsLongAsThoseOfOthers() throws {
        var line = ApplyLine()
        line.add(Self.work(1, 1...30_000))
        let (short, full) = (ApplyLine.shortTurnNanoseconds, ApplyLine.turnNanoseconds)
        // Busy others do not starve it.
        #expect(try (full / 2...full).contains(Self.turn(after: 8, beside: full / 2, &line)))
        #expect(try (short...2 * short).contains(Self.turn(after: 8, beside: short / 10, &line)))
        // The next request of another may come at any time.
        #expect(try Self.turn(after: 8, beside: nil, &line) <= 2 * short)
        #expect(try Self.turn(after: ApplyLine.turnsUntilAlone, beside: nil, &line) >= full)
    }

    @Test func aGroupThatIsMerelyBusyKeepsItsFullTurns() throws {
        var line = ApplyLine()
        line.add(Self.work(1, 1...UInt64(ApplyLine.catchingUpEntries)))
        #expect(try Self.turn(after: 4, beside: 1_000, &line) >= ApplyLine.turnNanoseconds)
    }

    @Test func aLargeHandoutComesWholeAndInOrder() {
        var line = ApplyLine()
        line.add(Self.work(1, 1...1_300))
        var indexes: [UInt64] = []
        while let entries = line.turn(of: GroupID(1))?.range.entries {
            indexes += entries.map(\.index.rawValue)
        }
        #expect(indexes == Array(1...1_300))
    }

    @Test func largeEntriesAreFewInATurn() {
        var line = ApplyLine()
        let half = ApplyLine.turnBytes / 2
        line.add(ApplyWork(GroupID(1), Self.entries(1...5, bytes: half)))
        #expect(Self.round(&line) == ["1: 1-2"])
        #expect(Self.round(&line) == ["1: 3-4"])
        #expect(Self.round(&line) == ["1: 5-5"])
    }

    @Test func whatIsReadFromTheLogComesAloneAndGoesOnBeforeWhatFollows() {
        var line = ApplyLine()
        line.add(Self.work(1, 1...2))
        line.add(Self.unread(1, 3...9))
        line.add(Self.work(1, 10...11))
        #expect(Self.round(&line) == ["1: 1-2"])
        #expect(Self.round(&line) == ["1: 3-9"])
        line.returned([Self.unread(1, 7...9)], of: GroupID(1))
        #expect(Self.round(&line) == ["1: 7-9"])
        #expect(Self.round(&line) == ["1: 10-11"])
        line.returned([Self.unread(1, 12...12)], of: GroupID(1))
        #expect(!line.isEmpty)
        #expect(Self.round(&line) == ["1: 12-12"])
    }
}
