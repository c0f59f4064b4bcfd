import Cryptography
import Primitives
import RecoveryReconciliation
import RecoveryRepository

/// A recovery as one HTML file without scripts or outside assets. Only `examples` and `worklist` quote records.
package struct RecoveryPage {
    package enum Occasion: String {
        case plan = "Recovery plan"
        case report = "Recovery report"
        case check = "Recovery check"
    }

    /// One sentence under the heading.
    package var verdict: String?
    package var timeline: AuthorTimeline?
    /// The reconciliation's totals.
    package var account: [(name: String, count: Int)] = []
    package var worklist: Worklist?
    /// The worklist's totals.
    package var remaining: [(name: String, count: Int)] = []
    /// The steps, the tasks and other results. The values are not escaped.
    package var facts: [(name: String, values: [String])] = []
    /// Of the changes to selected elements. The values are not escaped.
    package var examples: [(name: String, values: [String])] = []
    /// The key that signs the report.
    package var signer: Signer?

    private let occasion: Occasion
    private let plan: RecoveryPlan
    private let planSha256: String

    package init(_ occasion: Occasion, of plan: RecoveryPlan, planSha256: String) {
        (self.occasion, self.plan, self.planSha256) = (occasion, plan, planSha256)
    }

    package var html: String {
        let isForecast: Bool = occasion == .plan
        // A reconciliation has looked at these again, and its result says which remain.
        let outdated: [String] = verdict == nil ? [] : plan.account?.changes.map(\.sentence) ?? []
        let current: [String] = plan.warnings.filter { !outdated.contains($0) }
        let warnings: String = current.map { "<li>\(Self.text($0))" }.joined(separator: "\n")
        let chart: String? = timeline.map { TimelineChart($0, excluding: plan.rules).html }
        let details: [(name: String, values: [String])] =
            plan.facts.filter { $0.values != plan.warnings } + [
                ("Plan", [planSha256]), ("Report signed by", signer.map { ["\($0)"] } ?? []),
            ]
        let sections: [(title: String, body: String)] = [
            ("Warnings", warnings.isEmpty ? "" : "<ul>\(warnings)</ul>"),
            (isForecast ? "Expected to remain" : "Remaining", Self.figures(remaining)),
            ("Worklist", worklist.map(Self.table) ?? ""),
            ("Examples of the selected elements", Self.table(examples)),
            ("Changes by author", chart ?? ""),
            (
                isForecast ? "Expected account" : "Account",
                Self.table(account.map { (name: $0.name, values: ["\($0.count)"]) })
            ),
            (isForecast ? "Forecast" : "Result", Self.table(facts)), ("Plan", Self.table(details)),
        ]
        var parts: [String] = [
            HTML.head(title: "\(occasion.rawValue) of cluster \(Self.text(plan.cluster))"),
            "<style>svg,tr,.figures p{break-inside:avoid}h2{break-after:avoid}"
                + ".figures p{border:1px solid}th{white-space:normal}"
                + ".work td{overflow-wrap:anywhere}.work code{user-select:all}</style>",
            "<h1>\(occasion.rawValue)</h1>",
            "<p class=note>Planned at \(plan.created.wholeSeconds).</p>",
        ]
        if let verdict { parts.append("<p><strong>\(Self.text(verdict))</strong></p>") }
        parts += sections.filter { !$0.body.isEmpty }.map { "<h2>\($0.title)</h2>\n\($0.body)" }
        parts.append(
            signer == nil
                ? "<p class=note>This page is not signed. <code>spinectl recover show</code> prints the plan that an approval covers.</p>"
                : "<p class=note><code>spinectl backup drill verify report.json --signer KEY</code> checks this page and its report.</p>"
        )
        return parts.joined(separator: "\n") + "\n</html>\n"
    }

    /// An intruder chooses names, so control characters and those that reorder text are spelled out.
    static func text(_ value: String) -> String {
        let visible: [String] = value.unicodeScalars.map { scalar in
            switch scalar.properties.generalCategory {
            case .control, .format: "\\u{\(String(scalar.value, radix: 16))}"
            default: String(scalar)
            }
        }
        return htmlEscaped(visible.joined())
    }

    private static func figures(_ counts: [(name: String, count: Int)]) -> String {
        let boxes: [String] = counts.map { "<p>\(text($0.name))<b>\($0.count)</b></p>" }
        return boxes.isEmpty ? "" : "<div class=figures>\(boxes.joined())</div>"
    }

    private static func table(_ list: Worklist) -> String {
        guard !list.items.isEmpty else { return "" }
        let rows: [String] = list.items.map { item in
            let record: String = item.kind == .record ? "\(item.record) in \(item.keyspace)" : ""
            let cells: [String] = [item.patient, record, item.reason, item.present, item.clean]
            return "<tr><th scope=row>\(item.blocks ? "yes" : "no")"
                + cells.map { "<td>\(text($0))" }.joined()
                + "<tr><td><td colspan=5><code>\(text(item.command))</code>"
        }
        let heads: [String] = ["Blocks", "Patient", "Record", "Reason", "Present", "Clean"]
        let more: Int = list.totals.items - list.items.count
        return "<table class=work><tr>" + heads.map { "<th scope=col>\($0)" }.joined() + "\n"
            + rows.joined(separator: "\n") + "</table>"
            + (more > 0 ? "<p class=note>worklist.csv has \(more) more.</p>" : "")
    }

    private static func table(_ facts: [(name: String, values: [String])]) -> String {
        let rows: [String] = facts.filter { !$0.values.isEmpty }.map {
            "<tr><th scope=row>\(text($0.name))<td>" + $0.values.map(text).joined(separator: "<br>")
        }
        return rows.isEmpty ? "" : "<table>\(rows.joined(separator: "\n"))</table>"
    }
}
