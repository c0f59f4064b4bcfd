import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// The export jobs of one partition.
struct ExportStore: Sendable {
    let partition: Partition

    var db: Database { partition.db }

    /// Chunks that are searched for a file's first line. If that settles nothing, the file is listed.
    private static let exportProbeChunks = 3

    /// No line or row tells of a record that is missing.
    private static let marksNotice =
        "Some records are doubtful after a recovery or an undone merge, and others may be missing. Doubtful ones have a tag of the system \(RecoveryHold.tagSystem)"

    /// Finds the job's files, and stores it.
    ///
    /// - Parameter draft: its files are listed in any case.
    func store(_ draft: ExportJob) async throws -> StartExportCall.Reply {
        let since = try ExportParameters(
            draft.items, isSystemLevel: draft.isSystemLevel, zone: db.settings.zone
        ).since
        let searchable = Set(try db.access.searchableTypes(nil))
        let (selection, types, expired) = try await partition.withView(
            base: draft.base, at: draft.revision
        ) {
            view in
            var job = draft
            job.firstRevision = try since.map { try Self.firstRevision(since: $0, view.reader) }
            let selection = try ExportSelection(job, db, in: view)
            try selection.validate(in: view)
            let types = selection.parameters.types.filter(searchable.contains)
            let populated = try Self.populated(types, in: view)
            // A record's shared resources may be in other partitions.
            return (
                selection,
                types.filter {
                    populated.contains($0)
                        || !view.traits.isAllLocal && selection.walksRecords(for: $0)
                },
                try expiredExports(at: job.time, view.reader.latest)
            )
        }
        var job = selection.job
        let unlisted: [String] = types.filter { !draft.files.contains($0) }
        for file in unlisted where !job.readsChanges {
            if try await mayHaveLines(file, selection) { job.files.append(file) }
        }
        if since != nil {
            let all: [String] = selection.parameters.types.filter(searchable.contains)
            let changed: Set<String> = try await changedFiles(of: job, types: all, populated: types)
            job.files = Array(changed.union(job.files))
        }
        var caveat: String?
        if !selection.parameters.filters.isEmpty, !job.feedsViews, db.clusterLevel >= .six {
            let doubts: (exist: Bool, caveat: String?) = try await partition.withView(
                base: draft.base, at: draft.revision
            ) { (view: SearchView) -> (exist: Bool, caveat: String?) in
                let found = try ExportDoubts(selection, db, in: view)
                return (!found.isEmpty, found.caveat)
            }
            caveat = doubts.caveat
            if doubts.exist, !job.files.contains(ExportSelection.doubts) {
                job.files.append(ExportSelection.doubts)
            }
        }
        job.files.sort()
        _ = try await partition.execute(
            TxnRequest(
                success: expired.map(Self.deletion) + [
                    .put(PutRequest(key: job.key, value: job.encoded))
                ]))
        let warning = await updateExportHold()
        let notice: String? = try await partition.withView(linearizable: false) { [job] in
            try job.checkHistory($0.reader)
            guard $0.holdReads != nil else { return nil }
            let reader = try $0.reader.latest
            var notices: [String] = try reader.hasRecoveryHolds() ? [HoldScreen.notice] : []
            if job.feedsViews, try RecoveryHold.Reason.marks.contains(where: reader.hasMarks) {
                notices.append(Self.marksNotice)
            }
            return notices.isEmpty ? nil : notices.joined(separator: ". ")
        }
        let warnings: [String] = [notice, warning, caveat].compactMap(\.self)
        return StartExportCall.Reply(
            files: job.files, warning: warnings.isEmpty ? nil : warnings.joined(separator: ". "))
    }

    static func deletion(_ key: Bytes) -> RecordModel.Operation {
        .deleteRange(DeleteRangeRequest(range: .key(key)))
    }

    /// In microseconds since 1970.
    func exportExpiry(_ record: Record) -> UInt64 {
        record.timestamp.microseconds + UInt64(db.limits.exportSeconds) * 1_000_000
    }

    private static func firstRevision(since: Int64, _ reader: RecordReader) throws -> Revision {
        let first = try reader.firstRevision(notBefore: UInt64(max(0, since)))
        // Otherwise overlapping exports could keep expired history for ever.
        let floor = try reader.historyFloor(withoutHold: exportHoldName)
        guard floor <= .initial || first > floor.next else {
            throw ExportJob.lostPast("the changes since that time are no longer retained")
        }
        return first
    }

    /// Drops the types that certainly have no resources at the view's revision.
    private static func populated(_ types: [String], in view: SearchView) throws -> [String] {
        let reader = try view.reader.latest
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

    /// The keys of the expired jobs. Throws `overQuota` if too many others remain.
    private func expiredExports(at now: UInt64, _ reader: RecordReader) throws -> [Bytes] {
        var expired: [Bytes] = []
        var live = 0
        try reader.forEachRecord(in: .prefix(ExportJob.keyPrefix)) { record in
            if exportExpiry(record) <= now { expired.append(record.key) } else { live += 1 }
            return expired.count + live < 2 * db.limits.exportsMax
        }
        guard live < db.limits.exportsMax else {
            throw FHIRFailure(
                .overQuota, .throttled,
                "There are \(db.limits.exportsMax) exports already. DELETE the status URL of one, or wait until one expires",
                retryAfterSeconds: 60)
        }
        return expired
    }

    /// The files of an export with `_since` that may have lines.
    private func changedFiles(of job: ExportJob, types: [String], populated: [String]) async throws
        -> Set<String>
    {
        var increment = try ExportIncrement(job, types: types, in: partition, from: nil)
        try await increment.check()
        var files: Set<String> = []
        for _ in 0..<Self.exportProbeChunks where !increment.isFinished {
            let changes: [ChangeReader.Change] = try await increment.read()
            files.formUnion(changes.compactMap(increment.file))
        }
        if !increment.isFinished {
            files.formUnion(job.feedsViews ? types : populated + [ExportSelection.deletions])
        }
        return files
    }

    private func mayHaveLines(_ file: String, _ selection: ExportSelection) async throws -> Bool {
        var cursor = ExportCursor(selection, file: file)
        for _ in 0..<Self.exportProbeChunks {
            let (next, lines) = try await partition.withView(
                base: selection.job.base, at: selection.job.revision, linearizable: false
            ) { [cursor] view in
                var cursor = cursor
                let lines = try cursor.read(
                    view, workMax: db.limits.exportChunkWorkMax, bytesMax: 1)
                return (cursor, lines)
            }
            if !lines.isEmpty { return true }
            if next.isFinished { return false }
            cursor = next
        }
        return true
    }

    func exportJob(_ id: String, needsHistory: Bool) async throws(FHIRFailure) -> (
        job: ExportJob, expiry: UInt64
    ) {
        try await partition.withView { view in
            guard let record = try view.reader.record(ExportJob.keyPrefix + id.utf8),
                try exportExpiry(record) > view.reader.newestTimestamp.microseconds,
                let job = ExportJob(id: id, decoding: record.value)
            else { throw ExportJob.unknown }
            guard
                db.access.grant.isUnrestricted
                    || job.owner.map({ sameScalars($0, db.access.owner) }) == true
            else {
                var failure = ExportJob.unknown
                failure.isDeniedByScope = true
                throw failure
            }
            if needsHistory { try job.checkHistory(view.reader) }
            return (job, exportExpiry(record))
        }
    }

    /// - Returns: a warning for the client.
    func cancel(_ id: String) async throws(FHIRFailure) -> String? {
        _ = try await partition.execute(
            TxnRequest(success: [Self.deletion(ExportJob.keyPrefix + id.utf8)]))
        return await updateExportHold()
    }
}
