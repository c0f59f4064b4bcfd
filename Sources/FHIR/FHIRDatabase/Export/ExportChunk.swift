import FHIRCore
import FHIRSchema
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// Collects the NDJSON lines of one chunk of an export file, and counts their cost.
final class ExportChunk {
    /// Takes the key of a line's resource, and its content if it has any.
    typealias Note = (Bytes, JSONObject?) -> Void

    private typealias Test = (Resource) throws -> Bool

    private(set) var bytes: Bytes = []

    private let selection: ExportSelection
    private let view: SearchView
    private let types: Set<String>
    private let subset: Subset?
    private let passesFilters: Test
    private var membershipTests: [String: Test] = [:]
    private let listsDeletions: Bool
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
        listsDeletions = file == ExportSelection.deletions
        types = Set(selection.parameters.types)
        subset = selection.parameters.subset(of: file)
        passesFilters = try view.allowingUnindexed { [selection, file] in
            try selection.filterTest(file, in: view)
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
        if try isMember(resource) { try addMember(resource) }
    }

    /// Adds a resource that is known to be in the exported records, if it passes the filters.
    func addMember(_ resource: Resource) throws {
        guard try passesFilters(resource) else { return }
        let whole = resource.rendered
        for document in StoredDocument.all(in: resource.record.terms) {
            documentBytes += document.object.clearBytes
        }
        note(resource.record.key, whole.object)
        append(subset.map { Schema.r4.subset(whole, $0) } ?? whole)
    }

    /// Adds a transaction Bundle if the change is a deletion or an expunge that still holds at the view's revision.
    /// `_typeFilter` does not apply, since the client may have an earlier version that matched.
    func addIfDeleted(_ change: LoggedChange) throws {
        guard let key = ResourceKey(change.key), types.contains(key.type) else { return }
        // A change without a previous version is a creation or an expunge marker.
        guard change.previousRevision > .none || isSelectedWithoutContent(key) else { return }
        rows += SearchLimits.resourceWork
        let last = try view.reader.history(
            of: change.key, limit: 1, before: view.cut.revision(of: change.key).next
        )
        .first
        guard let last, last.kind == .deletion, last.position == change.position,
            selection.isRecent(last.timestamp)
        else { return }
        if last.isExpunge {
            note(change.key, nil)
        } else {
            let before = Revision(change.position.revision.rawValue - 1)
            guard
                let deleted = try view.cut.late[change.key] == nil
                    ? view.resource(change.key, at: before) : view.resource(deletedBy: last),
                try isMember(deleted)
            else { return }
            note(change.key, deleted.tree)
        }
        let request: JSONValue = ["method": "DELETE", "url": .string("\(key.type)/\(key.id)")]
        append(["resourceType": "Bundle", "type": "transaction", "entry": [["request": request]]])
    }

    /// An expunge leaves no content to test against the caller's scopes or a list of patients.
    private func isSelectedWithoutContent(_ key: ResourceKey) -> Bool {
        guard !view.isConfined(key.type) else { return false }
        return selection.patients.map { key.type == "Patient" && $0.contains(key.id) } ?? true
    }

    private func isMember(_ resource: Resource) throws -> Bool {
        let type = resource.key.type
        let test =
            membershipTests[type]
            ?? selection.membershipTest(type, in: view, isDeleted: listsDeletions)
        membershipTests[type] = test
        return try test(resource)
    }

    private func append(_ line: JSONValue) {
        line.write(into: &bytes)
        bytes.append(UInt8(ascii: "\n"))
    }
}
