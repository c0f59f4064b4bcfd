import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Collects the NDJSON lines of one chunk of an export file, and counts their cost.
final class ExportChunk {
    /// Takes the key of a line's resource, and its content if it has any.
    typealias Note = (Bytes, JSONObject?) -> Void

    private(set) var bytes: Bytes = []

    private let selection: ExportSelection
    private let view: SearchView
    private let file: String
    private let filters: [Search]
    private lazy var membership: Search = selection.membership(of: file, in: view)
    private let workMax: Int
    private let bytesMax: Int
    private let note: Note
    private var workAtStart: Int
    private var rows = 0
    /// Of the documents that will be put into the lines.
    private var documentBytes = 0

    init(
        _ selection: ExportSelection, file: String, _ view: SearchView, workMax: Int, bytesMax: Int,
        note: @escaping Note
    ) throws {
        self.selection = selection
        self.view = view
        self.workMax = workMax
        self.bytesMax = bytesMax
        self.note = note
        self.file = file
        filters = try view.allowingUnindexed { [selection, file] in
            try selection.parameters.searches(of: file, in: view)
        }
        workAtStart = view.work
    }

    /// Leaves the view's work so far out of the chunk's limit.
    func resetWork() { workAtStart = view.work }

    /// Counts one row that was examined.
    func isFullAfterRow() -> Bool {
        rows += 1
        return bytes.count + documentBytes >= bytesMax || rows + view.work - workAtStart >= workMax
    }

    /// Adds the resource if it is selected.
    func add(_ resource: Resource) throws {
        if try membership.wouldMatch(resource) { try addMember(resource) }
    }

    /// Adds a resource that is known to be in the exported records, if it passes the filters.
    func addMember(_ resource: Resource) throws {
        guard try filters.contains(where: { try $0.wouldMatch(resource) }) else { return }
        let whole = resource.rendered
        for document in StoredDocument.all(in: resource.record.terms) {
            documentBytes += document.object.clearBytes
        }
        note(resource.record.key, whole.object)
        selection.parameters.subset(whole, of: file).write(into: &bytes)
        bytes.append(UInt8(ascii: "\n"))
    }
}
