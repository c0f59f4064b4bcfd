import JSON

/// Compares the target's whole history with the source's, in both directions.
struct MigrationComparison {
    let target: MigrationTarget
    let report: MigrationReport
    /// The last reading covered the whole source, so the source no longer has a version that it did not see.
    let isReadingComplete: Bool
    let id = MigrationState.newID()
    private var state: MigrationState { target.state }

    func run() throws {
        var count = 0
        try target.pages.read("_history?_count=500") { page in
            for entry in page.entries { try check(stored: SourceVersion(entry: entry)) }
            count += page.entries.count
            report.progress("\(count) versions compared")
        }
        var previous = 0
        try state.forEachVersion { row, isNewest in
            if let number = Int(row.target) {
                if number <= previous { report.add(.difference, row.title, "it is out of order") }
                previous = number
            }
            if isNewest { previous = 0 }
            try check(source: row, isNewest: isNewest)
        }
    }

    private func check(stored: SourceVersion) throws {
        guard let key = try state.rows.value("target \(stored.name) \(stored.label.id)") else {
            return try check(unknown: stored)
        }
        guard var row = try state.version(key.string ?? "") else {
            return report.add(
                .deviation, stored.name,
                "the target's own version \(stored.label.id) was overwritten")
        }
        row.compared = id
        try state.save(row)
        let unversioned = MigratedForm.recorded("link", in: stored.resource)
        let found = Set(ResourceAddress.all(in: stored.resource ?? .null).map(\.text))
        let body = try state.body(row)
        let expected = try body.map { body in
            let named = try state.versions(namedIn: body)
            return MigratedForm.resource(body, row.label, state) { link in
                let version = named[link.text]?.target ?? ""
                // A reference can keep the version that an equal URL has lost.
                let isKept =
                    link.takesOwnVersion && found.contains("\(link.name)/_history/\(version)")
                return unversioned.contains(link.text) && !isKept ? nil : version
            }
        }
        let actual = try stored.resource.map { try LargeBinaries.aligning($0, with: body ?? .null) }
        if expected.map(MigratedForm.comparable) != actual.map(MigratedForm.comparable) {
            report.add(
                .difference, row.title, "the target's version \(row.target) has other content")
        }
        for text in body.map({ UnresolvedReferences(in: $0).texts }) ?? [] {
            report.add(
                .deviation, row.title,
                "its reference \(text.prefix(200)) names no resource, and has moved to an extension"
            )
        }
        for link in unversioned {
            report.add(.deviation, row.title, "its link to \(link) now names no version")
        }
    }

    private func check(unknown stored: SourceVersion) throws {
        if try state.rows.value("note \(stored.name)") != nil, stored.resource != nil {
            return try state.rows.set("note \(stored.name)", .string(String(id)))
        }
        if try sourceHasContent(of: stored.name) {
            report.add(
                .difference, stored.name, "version \(stored.label.id) was written at the target")
        } else if stored.resource != nil {
            report.add(
                .deviation, stored.name,
                "only the target has this resource (version \(stored.label.id))")
        }
    }

    private func sourceHasContent(of name: String) throws -> Bool {
        try state.rows.first("version \(name) ") { _, json in
            let row = try VersionRow(json)
            return !row.isDeletion && (!isReadingComplete || row.seen == state.reading)
        } != nil
    }

    private func check(source row: VersionRow, isNewest: Bool) throws {
        if isReadingComplete, row.seen != state.reading {
            guard row.compared == id, !row.isDeletion else { return }
            return report.add(
                .difference, row.title,
                "the source no longer has it; if it was erased there, use $expunge in the target")
        }
        report.summary.versions += 1
        if isNewest { report.summary.resources += 1 }
        switch row.status {
        case .pending:
            let cause = row.problem.isEmpty ? "it waits for an earlier version" : row.problem
            return report.add(.difference, row.title, "not written: \(cause)")
        case .late:
            return report.add(
                .difference, row.title, "not written: a newer version had been migrated before it")
        case .written where row.compared != id:
            // An erasure may leave a deletion in the source, and removes it from the target.
            guard try sourceHasContent(of: row.name) else { break }
            report.add(.difference, row.title, "the target does not show its version \(row.target)")
        case .noted where !row.isDeletion:
            report.add(.deviation, row.title, "kept only in skipped.ndjson: \(row.problem)")
        case .written, .noted: break
        }
        if row.isDeletion || row.status == .noted {
            let note = try "Provenance/" + MigratedForm.noteID(row)
            if try state.rows.value("note \(note)") != .string(String(id)) {
                report.add(.difference, row.title, "the target lacks \(note), which records it")
            }
        } else if isNewest, row.name.hasPrefix("Subscription/"),
            try state.body(row)?["status"] != "off"
        {
            report.add(
                .remark, row.name,
                "it is off in the target; after the cutover, its owner must write it as `requested`, with its headers"
            )
        } else if isNewest, row.name.hasPrefix("SearchParameter/"),
            let (finding, text) = try state.body(row).flatMap(MigratedForm.inactiveParameter)
        {
            report.add(finding, row.name, text)
        }
    }
}
