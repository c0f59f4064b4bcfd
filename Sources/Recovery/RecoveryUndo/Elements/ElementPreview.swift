import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository

/// What an `ElementUndo` would change at the archive's end, for the approver of a plan.
struct ElementPreview {
    private enum Result: String, CaseIterable {
        case corrected = "to correct"
        case settled = "changed since, and left"
        case conflict = "in conflict"
    }

    private static let columns: [String] = [
        "element", "result", "keyspace", "record", "present", "corrected", "note",
    ]
    /// An unvalidated resource can have any names. Further ones are counted under their type.
    private static let elementsMax: Int = 200
    /// For each element and result.
    private static let examplesMax: Int = 3
    private static let exampleCharactersMax: Int = 300

    /// By element. They quote records.
    private(set) var examples: [(name: String, values: [String])] = []
    private var counts: [String: [Result: Int]] = [:]
    /// The lines of the list, by element and result.
    private let lines: ExternalSorter

    /// - Parameter impact: gets the changes that are undone, and those that stay in conflict.
    init(_ undo: ElementUndo, describingIn impact: ImpactReport?, scratch: String) async throws {
        lines = ExternalSorter(scratch: scratch)
        var quoted: [String: [String]] = [:]
        try await undo.forEach { batch in
            for history in batch {
                let outcome: ElementHistory.Outcome = history.outcome(undo.rules, live: nil)
                try add(outcome, of: history, quoting: &quoted)
                if let impact { try Self.describe(outcome, in: history.group, to: impact) }
            }
        }
        examples = quoted.sorted { $0.key < $1.key }.map { (name: $0.key, values: $0.value) }
    }

    /// One sentence for each element. They name no record.
    var totals: [String] {
        counts.sorted { $0.key < $1.key }.map { name, own in
            let parts: [String] = Result.allCases.compactMap { result in
                own[result].map { "\($0) \(result.rawValue)" }
            }
            return "\(name): \(parts.joined(separator: "; "))"
        }
    }

    func write(to path: String) throws {
        let cursor: ExternalSorter.Cursor = try lines.cursor()
        try Workspace.replace(path) { write in
            try write(CSV.text([Self.columns]))
            while let (_, line) = try cursor.next() {
                try write(String(decoding: line, as: UTF8.self))
            }
        }
    }

    private mutating func add(
        _ outcome: ElementHistory.Outcome, of history: ElementHistory,
        quoting quoted: inout [String: [String]]
    ) throws {
        let (type, record) = (history.key.type, "\(history.key.type)/\(history.key.id)")
        let trees: [JSONObject?] = [outcome.current, outcome.correction].map(ElementHistory.tree)
        let isRestricted: Bool = (trees + [ElementHistory.tree(outcome.before)]).contains {
            Demographics.Confidentiality(restrictionOf: $0 ?? JSONObject()) > .unrestricted
        }
        let elements: [ElementSelection.Element] = ElementSelection([], of: type).elements(
            of: trees.compactMap(\.self))
        func text(_ tree: JSONObject?, _ name: String) -> String {
            guard let tree else { return "(no resource)" }
            guard !name.isEmpty else { return "(the resource)" }
            let part: JSONObject =
                elements.first { $0.name == name }?.part(of: tree) ?? JSONObject()
            guard let first = part.members.first else { return "(absent)" }
            guard !isRestricted else { return "(restricted)" }
            let value: JSONValue = part.members.count == 1 ? first.value : .object(part)
            return String(decoding: value.serialized(), as: UTF8.self)
        }
        var names: Set<String> = outcome.selected.union(outcome.corrected)
        names.formUnion(outcome.conflicts.keys)
        if outcome.corrected.contains("") { names = [""] }
        if outcome.conflicts[""] != nil, names.count > 1 { names.remove("") }
        for name in names.sorted() {
            let reason: String? = outcome.conflicts[name] ?? outcome.conflicts[""]
            let result: Result =
                reason != nil ? .conflict : outcome.corrected.contains(name) ? .corrected : .settled
            let element: String = name.isEmpty ? type : "\(type).\(name)"
            let label: String =
                counts[element] != nil || counts.count < Self.elementsMax ? element : type
            let present: String = text(trees[0], name)
            let wanted: String = result == .corrected ? text(trees[1], name) : ""
            let row: [String] = [
                element, result.rawValue, history.group.whole.name, record, present, wanted,
                reason ?? "",
            ]
            try lines.add(
                key: ArraySlice("\(element) \(result.rawValue)".utf8),
                value: ArraySlice(CSV.line(row).utf8))
            counts[label, default: [:]][result, default: 0] += 1
            guard counts[label]?[result] ?? 0 <= Self.examplesMax else { continue }
            let shown: [String] = [present, wanted].map {
                $0.count > Self.exampleCharactersMax
                    ? $0.prefix(Self.exampleCharactersMax) + "…" : $0
            }
            quoted["\(label), \(result.rawValue)", default: []].append(
                "\(record): \(shown[0])" + (result == .corrected ? " becomes \(shown[1])" : "")
                    + (reason.map { " (\($0))" } ?? ""))
        }
    }

    private static func describe(
        _ outcome: ElementHistory.Outcome, in group: KeyspaceID, to impact: ImpactReport
    ) throws {
        guard let excluded = outcome.excluded else { return }
        func transaction(from before: RecordVersion?, to after: RecordVersion)
            -> ArchivedTransaction
        {
            ArchivedTransaction(of: after, over: before, in: group, as: excluded)
        }
        if let correction = outcome.correction, let current = outcome.current {
            try impact.add(
                transaction(from: correction.content == nil ? nil : correction, to: current))
        }
        if !outcome.conflicts.isEmpty {
            try impact.addKept(transaction(from: outcome.before, to: excluded))
        }
    }
}
