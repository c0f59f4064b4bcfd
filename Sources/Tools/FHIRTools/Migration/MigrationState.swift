import SpineFHIR
import Glibc
import JSON
import StorageEngine

/// A sorted copy of the source, and the progress of writing it. After a crash it may be behind the target, never ahead.
///
/// | Key | Value |
/// |---|---|
/// | `version NAME ORDER`, `body NAME ORDER` | `VersionRow`; the resource |
/// | `queue MOMENT NAME ORDER` | The key of a pending version |
/// | `head NAME` | `ResourceHead` |
/// | `referrer NAME KEY` | The version KEY links to NAME |
/// | `target NAME ID` | The key of the version with this id in the target; null for one that was overwritten |
/// | `note NAME` | The last comparison that found this Provenance |
/// | `tentative KEY` | The rows to delete if the input is refused |
/// | `unplaced …`, `placed …` | Deletions without a version id |
/// | `fetched NAME`, `listed NAME`, `checked KEY`, `confirmed KEY` | The progress of `SourceServer` and `SourceCheck` |
/// | `partial NAME` | Its history has not been read to the end: true if the source cuts it short |
/// | `urls SIDE`, `bases`, `since`, `page` | The two servers, the source's names, and the position in its history |
final class MigrationState {
    let directory: String
    let rows: ScratchStore
    let binaries: LargeBinaries
    /// The base URLs under which links mean the source.
    private(set) var bases: Set<String>
    /// Identifies the current reading of the source.
    var reading = MigrationState.newID()
    /// Versions that this run has found to be new or changed, and distinct versions in this reading.
    private(set) var added = 0
    var seen = 0
    /// New versions are forgotten at the next start, unless all of the input turns out to be readable.
    var isTentative = false
    /// A deletion that follows the next version to be added, if that is of the same resource.
    private var floating: VersionRow?
    private var lastFlush = ContinuousClock.now

    static func newID() -> Int { Int.random(in: 1 ... .max) }

    init(directory: String) throws {
        self.directory = directory
        let store = directory + "/versions-1"
        binaries = LargeBinaries(directory: directory + "/content")
        for path in [directory, store, binaries.directory]
        where mkdir(path, 0o700) != 0 && errno != EEXIST {
            throw ToolError.system("cannot create \(path)")
        }
        do {
            rows = try ScratchStore(directory: store)
        } catch StorageError.locked {
            throw ToolError("another migration is using \(directory)")
        }
        bases = Set(try rows.value("bases")?.strings ?? [])
        try endTentative(keeping: false)
    }

    func endTentative(keeping: Bool) throws {
        isTentative = false
        try rows.forEach("tentative ") { key, added in
            let keys = ["tentative \(key)"] + (keeping ? [] : added.strings)
            try rows.write(keys.map { ($0, nil) })
        }
    }

    private func addTentative(_ keys: [String]) throws {
        if isTentative { try rows.set("tentative \(keys[0])", JSONValue(strings: keys)) }
    }

    /// Version ids mean nothing at another server.
    func bind(_ side: String, to servers: Servers) throws {
        let (known, urls) = (
            try rows.value("urls \(side)")?.strings ?? [], servers.bases.map(\.url)
        )
        guard known.isEmpty || urls.contains(where: known.contains) else {
            throw ToolError("\(directory) belongs to the \(side) \(known[0]); use another --state")
        }
        try rows.set("urls \(side)", JSONValue(strings: urls))
    }

    func add(base: String) throws {
        if bases.insert(base).inserted { try rows.set("bases", JSONValue(strings: Array(bases))) }
    }

    func isLocal(_ link: ResourceAddress) -> Bool { link.base.map(bases.contains) ?? true }

    /// Bounds the work that a crash repeats.
    func checkpoint() throws {
        guard .now - lastFlush > .seconds(5) else { return }
        try rows.flush()
        lastFlush = .now
    }

    func version(_ key: String) throws -> VersionRow? {
        try rows.value("version \(key)").map(VersionRow.init)
    }

    func version(of name: String, id: String) throws -> VersionRow? {
        let label = VersionLabel(id: id)
        if label.number != nil { return try version("\(name) \(VersionRow.order(of: label))") }
        return try rows.first("version \(name) 0") { try VersionRow($1).label.id == id }
            .map(VersionRow.init)
    }

    func version(of name: String, after order: String) throws -> VersionRow? {
        try rows.first("version \(name) ", from: order + " ").map(VersionRow.init)
    }

    /// The version of a resource that is to be written next.
    func next(of name: String) throws -> VersionRow? {
        try version(of: name, after: head(name).order)
    }

    /// By resource, oldest first.
    func forEachVersion(_ body: (VersionRow, _ isNewest: Bool) throws -> Void) throws {
        var previous: VersionRow?
        try rows.forEach("version ") { _, json in
            let row = try VersionRow(json)
            if let previous { try body(previous, previous.name != row.name) }
            previous = row
        }
        if let previous { try body(previous, true) }
    }

    func head(_ name: String) throws -> ResourceHead {
        ResourceHead(try rows.value("head \(name)"))
    }
    func body(_ row: VersionRow) throws -> JSONValue? { try rows.value("body \(row.key)") }
    func save(_ row: VersionRow) throws { try rows.set("version \(row.key)", row.json) }

    /// - Parameter target: the version id that the write got; nil if only a Provenance records it.
    func finish(_ version: VersionRow, as target: String?) throws {
        var (row, head) = (version, try head(version.name))
        var changes: [(String, JSONValue?)] = [(row.queueKey, nil)]
        (row.status, head.order) = (.noted, row.order)
        if let target {
            (row.status, row.target) = (.written, target)
            (head.target, head.exists) = (target, !row.isDeletion)
            changes.append(("target \(row.name) \(target)", .string(row.key)))
        }
        changes.append(("version \(row.key)", row.json))
        changes.append(("head \(row.name)", head.json))
        try rows.write(changes)
    }

    /// - Parameters:
    ///   - moment: its place in the queue if it has no time.
    ///   - file: nil for a server, which may change a version's tags in place.
    func add(_ version: SourceVersion, near moment: Int, file: String?) throws {
        let label = version.label
        let row = VersionRow(
            name: version.name, order: VersionRow.order(of: label), label: label,
            moment: label.microseconds ?? moment, isDeletion: version.resource == nil)
        try placeFloating(after: version.isOrderedByPosition ? nil : row)
        if version.isOrderedByPosition {
            floating = row
            return
        }
        if row.isDeletion, label.id.isEmpty, file != nil || !label.isEmpty {
            let key = "\(row.name) \(label.isEmpty ? file ?? "" : label.time)"
            guard try rows.value("placed \(key)") == nil else { return }
            try addTentative(["placed \(key)", "unplaced \(key)"])
            if label.isEmpty, try self.version(of: row.name, after: "") != nil {
                return try place(row, key)
            }
            return try rows.set("unplaced \(key)", row.json)
        }
        if label.number == nil {
            guard !label.time.isEmpty else {
                throw ToolError(
                    "\(row.name) has neither a version number nor a time; `spinectl fhir import` loads data without history"
                )
            }
            let rival = try rows.first("version \(row.name) \(row.order.prefix(20))") { id, _ in
                id != label.id && !id.hasSuffix("+")
            }
            guard rival == nil else {
                throw ToolError(
                    "two versions of \(row.name) have one time and no number to order them")
            }
        }
        try insert(row, version.resource.map(binaries.storing), mayChange: file == nil)
    }

    /// Call it once the versions that the deletions may follow have been added.
    func placeDeletions() throws {
        try placeFloating(after: nil)
        try rows.forEach("unplaced ") { try place(VersionRow($1), $0) }
    }

    private func placeFloating(after older: VersionRow?) throws {
        guard var row = floating else { return }
        floating = nil
        if let older, older.name == row.name {
            (row.order, row.moment) = (older.order + "+", older.moment)
            // Its time is the end of a second, in which the resource may have been created again.
            row.moment = max(row.moment, (row.label.microseconds ?? 0) - 999_000)
            return try insert(row, nil, mayChange: false)
        }
        if let known = try version(of: row.name, id: row.label.id) {
            return try insert(known, nil, mayChange: false)
        }
        guard !row.label.time.isEmpty else {
            throw ToolError(
                "the deletion \(row.title) has no time, and no older version follows it")
        }
        try addTentative(["unplaced \(row.name) \(row.label.time)"])
        try rows.set("unplaced \(row.name) \(row.label.time)", row.json)
    }

    /// A deletion without a version id follows the newest version before its time, or else the newest read so far.
    private func place(_ deletion: VersionRow, _ key: String) throws {
        var (row, last) = (deletion, VersionRow?.none)
        try rows.forEach("version \(deletion.name) ") { _, json in
            let other = try VersionRow(json)
            let precedes =
                deletion.label.isEmpty
                ? other.seen == reading || last?.seen != reading : other.moment <= deletion.moment
            if precedes, !other.order.hasSuffix("+") { last = other }
        }
        row.order = (last?.order ?? "0") + "+"
        try insert(row, nil, mayChange: false)
        try rows.write([("unplaced \(key)", nil), ("placed \(key)", row.label.isEmpty ? 1 : nil)])
    }

    private func insert(_ new: VersionRow, _ sent: JSONValue?, mayChange: Bool) throws {
        let known = try version(new.key)
        var resource = sent
        var row = known ?? new
        let isRepeat = row.seen == reading
        if !isRepeat { seen += 1 }
        row.seen = reading
        var changes: [(String, JSONValue?)] = []
        if known != nil {
            let stored = try body(row)
            resource = sent.map { AttachmentGaps.filling($0, from: stored) }
            if stored == resource
                || stored.map(MigratedForm.comparable) == resource.map(MigratedForm.comparable)
            {
                if !isRepeat { try save(row) }
                return
            }
            let filled = stored.map { AttachmentGaps.filling($0, from: resource) }
            guard
                mayChange || !isRepeat
                    || filled.map(MigratedForm.comparable) == resource.map(MigratedForm.comparable)
            else {
                throw ToolError("the input has \(row.title) twice, with different content")
            }
            (row.isDeletion, row.blockedIn) = (new.isDeletion, 0)
            changes.append(("confirmed \(row.key)", nil))
        } else if try row.order < head(row.name).order {
            row.status = .late
        } else {
            changes.append((row.queueKey, .string(row.key)))
        }
        added += 1
        row.bytes = resource?.serialized().count ?? 0
        if let content = try binaries.content(of: resource) { row.bytes += content.count / 3 * 4 }
        for link in ResourceAddress.all(in: resource ?? .null) {
            changes.append(("referrer \(link.name) \(row.key)", 1))
        }
        changes.append(("body \(row.key)", resource))
        changes.append(("version \(row.key)", row.json))
        if known == nil { try addTentative(changes.reversed().map(\.0)) }
        try rows.write(changes)
    }
}
