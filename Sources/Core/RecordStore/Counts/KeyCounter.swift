import Primitives
import StorageEngine

/// Counts the keys of ranges as one view of the engine has them: from what is known, and by walking over
/// the rest, which is known afterwards.
struct KeyCounter: Sendable {
    /// Parts that are learned together: some 50 ms of a walk.
    private static let partsPerLesson = 64

    private let shared: SharedKeyCounts
    private let epoch: UInt64
    private let view: any ReadView
    /// The entry that the view stands at.
    private let index: LogIndex

    /// What the caller has gone through from the range's beginning on.
    struct Passed {
        /// The first row behind it.
        var place: Bytes
        var count: Int
    }

    /// - Parameter epoch: asked for before the view was made.
    init(_ shared: SharedKeyCounts, epoch: UInt64, _ view: any ReadView, at index: LogIndex) {
        self.shared = shared
        self.epoch = epoch
        self.view = view
        self.index = index
    }

    /// Of a range these are counted before anybody is asked.
    var keysWalked: Int { shared.limits.keysWalked }
    var changesTakenBack: Int { shared.limits.changesTakenBack }

    /// Whether it uses these counts, and their epoch has not ended.
    func isCurrent(in counts: SharedKeyCounts) -> Bool {
        shared === counts && epoch == counts.epoch
    }

    /// As `EmptyRanges.isEmpty`, for this view.
    func isEmpty(_ name: EmptyRanges.Name) -> Bool? { shared.isEmpty(name, at: index, epoch) }

    func learn(_ name: EmptyRanges.Name, _ rows: [RawRange], isEmpty: Bool) {
        shared.learn(name, rows, isEmpty: isEmpty, at: index, epoch)
    }

    /// The number of keys that is known without a scan, and the ranges that it leaves out, in order.
    ///
    /// - Parameter rows: of table `current`, not empty.
    /// - Returns: nil if the counts no longer reach back to this view.
    func known(_ rows: RawRange) -> (count: Int, unknown: [RawRange])? {
        guard let survey = shared.survey(rows, epoch), let count = survey.count(at: index) else {
            return nil
        }
        return (count, survey.unknown)
    }

    /// - Parameters:
    ///   - rows: of table `current`, not empty.
    ///   - isAwaited: as of `RecordReader`.
    /// - Returns: nil when nothing is known of that moment any more.
    func count(
        _ rows: RawRange, _ passed: Passed?, while isAwaited: (@Sendable () -> Bool)?
    ) throws(RecordStoreError) -> Int? {
        guard let survey = shared.survey(rows, epoch), var count = survey.count(at: index) else {
            return nil
        }
        var teaches = true
        for piece in survey.unknown {
            var start = Passed(place: piece.lower, count: 0)
            if let passed, piece.lower == rows.lower, passed.place.precedes(piece.upper) {
                start = passed
            }
            count += try walk(piece, from: start, survey.keysPerPart, &teaches, while: isAwaited)
        }
        return count
    }

    /// - Parameter teaches: becomes false when too much has changed since the view was made.
    private func walk(
        _ rows: RawRange, from start: Passed, _ keysPerPart: Int, _ teaches: inout Bool,
        while isAwaited: (@Sendable () -> Bool)?
    ) throws(RecordStoreError) -> Int {
        let cursor = try TableView(view: view, pending: nil).cursor(
            RawRange(lower: start.place, upper: rows.upper))
        let rowBytesMax = shared.limits.rowBytesMax
        if max(rows.lower.count, rows.upper.count) > rowBytesMax {
            return start.count + (try cursor.countRest(while: isAwaited))
        }
        var total = 0
        var before = start.count
        var lower = rows.lower
        var learned: [KeyCounts.Part] = []
        repeat {
            guard teaches else {
                return total + before + (try cursor.countRest(while: isAwaited))
            }
            if isAwaited?() == false {
                // The next that asks finds what this one has counted.
                if !learned.isEmpty { _ = shared.learn(learned, upTo: lower, at: index, epoch) }
                return total
            }
            var count = before + (try cursor.countRest(upTo: keysPerPart))
            before = 0
            while let row = cursor.key, row.count > rowBytesMax {
                count += try cursor.countRest(upTo: 1)
            }
            total += count
            // A rest that is too small to be kept by itself.
            if count * 4 < keysPerPart, let last = learned.indices.last {
                learned[last].count? += count
            } else {
                learned.append(KeyCounts.Part(lower: lower, count: count))
            }
            lower = cursor.key ?? rows.upper
            if cursor.key == nil || learned.count == Self.partsPerLesson {
                teaches = shared.learn(learned, upTo: lower, at: index, epoch)
                learned = []
            }
        } while cursor.key != nil
        return total
    }
}
