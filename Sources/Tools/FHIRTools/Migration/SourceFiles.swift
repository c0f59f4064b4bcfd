import TextFiles
import Foundation
import JSON
import Synchronization

/// Copies export files and saved pages of a history into the state.
final class SourceFiles {
    private final class Counter: Sendable { let value = Atomic(0) }

    private let state: MigrationState
    private let report: MigrationReport
    private var moment = Int.max
    /// The largest `total` of a Bundle, and the entries of all.
    private var (total, entries) = (0, 0)
    private var hasHistoryBundle = false
    private var file = (name: "", path: "")

    init(_ state: MigrationState, _ report: MigrationReport) {
        (self.state, self.report) = (state, report)
    }

    /// Throws if any part is unreadable, because a version cannot be inserted into a history later.
    func read(_ paths: [String], encoding: TextFile.Encoding) throws {
        state.isTentative = true
        let (errors, warnings) = (Counter(), Counter())
        let notify: NoticeHandler = { [notify = report.notify] notice in
            if notice.severity == .error { errors.value.add(1, ordering: .relaxed) }
            if notice.severity == .warning { warnings.value.add(1, ordering: .relaxed) }
            notify(notice)
        }
        try InputFiles.read(paths, encoding: encoding, notify: notify) { document in
            try document.unwrap(notify: notify) { try self.add($0, notify) }
        }
        guard errors.value.load(ordering: .relaxed) == 0 else {
            throw ToolError("nothing was written; correct the input and run again")
        }
        guard entries > 0 else { throw ToolError("the input has no resources") }
        guard entries >= total else {
            throw ToolError(
                "a Bundle counts \(total) entries, but the input has \(entries); nothing was written, so add the missing pages"
            )
        }
        try state.placeDeletions()
        try state.endTentative(keeping: true)
        report.summary.deviations += warnings.value.load(ordering: .relaxed)
        try reportOmissions()
    }

    private func reportOmissions() throws {
        var (hasHistory, hasDeletions) = (false, hasHistoryBundle)
        var (previous, gaps, example) = (0, 0, "")
        try state.forEachVersion { row, isNewest in
            hasHistory = hasHistory || !isNewest
            hasDeletions = hasDeletions || row.isDeletion
            if let number = row.label.number, number > previous, number - previous > 1 {
                (gaps, example) = (gaps + 1, row.title)
            }
            previous = isNewest ? 0 : max(0, row.label.number ?? previous)
        }
        if gaps > 0 {
            report.add(
                .remark, "source",
                "version numbers are missing in \(gaps) places, as before \(example). "
                    + "If the source counts each resource's versions from 1, as HAPI and Microsoft's server do, the files lack some history"
            )
        }
        if hasHistory, !hasDeletions {
            report.add(
                .deviation, "source",
                "the files have old versions but no deletions. `blazectl download-history` leaves them out, so deleted resources "
                    + "would return; run again with --from to add them")
        }
    }

    private func add(_ document: Document, _ notify: NoticeHandler) throws {
        var (value, origin) = (document.value, document.origin)
        if file.name != origin.file {
            let path = URL(fileURLWithPath: origin.file).resolvingSymlinksInPath().path
            file = (origin.file, origin.file == "-" ? String(state.reading) : path)
        }
        let isCarrier =
            value["resourceType"] == "Bundle" && VersionLabel(of: value).id.isEmpty
            && value["type"] != "document" && value["type"] != "message"
        if !isCarrier { value = ["entry": [["resource": value]]] }
        guard let items = (value["entry"] ?? []).array else {
            return notify(Notice(.error, origin, "Bundle.entry is not an array"))
        }
        total = max(total, value.bundleTotal ?? 0)
        hasHistoryBundle = hasHistoryBundle || value["type"] == "history"
        if value["type"] != "history" { moment = .max }
        for (index, entry) in items.enumerated() where !entry.isOutcomeEntry {
            origin.entry = isCarrier ? index : nil
            entries += 1
            let inHistory = value["type"] == "history"
            if inHistory, SourceVersion.isUnmarkedDeletion(entry) {
                report.addOnce(
                    .remark, "source",
                    "entries with neither content nor a request were taken as deletions by Microsoft's $bulk-delete"
                )
            }
            do {
                try state.add(entry: entry, inHistory: inHistory, near: &moment, file: file.path)
            } catch let error as ToolError {
                notify(Notice(.error, origin, "\(error)"))
            }
        }
        report.progress("\(entries) versions read")
    }
}

extension MigrationState {
    /// - Parameter moment: the time of the last entry that had one.
    func add(entry: JSONValue, inHistory: Bool, near moment: inout Int, file: String?) throws {
        let version = try SourceVersion(entry: entry, inHistory: inHistory)
        moment = version.label.microseconds ?? moment
        // Only a history's entries are sure to be the server's own.
        if entry["response"] != nil,
            let base = ResourceAddress(entry["fullUrl"]?.string ?? "")?.base
        {
            try add(base: base)
        }
        try add(version, near: moment, file: file)
    }
}
