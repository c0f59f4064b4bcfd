import Primitives
import RecoveryAnalysis
import RecoveryRepository

/// An `AuthorTimeline` as inline SVG, with one row for each author. Outlines and fills carry the meaning, so it can be
/// printed without colour.
struct TimelineChart {
    /// In the units of the view box.
    static let width: Double = 960
    static let barHeightMax: Double = 36
    /// Keeps a single change, and the exclusion of an instant, visible.
    static let extentMin: Double = 2
    private static let rowHeight: Double = 66
    private static let labelScalarsMax: Int = 60

    private let timeline: AuthorTimeline
    private let rules: [Exclusions.Rule]
    private let intervals: Int

    init(_ timeline: AuthorTimeline, excluding rules: [Exclusions.Rule]) {
        (self.timeline, self.rules) = (timeline, rules)
        intervals = max(
            1, timeline.authors.map { max($0.writes.count, $0.deletions.count) }.max() ?? 0)
    }

    private var seconds: Double { max(Double(intervals) * timeline.intervalSeconds, 1e-6) }

    /// The horizontal extents of the periods in which the author's changes are excluded.
    func excludedSpans(of author: AuthorTimeline.Author) -> [ClosedRange<Double>] {
        func position(_ time: UTCTime) -> Double {
            time.seconds(since: timeline.from) / seconds * Self.width
        }
        let actor: String = author.name == AuthorTimeline.unnamed ? "" : author.name
        let spans: [ClosedRange<Double>] = rules.compactMap { rule -> ClosedRange<Double>? in
            // Only a rule that names the author applies to a recovery's own writes.
            guard rule.actor == actor || rule.actor == nil && !author.isRecovery else {
                return nil
            }
            let start: Double = rule.from.map(position) ?? 0
            let end: Double = rule.to.map(position) ?? Self.width
            guard start <= end, end >= 0, start <= Self.width else { return nil }
            let left: Double = min(max(start, 0), Self.width - Self.extentMin)
            return left...min(max(end, left + Self.extentMin), Self.width)
        }
        // A plan can exclude thousands of single transactions, so spans that touch are joined.
        var joined: [ClosedRange<Double>] = []
        for span in spans.sorted(by: { $0.lowerBound < $1.lowerBound }) {
            if let last = joined.last, last.overlaps(span) {
                joined[joined.count - 1] = last.lowerBound...max(last.upperBound, span.upperBound)
            } else {
                joined.append(span)
            }
        }
        return joined
    }

    static func barHeight(_ count: Double, peak: Double) -> Double {
        count > 0 ? max(extentMin, count / max(peak, count) * barHeightMax) : 0
    }

    var html: String {
        guard !timeline.authors.isEmpty else {
            return "<p>The archive has no change in this period.</p>"
        }
        let bottom: Double = Double(timeline.authors.count) * Self.rowHeight + 16
        let rows: [String] = timeline.authors.enumerated().map {
            row($1, top: Double($0) * Self.rowHeight)
        }
        return """
            <svg viewBox="-2 0 \(Self.width + 4) \(bottom + 6)" role="img" aria-label="Changes by author over time">
            <defs><pattern id="hatch" width="7" height="7" patternUnits="userSpaceOnUse" patternTransform="rotate(45)">\
            <path d="M1 0V7" stroke="#d5281b"/></pattern></defs>
            \(rows.joined(separator: "\n"))
            <text y="\(bottom)">\(timeline.from.wholeSeconds)</text>\
            <text x="\(Self.width)" y="\(bottom)" text-anchor="end">\(timeline.to.wholeSeconds)</text>
            </svg>
            <p class=note>Each bar is \(spoken(timeline.intervalSeconds)), and each row has its own scale. \
            Writes are hollow, deletions are solid, and excluded periods are hatched.</p>
            """
    }

    private func row(_ author: AuthorTimeline.Author, top: Double) -> String {
        // The counts come from a file, so they are added as floating point, which cannot overflow.
        func padded(_ counts: [Int]) -> [Double] {
            (0..<intervals).map { $0 < counts.count ? Double(max(0, counts[$0])) : 0 }
        }
        func whole(_ value: Double) -> Int { Int(min(value, 1e18)) }
        let (writes, deletions) = (padded(author.writes), padded(author.deletions))
        let peak: Double = zip(writes, deletions).map { $0 + $1 }.max() ?? 0
        let base: Double = top + Self.rowHeight - 4
        let step: Double = Self.width / Double(intervals)
        let name: String =
            author.name.unicodeScalars.count > Self.labelScalarsMax
            ? String(author.name.unicodeScalars.prefix(Self.labelScalarsMax)) + "…" : author.name
        let label: String =
            RecoveryPage.text(name) + (author.isRecovery ? " (revert or replay)" : "")
        let totals: String =
            "writes \(whole(writes.reduce(0, +))), deletions \(whole(deletions.reduce(0, +))), highest bar \(whole(peak))"
        var shapes: [String] = [
            "<text y=\"\(top + 16)\" font-weight=\"bold\">\(label)</text>",
            "<text x=\"\(Self.width)\" y=\"\(top + 16)\" text-anchor=\"end\">\(totals)</text>",
            "<path d=\"M0 \(base)H\(Self.width)\" stroke=\"#768692\"/>",
        ]
        shapes += excludedSpans(of: author).map {
            Self.rectangle(
                $0, bottom: base, height: Self.barHeightMax + 5, fill: "url(#hatch)",
                stroke: "#d5281b")
        }
        for index in 0..<intervals {
            let span: ClosedRange<Double> =
                (Double(index) + 0.15) * step...(Double(index) + 0.85) * step
            var bottom: Double = base
            for (count, fill) in [(deletions[index], "#212b32"), (writes[index], "#fff")]
            where count > 0 {
                let height: Double = Self.barHeight(count, peak: peak)
                shapes.append(
                    Self.rectangle(
                        span, bottom: bottom, height: height, fill: fill, stroke: "#212b32"))
                bottom -= height
            }
        }
        return shapes.joined()
    }

    private static func rectangle(
        _ span: ClosedRange<Double>, bottom: Double, height: Double, fill: String, stroke: String
    ) -> String {
        func short(_ value: Double) -> Double { (value * 10).rounded() / 10 }
        return """
            <rect x="\(short(span.lowerBound))" y="\(short(bottom - height))" \
            width="\(short(span.upperBound - span.lowerBound))" height="\(short(height))" fill="\(fill)" stroke="\(stroke)"/>
            """
    }
}
