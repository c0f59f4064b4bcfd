import Primitives
import RecordModel
import RecordStore

extension SearchView {
    private static let sampleCount: Int64 = 32

    package func count(_ type: String, _ criteria: [Criterion]) throws -> Int {
        guard let selection = try selection(type, criteria) else { return 0 }
        let (found, stoppedAt) = try count(selection, within: limits.workMax)
        guard stoppedAt == nil else {
            throw SearchError.tooCostly("there are too many resources to count")
        }
        return found
    }

    /// Exact if half of the work suffices. Otherwise the remaining revisions are cut into equal parts, and the count at
    /// the start of each is scaled up.
    func estimate(_ type: String, _ criteria: [Criterion], within units: Int) throws -> Int {
        // The scale would depend on hidden resources.
        guard !isConfined(type), var selection = try selection(type, criteria),
            selection.foreignWindow == nil
        else {
            return try count(type, criteria)
        }
        let (exact, stoppedAt) = try count(selection, within: units / 2)
        guard let stoppedAt else { return exact }
        var total = Double(exact)
        let parts = try equalParts(of: selection.window.beyond(stoppedAt, descending: false))
        for part in parts {
            selection.window = part
            let (found, end) = try count(selection, within: units / 2 / parts.count)
            total += try Double(found) / (end.map { try share(of: part, through: $0) } ?? 1)
        }
        return Int(total.rounded())
    }

    private func share(of part: Range<VersionPosition>, through end: VersionPosition) throws
        -> Double
    {
        let start = try shareOfRevision(before: part.lowerBound)
        let covered =
            try Double((part.lowerBound..<end).revisionCount)
            + shareOfRevision(before: end.successor)
        return covered > start
            ? min(1, (covered - start) / (Double(part.revisionCount) - start)) : 1
    }

    /// One transaction can be larger than a sample. Where its changes are no longer retained, it is taken to end here.
    private func shareOfRevision(before position: VersionPosition) throws -> Double {
        guard position.subRevision > 0 else { return 0 }
        guard try position.revision > reader.historyFloor else { return 1 }
        let last = try reader.changeLog(
            in: position ..< .first(of: position.revision.next), descending: true
        ).next()
        return last.map { Double(position.subRevision) / (Double($0.position.subRevision) + 1) }
            ?? 1
    }

    /// Without the revisions that restores have skipped.
    private func equalParts(of window: Range<VersionPosition>) throws -> [Range<VersionPosition>] {
        let reader = try reader
        let gaps = reader.skippedRevisions.gaps
        let spans: [Range<VersionPosition>] = zip(
            [.none] + gaps.map(\.resumed), gaps.map(\.point) + [reader.revision]
        ).map {
            (VersionPosition.first(of: $0.next) ..< .first(of: $1.next)).clamped(to: window)
        }
        let length: Int64 = 1 + spans.reduce(0) { $0 + $1.revisionCount } / Self.sampleCount
        var parts: [Range<VersionPosition>] = []
        for span in spans {
            var start = span.lowerBound
            while start < span.upperBound {
                let end = min(
                    span.upperBound, .first(of: Revision(start.revision.rawValue + length)))
                parts.append(start..<end)
                start = end
            }
        }
        return parts
    }

    private func count(_ selection: Selection, within units: Int) throws -> (
        Int, stoppedAt: VersionPosition?
    ) {
        var count = 0
        func add() -> Bool {
            count += 1
            return true
        }
        let stoppedAt = try visit(
            selection, workMax: work + units, isCounting: true, onProvenMatch: { _ in add() },
            { _ in add() })
        return (count, stoppedAt)
    }
}

extension Range<VersionPosition> {
    fileprivate var revisionCount: Int64 {
        upperBound.revision.rawValue - lowerBound.revision.rawValue
    }
}
