import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore
import Synchronization

extension FHIRService {
    private static let exportChunkBytesMax = 1 << 20
    /// Most clients cannot resume a download, so it waits for a node that is briefly overloaded.
    private static let exportRetriesMax = 20
    private static let exportRetryInterval: Duration = .milliseconds(250)

    /// Bulk Data Access 2.0, "Bulk Data Status Request" and "Bulk Data Delete Request".
    func exportStatus(_ call: OperationCall) async throws -> FHIRAnswer {
        try call.allow(only: ["_jobId"])
        let isCancellation = call.request.method == .delete
        let (job, expiry) = try await exportJob(call, needsHistory: !isCancellation)
        if isCancellation {
            _ = try await execute(TxnRequest(success: [Self.deletion(job.key)]))
            var answer = Self.accepted("The export was cancelled")
            answer.warning = await updateExportHold()
            return answer
        }
        func entry(_ file: String) -> JSONValue {
            [
                "type": .string(file == ExportSelection.deletions ? "Bundle" : file),
                "url": .string("\(call.request.base)/$export-file?_jobId=\(job.id)&_file=\(file)"),
            ]
        }
        var manifest = JSONObject([
            "transactionTime": .string(Moment.instant(microseconds: job.time)),
            "request": .string(job.request),
            "requiresAccessToken": .bool(!access.grant.isUnrestricted),
        ])
        let types = job.files.filter {
            $0 != ExportSelection.deletions && access.allowsSome(.search, of: $0)
        }
        manifest["output"] = .array(types.map(entry))
        if job.firstRevision != nil {
            manifest["deleted"] = .array(
                job.files.filter { $0 == ExportSelection.deletions }.map(entry))
        }
        manifest["error"] = .array([])
        var answer = FHIRAnswer(status: 200, body: .object(manifest))
        answer.contentType = "application/json"
        answer.headers["Expires"] = Moment.httpDate(microseconds: expiry)
        return answer
    }

    /// Bulk Data Access 2.0, "File Request".
    func exportFile(_ call: OperationCall) async throws -> FHIRAnswer {
        try call.allow(only: ["_jobId", "_file", "_after"])
        let job = try await exportJob(call, needsHistory: true).job
        guard let file = call.values("_file").last?.string, job.files.contains(file) else {
            throw FHIRFailure(404, .notFound, "The export's manifest lists no such file")
        }
        if file != ExportSelection.deletions { try access.require(.some(.search, of: file)) }
        let start = try await withView(base: job.base, at: job.revision, linearizable: false) {
            view in
            var cursor = ExportCursor(try ExportSelection(job, in: view), file: file)
            if let checkpoint = call.values("_after").last?.string {
                try cursor.resume(at: checkpoint, view.reader)
            }
            return cursor
        }
        // The first chunk is read now, while a failure can still be reported with its cause.
        let download = Download(try await exportChunk(start, of: job))
        var answer = FHIRAnswer(status: 200)
        answer.stream = FHIRStream(contentType: ExportParameters.mediaType) {
            var (cursor, lines) = download.state.withLock { $0 }
            while lines.isEmpty, !cursor.isFinished {
                try Task.checkCancellation()
                do {
                    (cursor, lines) = try await exportChunk(cursor, of: job)
                } catch let failure as FHIRFailure {
                    // 404: the client has cancelled the export.
                    if failure.status != 404, !Task.isCancelled {
                        settings.metrics.exportFailures.add()
                    }
                    throw failure
                }
            }
            if let withheld = await audit?.flush(call.request, status: 200, isFirst: false) {
                settings.metrics.exportFailures.add()
                throw withheld
            }
            download.state.withLock { [cursor] in $0 = (cursor, []) }
            // A member of release 0.2.0 could not continue from one.
            if call.request.prefer.checkpoints, records.status.clusterLevel >= .three,
                let checkpoint = cursor.checkpoint
            {
                lines += "{\"checkpoint\":\"\(checkpoint)\"}\n".utf8
            }
            return lines.isEmpty ? nil : lines
        }
        return answer
    }

    private final class Download: Sendable {
        /// The lines have been read but not sent.
        let state: Mutex<(ExportCursor, Bytes)>

        init(_ first: (ExportCursor, Bytes)) { state = Mutex(first) }
    }

    /// This node has seen the job, and so its revision: reads need no quorum.
    private func exportChunk(_ cursor: ExportCursor, of job: ExportJob) async throws -> (
        ExportCursor, Bytes
    ) {
        var retries = 0
        while true {
            do throws(FHIRFailure) {
                return try await withView(base: job.base, at: job.revision, linearizable: false) {
                    view in
                    guard try !view.reader.keys(in: .key(job.key), limit: 1).isEmpty else {
                        throw ExportJob.unknown
                    }
                    var cursor = cursor
                    let lines = try cursor.read(
                        view, workMax: limits.exportChunkWorkMax,
                        bytesMax: Self.exportChunkBytesMax,
                        audit: audit)
                    return (cursor, lines)
                }
            } catch {
                guard error.status == 503, retries < Self.exportRetriesMax else { throw error }
            }
            retries += 1
            try await Task.sleep(for: Self.exportRetryInterval)
        }
    }

    /// The job that `_jobId` names, and when it expires. Another caller's job is unknown.
    private func exportJob(_ call: OperationCall, needsHistory: Bool) async throws(FHIRFailure) -> (
        job: ExportJob, expiry: UInt64
    ) {
        guard let id = call.values("_jobId").last?.string, ResourceID.isValid(id) else {
            throw ExportJob.unknown
        }
        return try await withView { view in
            guard let record = try view.reader.record(ExportJob.keyPrefix + id.utf8),
                exportExpiry(record) > view.reader.newestTimestamp.microseconds,
                let job = ExportJob(id: id, decoding: record.value)
            else { throw ExportJob.unknown }
            guard
                access.grant.isUnrestricted
                    || job.owner.map({ sameScalars($0, access.owner) }) == true
            else {
                var failure = ExportJob.unknown
                failure.isDeniedByScope = true
                throw failure
            }
            if needsHistory { try job.checkHistory(view.reader) }
            return (job, exportExpiry(record))
        }
    }
}
