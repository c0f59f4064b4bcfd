import JSON

/// Compares the copy, which comes from histories, with the source's reads and searches. A fault in a history, or in its
/// interpretation, would repeat itself in a second reading of that history.
struct SourceCheck {
    let content: SourceContent
    let report: MigrationReport
    private var state: MigrationState { content.state }

    /// Confirms versions before the cutover, so that `run` has few left.
    func prepare() throws {
        try state.forEachVersion { row, _ in _ = try confirm(row) }
    }

    /// Call it after `SourceServer.readAll`.
    func run() throws {
        var (unconfirmed, example) = (0, "")
        try state.forEachVersion { row, isNewest in
            // The comparison with the target reports an erased version.
            guard row.seen == state.reading else { return }
            for finding in [try confirm(row), isNewest ? try compare(current: row) : nil] {
                switch finding {
                case .differs(let kind, let text): report.add(kind, row.title, text)
                case .unreadable(let cause):
                    (unconfirmed, example) = (unconfirmed + 1, "\(row.title): \(cause)")
                case nil: break
                }
            }
        }
        try state.rows.forEach("listed ") { name, _ in
            guard name.contains("/"), try state.listedVersion(of: name) != nil,
                try state.version(of: name, after: "") == nil
            else { return }
            report.add(.difference, name, "a search of the source finds it, but it has no history")
        }
        guard unconfirmed > 0 else { return }
        report.add(
            .deviation, "source",
            "\(unconfirmed) reads that were to confirm the copy failed, such as that of \(example)")
    }

    private enum Finding {
        case differs(MigrationReport.Finding, String)
        case unreadable(String)
    }

    /// Reads a version by its id, unless an earlier call has found the same content.
    private func confirm(_ row: VersionRow) throws -> Finding? {
        guard try state.rows.value("confirmed \(row.key)") == nil, let body = try state.body(row),
            AttachmentGaps.paths(in: body).isEmpty
        else { return nil }
        // Its bytes came from a read, and have the digest that the history gave. A read in JSON might not fit into memory.
        if content.isOurs, LargeBinaries.fileName(in: body) != nil { return nil }
        report.progress("confirming \(row.name.prefix { $0 != "/" }) at the source")
        let response = try content.get(row.title)
        if response.status == 410 {
            return .differs(
                .difference, "the source's history has content, but it reads as deleted")
        }
        guard response.status == 200, let sent = response.json else {
            return .unreadable(response.cause)
        }
        let found = MigratedForm.comparable(try content.completed(sent, row.name, row.label))
        let copied = MigratedForm.comparable(body)
        guard found == copied else {
            let isMinor =
                found.setting("meta", to: found["meta"]?["security"]).sorted
                == copied.setting("meta", to: copied["meta"]?["security"]).sorted
            return .differs(
                isMinor ? .deviation : .difference,
                "a read of the source gives other \(isMinor ? "metadata" : "content") than its history"
            )
        }
        try state.rows.set("confirmed \(row.key)", 1)
        try state.checkpoint()
        return nil
    }

    /// The source is read only if its search does not show the same version, or the same absence.
    private func compare(current row: VersionRow) throws -> Finding? {
        let listed = try state.listedVersion(of: row.name)
        let isSearched = try state.listedVersion(of: String(row.name.prefix { $0 != "/" })) != nil
        if row.isDeletion ? isSearched && listed == nil : listed == row.label.id { return nil }
        let response = try content.get(row.name + "?_elements=id")
        if response.status == 404 || response.status == 410 {
            guard !row.isDeletion else { return nil }
            return .differs(
                .difference, "the source has deleted the resource, but its history does not say so")
        }
        guard response.status == 200, let resource = response.json else {
            return .unreadable(response.cause)
        }
        let id = VersionLabel(of: resource).id
        guard row.isDeletion || id != row.label.id else { return nil }
        return .differs(
            .difference,
            "the source's history ends with this \(row.isDeletion ? "deletion" : "version"), but a read gives version \(id.prefix(64))"
        )
    }
}

extension MigrationState {
    /// Records that a search of this reading has found a resource, or has covered a whole type.
    func noteListed(_ name: String, version: String = "") throws {
        try rows.set("listed \(name)", JSONValue(strings: [String(reading), version]))
    }

    /// Nil unless `noteListed` has recorded the name in this reading.
    func listedVersion(of name: String) throws -> String? {
        let fields = try rows.value("listed \(name)")?.strings ?? []
        return fields.first == String(reading) ? fields.last : nil
    }
}
