import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import Synchronization

/// The marks on the patients that one read of a facade has looked up. They go into its response without the handler's
/// help (docs/reference/recovery.md).
struct MarkedPatients: Sendable {
    /// By id or NHS number. The empty name stands for the patients of a search.
    private var reasons: [String: Set<RecoveryHold.Reason>] = [:]

    /// Other doubts about the whole response. They need no escaping in XHTML.
    var notices: Set<String> = []

    var isEmpty: Bool { reasons.isEmpty && notices.isEmpty }

    mutating func add(_ marks: [RecoveryHold.Reason], on names: [String]) {
        for name in names { reasons[name, default: []].formUnion(marks) }
    }

    /// - Parameter listsPatients: the Bundle gets a tag on each marked Patient, and no entry. An entry would tell of
    ///   a match that the search has left out.
    func adding(to body: JSONValue, listsPatients: Bool) -> JSONValue {
        guard var tree = body.object else { return body }
        let all = ([.invalidation, .mergeWrite] + RecoveryHold.Reason.marks).filter(
            Set(reasons.values.joined()).contains)
        let texts: [String] = all.map(\.notice) + notices.sorted()
        let outcomes: [JSONValue] = texts.map { FHIRService.outcomeEntry($0, .incomplete) }
        switch tree["resourceType"]?.string {
        case "Bundle":
            let entries: [JSONValue] =
                (tree["entry"]?.array ?? []).map { marking(entry: $0, all, texts) }
                + (listsPatients ? [] : outcomes)
            if !entries.isEmpty { tree["entry"] = .array(entries) }
            if listsPatients { tree = RecoveryHold.tagging(tree, withNotices: notices.sorted()) }
        case "OperationOutcome":
            let issues: [JSONValue] = outcomes.flatMap { $0["resource"]?["issue"]?.array ?? [] }
            tree["issue"] = .array((tree["issue"]?.array ?? []) + issues)
        default:
            if !all.isEmpty { tree = RecoveryHold.tagging(tree, with: all) }
            tree = RecoveryHold.tagging(tree, withNotices: notices.sorted())
        }
        return .object(tree)
    }

    private func marking(entry: JSONValue, _ all: [RecoveryHold.Reason], _ texts: [String])
        -> JSONValue
    {
        guard var marked = entry.object, var resource = marked["resource"]?.object else {
            return entry
        }
        if resource["resourceType"] == "Composition" {
            // A viewer shows a document's sections, and may show nothing else.
            resource["section"] = .array(
                texts.map(Self.section) + (resource["section"]?.array ?? []))
        } else if resource["resourceType"] == "Patient",
            let own = resource["id"]?.string.flatMap({ reasons[$0] })
        {
            resource = RecoveryHold.tagging(resource, with: all.filter(own.contains))
        }
        marked["resource"] = .object(resource)
        return .object(marked)
    }

    private static func section(for notice: String) -> JSONValue {
        let div: String = "<div xmlns=\"http://www.w3.org/1999/xhtml\"><p>\(notice).</p></div>"
        return ["title": "Warning", "text": ["status": "generated", "div": .string(div)]]
    }
}

/// What the server adds to the response of one request to a facade.
final class FacadeWarnings: Sendable {
    struct Noted {
        var texts: Set<String> = []
        var marked = MarkedPatients()

        var isEmpty: Bool { texts.isEmpty && marked.isEmpty }
    }

    let noted = Mutex(Noted())
    /// The response tells of the marks on every patient that the request looks up.
    let wantsMarks: Bool

    init(wantsMarks: Bool) { self.wantsMarks = wantsMarks }

    func add(_ text: String) { noted.withLock { _ = $0.texts.insert(text) } }

    /// The body of a read has it too.
    func add(notice: String) {
        add(notice)
        if wantsMarks { noted.withLock { _ = $0.marked.notices.insert(notice) } }
    }

    func add(_ marks: [RecoveryHold.Reason], on names: [String] = [""]) {
        guard wantsMarks, !marks.isEmpty else { return }
        noted.withLock { $0.marked.add(marks, on: names) }
    }
}
