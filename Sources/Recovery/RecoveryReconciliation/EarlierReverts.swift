import Primitives
import RecordModel
import RecoveryRepository

/// Finds the records that return to a version which an earlier revert would have undone, had an excluded write not
/// replaced or deleted it first.
///
/// The archive does not have that revert's exclusions. The versions that it did undo show their authors and their start.
final class EarlierReverts {
    /// Beyond this, only the plan's warning covers an author.
    private static let authorsMax: Int = 1_000

    /// By author: from the first version that was undone to the last write that undid one.
    private var periods: [String: ClosedRange<UInt64>] = [:]
    private let returning: ExternalSorter

    init(scratch: String) { returning = ExternalSorter(scratch: scratch) }

    /// - Parameter version: one that is not excluded.
    func take(_ version: RecordVersion, after previous: RecordVersion?) {
        guard version.authorship.kind == .revert, let previous,
            previous.authorship.kind != .revert, let author = previous.authorship.author,
            periods[author] != nil || periods.count < Self.authorsMax
        else { return }
        let times: [UInt64] = [previous, version].map(\.timestamp.microseconds).sorted()
        let known: ClosedRange<UInt64> = periods[author] ?? times[0]...times[1]
        periods[author] = min(known.lowerBound, times[0])...max(known.upperBound, times[1])
    }

    func take(_ history: RecordHistory) throws {
        guard let expected = history.expected, let excluded = history.lastExcluded,
            expected.timestamp < excluded.timestamp, expected.authorship.kind != .revert
        else { return }
        try returning.add(
            key: history.name.encoded[...], value: Differences.Write(expected).encoded[...])
    }

    func report(to differences: Differences) throws {
        guard !periods.isEmpty else { return }
        let cursor: ExternalSorter.Cursor = try returning.cursor()
        while let (key, value) = try cursor.next() {
            var reader = ByteReader(value)
            let write = try Differences.Write(decoding: &reader)
            guard periods[write.author]?.contains(write.microseconds) == true else { continue }
            try differences.add(
                .doubtful, RecordName(decoding: key), by: write,
                note: "it returns to a version whose author's other writes an earlier revert undid")
        }
    }
}
