import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// All that is stored of an export: a JSON record under the key `$export/ID`. Files are not stored.
/// Any node produces them on request from the job's revision.
package struct ExportJob: Sendable {
    static let keyPrefix = Bytes("$export/".utf8)

    package var id: String
    /// The kick-off URL.
    package var request: String
    /// The base URL at kick-off, so that all nodes take the same absolute references for local.
    package var base: String
    var isSystemLevel: Bool
    var group: String?
    package var items: [QueryItem]
    package var revision: Revision
    /// The `transactionTime`, in microseconds since 1970.
    package var time: UInt64
    /// With `_since`, the first revision that was written at or after that time.
    package var firstRevision: Revision?
    /// The manifest's files: resource types, `ExportSelection.deletions` and `ExportSelection.doubts`.
    package var files: [String] = []
    /// `FHIRAccess.owner` at kick-off; nil if authentication was off.
    package var owner: String?
    /// In a partitioned base, the revisions of all partitions in their order. Each has its own copy of the job.
    var revisions: [Revision] = []
    /// The Patients that merges linked to the exported ones at kick-off.
    var linked: [String] = []
    /// It also has the late revisions of `time` above each revision.
    var isAtMoment = false
    /// A Group's members count only within their periods. Checkpoints count patients, so a job that was stored without it stays so.
    var usesPeriods = false
    /// With `_since`, for all patients: as in `ChangeSelection`.
    var followsWrites = false
    /// With `_since`: each type's file also has its removals, for a view.
    package var listsRemovals = false
    /// The views of `$sql-export`, in the first partition's copy.
    package var views: JSONValue?

    package var key: Bytes { Self.keyPrefix + id.utf8 }

    var feedsViews: Bool { request.hasPrefix(base + "/$sql-") }

    var listsPatients: Bool { group != nil || items.contains { $0.name == "patient" } }

    /// Whether the files come from an `ExportIncrement`, and not from an `ExportCursor`.
    var readsChanges: Bool { firstRevision != nil }

    var encoded: Bytes {
        var object = JSONObject([
            "request": .string(request), "base": .string(base), "system": .bool(isSystemLevel),
            "revision": .string("\(revision.rawValue)"), "time": .string("\(time)"),
        ])
        object["parameters"] = .string(PercentCoding.encode(items))
        object["files"] = .array(files.map { .string($0) })
        if !revisions.isEmpty { object["revisions"] = .array(revisions.map { .string("\($0)") }) }
        if !linked.isEmpty { object["linked"] = .array(linked.map { .string($0) }) }
        if isAtMoment { object["moment"] = true }
        if usesPeriods { object["periods"] = true }
        if followsWrites { object["followsWrites"] = true }
        if listsRemovals { object["removals"] = true }
        if let views { object["views"] = views }
        if let owner { object["owner"] = .string(owner) }
        if let group { object["group"] = .string(group) }
        if let firstRevision { object["firstRevision"] = .string("\(firstRevision.rawValue)") }
        return JSONValue.object(object).serialized()
    }

    /// The files read the versions at this revision and above.
    func oldestRevision(in reader: RecordReader) -> Revision {
        let before = firstRevision.map { Revision($0.rawValue - 1) } ?? revision
        let oldest = max(min(before, revision), .initial)
        return reader.skippedRevisions.resumption(after: oldest) ?? oldest
    }

    func hasHistory(in reader: RecordReader) -> Bool {
        oldestRevision(in: reader) >= reader.historyFloor
            && (try? reader.checkReadable(revision)) != nil
    }

    /// Throws `noLongerKept` if retention has erased versions that the files need.
    func checkHistory(_ reader: RecordReader) throws(FHIRFailure) {
        guard hasHistory(in: reader) else {
            throw FHIRFailure(
                .noLongerKept, .notFound,
                "The versions that this export reads are no longer retained. Start a new export")
        }
    }

    static func lostPast(_ cause: String, _ code: FHIRFailure.IssueCode = .notFound) -> FHIRFailure
    {
        FHIRFailure(.noLongerKept, code, "_since: \(cause). Export without _since")
    }

    package static var unknown: FHIRFailure {
        FHIRFailure(
            .missing, .notFound, "No such export. It may have been cancelled, or have expired")
    }
}

extension ExportJob {
    /// nil unless the value has the form of `encoded`. Key-value clients can write to these keys.
    init?(id: String, decoding value: Bytes) {
        guard let json = try? JSONParser.parse(value), let request = json["request"]?.string,
            let base = json["base"]?.string, let query = json["parameters"]?.string,
            let items = try? RequestTarget.items(query), let files = json["files"]?.array,
            let revision = json["revision"]?.string.flatMap({ EntityTag.version($0) }),
            let time = json["time"]?.string.flatMap({ Int64($0) }), time >= 0
        else { return nil }
        self.init(
            id: id, request: request, base: base, isSystemLevel: json["system"] == true,
            group: json["group"]?.string, items: items, revision: revision, time: UInt64(time),
            firstRevision: json["firstRevision"]?.string.flatMap { EntityTag.version($0) },
            files: files.compactMap(\.string), owner: json["owner"]?.string,
            revisions: (json["revisions"]?.array ?? []).compactMap {
                EntityTag.version($0.string ?? "")
            }, linked: (json["linked"]?.array ?? []).compactMap(\.string),
            isAtMoment: json["moment"] == true, usesPeriods: json["periods"] == true,
            followsWrites: json["followsWrites"] == true, listsRemovals: json["removals"] == true,
            views: json["views"])
    }
}
