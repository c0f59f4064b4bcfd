import Consensus
import MultiRaft
import Primitives
import ReplicatedLog

/// Committed entries that wait to be applied, by group: no more than consensus hands out before it hears of them
/// (`RaftSettings.maxHandoutsInFlight`). Groups take turns, so that one with ten thousand entries keeps nobody of
/// another waiting for all of them.
///
/// A group that catches up always has a full turn to take, and each request to another would wait for one. So beside
/// others its turns are only as long as theirs together: it keeps half of the thread, and has all that they leave.
struct ApplyLine {
    /// Payload bytes of a turn: beyond them there is no further entry in it.
    static let turnBytes = 256 << 10
    /// How long a turn is to take: others wait as long.
    static let turnNanoseconds: UInt64 = 10_000_000
    /// The shortest turn of a group that catches up. Each is a write to the engine, and a word to consensus.
    static let shortTurnNanoseconds: UInt64 = 500_000
    /// A group with more entries here is catching up: so many clients seldom wait.
    static let catchingUpEntries = Backlog.harmless
    /// A group that has had so many turns in a row is alone.
    static let turnsUntilAlone = 256
    private static let entriesRange = 1...512
    private static let entriesAtFirst = 64

    /// Entries of a group's turn, once they are others than at first: what one takes varies a hundredfold, with what of
    /// the state is cached.
    private var limits: [GroupID: Int] = [:]
    private var works: [GroupID: [ApplyWork]] = [:]
    /// Groups with work, the next one first.
    private var order: [GroupID] = []
    /// Nanoseconds of all turns so far, and what they were at the end of the last turn of each group that catches up.
    private var spent: UInt64 = 0
    private var spentAtTurn: [GroupID: UInt64] = [:]
    private var streak: (group: GroupID?, turns: Int) = (nil, 0)

    var isEmpty: Bool { order.isEmpty }
    /// Groups with work: a round is one turn for each.
    var groups: [GroupID] { order }

    func entriesMax(of group: GroupID) -> Int { limits[group] ?? Self.entriesAtFirst }

    func contains(_ group: GroupID) -> Bool { works[group] != nil }

    mutating func add(_ work: ApplyWork) {
        if works[work.group] == nil { order.append(work.group) }
        works[work.group, default: []] += work.pieces(of: Self.entriesRange.upperBound)
    }

    /// Before all that the group has here.
    mutating func returned(_ earlier: [ApplyWork], of group: GroupID) {
        guard !earlier.isEmpty else { return }
        if works[group] == nil { order.append(group) }
        works[group] = earlier + (works[group] ?? [])
    }

    /// The next entries of a group, without gaps; or a range of which the log has the entries, and which is to be read
    /// in parts.
    mutating func turn(of group: GroupID) -> ApplyWork? {
        guard let waiting = works[group], let first = waiting.first else { return nil }
        guard first.range.entries != nil else {
            keep(Array(waiting.dropFirst()), of: group)
            return first
        }
        let entriesMax = entriesMax(of: group)
        // The usual turn is one piece of work, as it came.
        if waiting.count == 1, let all = first.range.entries, !all.isEmpty, all.count <= entriesMax,
            all.reduce(0, { $0 + $1.payloadBytes }) < Self.turnBytes
        {
            keep([], of: group)
            return ApplyWork(group, all)
        }
        var entries: [LogEntry] = []
        var bytes = 0
        for (place, work) in waiting.enumerated() {
            guard let more = work.range.entries else {
                keep(Array(waiting[place...]), of: group)
                return ApplyWork(group, entries)
            }
            for (index, entry) in more.enumerated() {
                if entries.count >= entriesMax || bytes >= Self.turnBytes {
                    let rest = ApplyWork(group, Array(more[index...]))
                    keep([rest] + waiting[(place + 1)...], of: group)
                    return ApplyWork(group, entries)
                }
                entries.append(entry)
                bytes += entry.payloadBytes
            }
        }
        keep([], of: group)
        return ApplyWork(group, entries)
    }

    /// A group's turn is over: its next are longer or shorter.
    mutating func took(_ nanoseconds: UInt64, entries: Int, of group: GroupID) {
        let entriesMax = entriesMax(of: group)
        let length = nextLength(of: group, after: nanoseconds)
        let wanted: Int
        if nanoseconds > 2 * length {
            wanted = Int(UInt64(entries) * length / nanoseconds)
        } else if entries >= entriesMax, nanoseconds < length {
            wanted = entriesMax * 2
        } else {
            return
        }
        limits[group] = min(
            max(wanted, Self.entriesRange.lowerBound), Self.entriesRange.upperBound)
    }

    /// Counts a turn of a group, and says how many nanoseconds its next is to take.
    private mutating func nextLength(of group: GroupID, after nanoseconds: UInt64) -> UInt64 {
        let ofOthers = spentAtTurn.removeValue(forKey: group).map { spent - $0 }
        spent += nanoseconds
        streak = (group, streak.group == group ? streak.turns + 1 : 1)
        guard isCatchingUp(group) else { return Self.turnNanoseconds }
        spentAtTurn[group] = spent
        guard let ofOthers, streak.turns < Self.turnsUntilAlone else { return Self.turnNanoseconds }
        return min(max(ofOthers, Self.shortTurnNanoseconds), Self.turnNanoseconds)
    }

    private func isCatchingUp(_ group: GroupID) -> Bool {
        guard let first = works[group]?.first?.range.first,
            let last = works[group]?.last?.range.through
        else { return false }
        return last.rawValue >= first.rawValue + UInt64(Self.catchingUpEntries)
    }

    private mutating func keep(_ rest: [ApplyWork], of group: GroupID) {
        works[group] = rest.isEmpty ? nil : rest
        // Mostly the first: turns are taken in order.
        if rest.isEmpty, let place = order.firstIndex(of: group) { order.remove(at: place) }
    }
}

extension ApplyWork {
    /// - Parameter entries: at least one, without gaps.
    init(_ group: GroupID, _ entries: [LogEntry]) {
        guard let first = entries.first, let last = entries.last else {
            preconditionFailure("no entries for group \(group)")
        }
        self.init(
            group: group,
            range: CommittedRange(first: first.index, through: last.index, entries: entries))
    }

    /// The same, with no more than so many entries in each: a turn copies what it leaves of one.
    fileprivate func pieces(of count: Int) -> [ApplyWork] {
        guard let entries = range.entries, entries.count > count else { return [self] }
        return stride(from: 0, to: entries.count, by: count).map {
            ApplyWork(group, Array(entries[$0...].prefix(count)))
        }
    }
}
