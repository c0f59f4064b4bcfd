import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

extension FHIROperation {
    private static let bulkData = "http://hl7.org/fhir/uv/bulkdata/OperationDefinition/"

    static let exports = [
        export(of: nil, .system, definition: "export"),
        export(of: ["Patient"], .type, definition: "patient-export"),
        export(of: ["Group"], .instance, definition: "group-export"),
    ]

    /// The URLs that an export hands out. The CapabilityStatement does not list them.
    static let exportURLs: [FHIROperation] = [
        .init(
            name: "export-poll-status", levels: [.system], methods: [.get, .delete], definition: "",
            changesState: true
        ) {
            try await $0.exportStatus($1)
        },
        .init(name: "export-file", levels: [.system], methods: [.get], definition: "") {
            try await $0.exportFile($1)
        },
    ]

    private static func export(of types: [String]?, _ level: Level, definition: String) -> Self {
        FHIROperation(
            name: "export", types: types, levels: [level], definition: bulkData + definition,
            changesState: true
        ) {
            try await $0.startExport($1)
        }
    }
}

extension FHIRService {
    private static let exportParameterBytesMax = 1 << 20
    /// Chunks that are searched for a file's first line. If that settles nothing, the file is listed.
    private static let exportProbeChunks = 3

    /// Bulk Data Access 2.0, "Bulk Data Kick-off Request". The export is complete when this returns.
    func startExport(_ call: OperationCall) async throws -> FHIRAnswer {
        let request = call.request
        guard request.prefer.isAsync else {
            throw FHIRFailure(400, .required, "$export needs the header Prefer: respond-async")
        }
        let items = try Self.exportItems(call)
        _ = try ExportParameters(items, isSystemLevel: call.type == nil, zone: settings.zone)
        var rest = items
        _ = try access.searchableTypes(try Self.takeTypes(from: &rest))
        let path = [request.base, call.type, call.id, "$export"].compactMap(\.self)
        let query = request.query.isEmpty ? "" : "?" + PercentCoding.encode(request.query)

        // This entry changes nothing. Its timestamp separates the writes that the export contains
        // from all later ones, whatever the clock of this node says.
        let id = randomResourceID()
        let barrier = TxnRequest(success: [Self.deletion(ExportJob.keyPrefix + id.utf8)])
        var draft = ExportJob(
            id: id, request: path.joined(separator: "/") + query, base: request.base,
            isSystemLevel: call.type == nil, group: call.id, items: items, revision: .none, time: 0,
            owner: access.grant.isUnrestricted ? nil : access.owner)
        let url = "\(request.base)/$export-poll-status?_jobId=\(id)"
        var answer = Self.accepted("The export's status is at \(url)")
        answer.headers["Content-Location"] = url
        if settings.partitioned == nil {
            let applied = try await execute(barrier)
            (draft.revision, draft.time) = (applied.revision, applied.timestamp.microseconds)
            answer.warning = try await store(draft).warning
        } else {
            answer.warning = try await startInPartitions(draft, barrier: barrier)
        }
        return answer
    }

    /// Finds the job's files, and stores it in a plain base or one partition.
    ///
    /// - Parameter draft: its files are listed in any case.
    func store(_ draft: ExportJob) async throws -> StartExportCall.Reply {
        let since = try ExportParameters(
            draft.items, isSystemLevel: draft.isSystemLevel, zone: settings.zone
        ).since
        let searchable = Set(try access.searchableTypes(nil))
        let (selection, types, expired) = try await withView(base: draft.base, at: draft.revision) {
            view in
            var job = draft
            job.firstRevision = try since.map { try Self.firstRevision(since: $0, view.reader) }
            let selection = try ExportSelection(job, in: view)
            try selection.validate(in: view)
            let types = selection.parameters.types.filter(searchable.contains)
            let populated = try Self.populated(types, in: view)
            // A record's shared resources may be in other partitions.
            return (
                selection,
                types.filter {
                    populated.contains($0)
                        || view.partitions != nil && selection.walksRecords(for: $0)
                },
                try expiredExports(at: job.time, view.reader)
            )
        }
        var job = selection.job
        for file in types + (since == nil ? [] : [ExportSelection.deletions])
        where !draft.files.contains(file) {
            if try await mayHaveLines(file, selection) { job.files.append(file) }
        }
        job.files.sort()
        _ = try await alone.execute(
            TxnRequest(
                success: expired.map(Self.deletion) + [
                    .put(PutRequest(key: job.key, value: job.encoded))
                ]))
        let warning = await alone.updateExportHold()
        try await withView(linearizable: false) { [job] in try job.checkHistory($0.reader) }
        return StartExportCall.Reply(files: job.files, warning: warning)
    }

    static func deletion(_ key: Bytes) -> RecordModel.Operation {
        .deleteRange(DeleteRangeRequest(range: .key(key)))
    }

    static func accepted(_ text: String) -> FHIRAnswer {
        let issue: JSONValue = [
            "severity": "information", "code": "informational", "diagnostics": .string(text),
        ]
        return FHIRAnswer(
            status: 202, body: ["resourceType": "OperationOutcome", "issue": [issue]])
    }

    /// In microseconds since 1970.
    func exportExpiry(_ record: Record) -> UInt64 {
        record.timestamp.microseconds + UInt64(limits.exportSeconds) * 1_000_000
    }

    /// The parameters as text, with each `patient` as a relative reference.
    private static func exportItems(_ call: OperationCall) throws(FHIRFailure) -> [QueryItem] {
        try call.allow(only: ExportParameters.names)
        var call = call
        let base = call.request.base + "/"
        for (number, parameter) in call.parameters.enumerated() where parameter.name == "patient" {
            let text = parameter.value["reference"]?.string ?? parameter.value.string ?? ""
            call.parameters[number].value = .string(String(text.trimmingPrefix(base)))
        }
        let items = try call.queryItems()
        guard PercentCoding.encode(items).utf8.count <= exportParameterBytesMax else {
            throw FHIRFailure(
                413, .tooLong,
                "The parameters of $export may have \(exportParameterBytesMax) bytes. Put the patients into a Group"
            )
        }
        return items
    }

    private static func firstRevision(since: Int64, _ reader: RecordReader) throws -> Revision {
        let first = try reader.firstRevision(notBefore: UInt64(max(0, since)))
        // Otherwise overlapping exports could keep expired history for ever.
        let floor = try reader.historyFloor(withoutHold: exportHoldName)
        guard floor <= .initial || first > floor.next else {
            throw FHIRFailure(
                410, .notFound,
                "_since: the changes since that time are no longer retained. Export without _since")
        }
        return first
    }

    /// Drops the types that certainly have no resources at the view's revision.
    private static func populated(_ types: [String], in view: SearchView) throws -> [String] {
        let reader = try view.reader
        var changed: Set<String> = []
        let log = try reader.changeLog(
            in: .first(of: view.revision.next) ..< .first(of: reader.revision.next),
            descending: false)
        while let change = try log.next() {
            if let key = ResourceKey(change.key) { changed.insert(key.type) }
        }
        return try types.filter {
            try changed.contains($0)
                || !reader.keys(in: .prefix(Bytes("\($0)/".utf8)), limit: 1).isEmpty
        }
    }

    /// The keys of the expired jobs. Throws 429 if too many others remain.
    private func expiredExports(at now: UInt64, _ reader: RecordReader) throws -> [Bytes] {
        var expired: [Bytes] = []
        var live = 0
        try reader.forEachRecord(in: .prefix(ExportJob.keyPrefix)) { record in
            if exportExpiry(record) <= now { expired.append(record.key) } else { live += 1 }
            return expired.count + live < 2 * limits.exportsMax
        }
        guard live < limits.exportsMax else {
            throw FHIRFailure(
                429, .throttled,
                "There are \(limits.exportsMax) exports already. DELETE the status URL of one, or wait until one expires",
                retryAfterSeconds: 60)
        }
        return expired
    }

    private func mayHaveLines(_ file: String, _ selection: ExportSelection) async throws -> Bool {
        var cursor = ExportCursor(selection, file: file)
        for _ in 0..<Self.exportProbeChunks {
            let (next, lines) = try await withView(
                base: selection.job.base, at: selection.job.revision, linearizable: false
            ) { [cursor] view in
                var cursor = cursor
                let lines = try cursor.read(view, workMax: limits.exportChunkWorkMax, bytesMax: 1)
                return (cursor, lines)
            }
            if !lines.isEmpty { return true }
            if next.isFinished { return false }
            cursor = next
        }
        return true
    }
}
