import Cryptography
import Foundation
import Primitives
import RecoveryAnalysis
import RecoveryRepository

/// A drill's report as one HTML file without scripts or outside assets.
package struct DrillPage {

    private let report: DrillReport
    private let signer: Signer

    package init(_ report: DrillReport, signer: Signer) {
        self.report = report
        self.signer = signer
    }

    package var html: String {
        let verdict =
            report.passed ? "<span class=pass>passed</span>" : "<span class=fail>failed</span>"
        let checks = report.checks.map {
            "<tr><th scope=row>\(htmlEscaped($0.name))<td><b class=\($0.status)>\($0.status)</b><td>\(htmlEscaped($0.detail))"
                + "<td><a href=\"#principle-\($0.principle)\">\($0.principle)</a>"
        }
        let keyspaces = report.keyspaces.map {
            "<tr><th scope=row>\(htmlEscaped($0.name))<td>\($0.revision)<td>\($0.records)<td>\($0.versions)<td><code>\($0.digest)</code>"
        }
        let facts: [(String, [String])] = [
            ("Repository", [report.repository]),
            ("Source cluster", [report.sourceCluster].compactMap(\.self)),
            ("Manifests used", report.manifests), ("Manifests signed by", report.manifestSigners),
            (
                "Users restored, locked",
                (report.users ?? []).map { "\($0.name) (\($0.roles.joined(separator: ", ")))" }
            ),
            ("Roles restored", report.roles ?? []),
            ("Authors of the outliers", report.outlierActors ?? []),
            ("Gaps", report.gaps?.map(\.description) ?? []),
            ("Trusted before", [report.trustedBefore?.description].compactMap(\.self)),
            ("Report signed by", ["\(signer)"]),
        ]
        let factRows = facts.filter { !$1.isEmpty }.map { name, values in
            "<tr><th scope=row>\(name)<td>"
                + values.map { "<code>\(htmlEscaped($0))</code>" }.joined(separator: "<br>")
        }
        let first = report.firstService.map {
            "<p>Time to first service<b>\(spoken($0.achievedSeconds))</b>Keyspace \(htmlEscaped($0.keyspace))</p>"
        }
        let principles = DrillReport.principles.enumerated().map {
            "<li id=principle-\($0 + 1)>\($1)"
        }
        return """
            \(HTML.head(title: "Recovery drill of \(report.started.wholeSeconds)"))
            <h1>Recovery drill \(verdict)</h1>
            <p class=note>Started \(report.started.wholeSeconds). \
            \(report.restoredTo.map { "The target was the state at \($0)." } ?? "Nothing was restored.")</p>
            <div class=figures>\(first ?? "")\(figure("Time to restore (RTO)", report.rto))\(figure("Writes lost (RPO)", report.rpo))</div>
            <h2>Timeline</h2>
            \(plot)
            <h2>Findings</h2>
            <table><tr><th>Check<th>Result<th>Finding<th>NCSC
            \(checks.joined(separator: "\n"))
            </table>
            <p class=note>The last column names one of the NCSC's principles for ransomware-resistant cloud backups:</p>
            <ol class=note>\(principles.joined())</ol>
            <h2>What was restored</h2>
            <table><tr><th>Keyspace<th>Revision<th>Records<th>Versions<th>Digest
            \(keyspaces.joined(separator: "\n"))
            </table>
            <h2>Evidence</h2>
            <table>\(factRows.joined(separator: "\n"))</table>
            <p class=note><code>spinectl backup drill verify report.json --signer KEY</code> checks this page and its report.</p>
            </html>

            """
    }

    private func figure(_ title: String, _ objective: DrillReport.Objective) -> String {
        let isMet = objective.achievedSeconds.map { $0 <= objective.targetSeconds } ?? false
        return
            "<p>\(title)<b class=\(isMet ? "pass" : "fail")>\(objective.achievedSeconds.map(spoken) ?? "not reached")</b>"
            + "Target \(spoken(objective.targetSeconds)): \(isMet ? "met" : "missed")</p>"
    }

    /// Stacked bars of changes, and below them the values' compressed size.
    private var plot: String {
        let intervals = report.timeline
        guard let first = intervals.first, let seconds = report.intervalSeconds else {
            return "<p>No timeline was read.</p>"
        }
        let (left, width) = (60.0, 900.0)
        let step = width / Double(intervals.count)
        let most = Double(max(1, intervals.map { $0.writes + $0.deletes }.max() ?? 1))
        func number(_ value: Double) -> String { String(format: "%.1f", value) }
        func rectangle(
            _ x: Double, _ y: Double, _ width: Double, _ height: Double, _ colour: String
        ) -> String {
            "<rect x=\(number(x)) y=\(number(y)) width=\(number(width)) height=\(number(height)) fill=\"\(colour)\" />"
        }
        func label(_ text: String, _ x: Double, _ y: Double, _ anchor: String = "start") -> String {
            "<text x=\(number(x)) y=\(number(y)) text-anchor=\(anchor)>\(text)</text>"
        }
        let kinds = [
            ("writes", "#005eb8"), ("turned into ciphertext", "#7c2855"), ("deletes", "#ed8b00"),
            ("outlier", "#fbe3e1"),
        ]
        var shapes = kinds.enumerated().map { index, kind in
            let x = left + [0, 90, 280, 380][index]
            return rectangle(x, 4, 14, 14, kind.1) + label(kind.0, x + 20, 16)
        }
        for (index, interval) in intervals.enumerated() {
            let x = left + Double(index) * step
            if !interval.outliers.isEmpty { shapes.append(rectangle(x, 50, step, 280, kinds[3].1)) }
            var top = 230.0
            for (count, kind) in zip(
                [interval.writes - interval.turnedOpaque, interval.turnedOpaque, interval.deletes],
                kinds) where count > 0
            {
                let height = max(1, 180 * Double(count) / most)
                top -= height
                shapes.append(rectangle(x + step * 0.1, top, step * 0.8, height, kind.1))
            }
            if let ratio = interval.compression {
                shapes.append(
                    rectangle(x + step * 0.1, 330 - 70 * ratio, step * 0.8, 70 * ratio, "#768692"))
            }
        }
        let span = Double(intervals.count) * Double(seconds)
        if let time = report.restoredTo, 0...span ~= time.seconds(since: first.start) {
            let x = left + width * time.seconds(since: first.start) / span
            shapes.append(
                rectangle(x - 1, 32, 2, 298, "#006747")
                    + (x > 800
                        ? label("restored to", x - 6, 44, "end") : label("restored to", x + 6, 44)))
        }
        shapes += [
            rectangle(left, 230, width, 1, "#212b32"), rectangle(left, 330, width, 1, "#212b32"),
            label("\(Int(most))", left - 6, 56, "end"), label("0", left - 6, 234, "end"),
            label("100%", left - 6, 266, "end"),
            label("0", left - 6, 334, "end"), label("compressed size of the values", left, 252),
            label(first.start.wholeSeconds, left, 350),
            label(first.start.adding(seconds: Int64(span)).wholeSeconds, left + width, 350, "end"),
        ]
        let summary =
            report.lastClean.map { "The last clean moment is \($0)." }
            ?? report.checks.first { $0.name == "Timeline" }.map { htmlEscaped($0.detail) } ?? ""
        return
            "<svg viewBox=\"0 0 970 360\" role=img aria-label=\"Changes per interval. \(summary)\">\(shapes.joined(separator: "\n"))</svg>"
            + "<p class=note>Changes per \(spoken(Double(seconds))). \(summary)</p>"
    }
}
