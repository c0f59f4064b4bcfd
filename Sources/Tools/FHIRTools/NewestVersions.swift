import Foundation
import JSON

/// Keeps an import from replacing a version with an older one.
final class NewestVersions {
    /// More labels than this move to a temporary directory.
    private static let inMemoryMax = 100_000

    private let notify: NoticeHandler
    private var recent: [String: VersionLabel] = [:]
    private var store: ScratchStore?
    private var directory: URL?
    private var hasWarned = false

    init(notify: @escaping NoticeHandler) { self.notify = notify }

    deinit {
        store = nil
        if let directory { try? FileManager.default.removeItem(at: directory) }
    }

    /// Whether to write the unit. Reports it otherwise.
    func admit(_ unit: ImportUnit) throws -> Bool {
        guard let label = unit.label, let name = unit.targets.first else { return true }
        if let newest = try newest(of: name), newest != label {
            if !hasWarned {
                let text =
                    "the input has several versions of a resource, and import only makes the newest current. "
                    + "If it leaves out deletions, as blazectl's does, deleted resources return. `spinectl fhir migrate` keeps the whole history"
                notify(Notice(.warning, unit.origin, text))
            }
            hasWarned = true
            guard let isOlder = label.isOlder(than: newest) else {
                let text =
                    "cannot tell which version of \(name) is newer, so this one was not stored; use `spinectl fhir migrate --from`"
                notify(Notice(.error, unit.origin, text))
                return false
            }
            if isOlder {
                notify(Notice(.skipped, unit.origin, "the input has a newer version of \(name)"))
                return false
            }
        }
        recent[name] = label
        if recent.count >= Self.inMemoryMax { try spill() }
        return true
    }

    private func newest(of name: String) throws -> VersionLabel? {
        try recent[name]
            ?? store?.value(name).map {
                VersionLabel(id: $0["id"]?.string ?? "", time: $0["time"]?.string ?? "")
            }
    }

    private func spill() throws {
        if store == nil {
            let path = FileManager.default.temporaryDirectory.appending(path: "spinectl-\(UUID())")
            guard mkdir(path.path, 0o700) == 0 else {
                throw ToolError.system("cannot create \(path.path)")
            }
            directory = path
            store = try ScratchStore(directory: path.path + "/versions")
        }
        for (name, label) in recent {
            try store?.set(name, ["id": .string(label.id), "time": .string(label.time)])
        }
        recent.removeAll(keepingCapacity: true)
    }
}
