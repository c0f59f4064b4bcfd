import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore
import Synchronization

extension FHIRService {
    /// The type of the lines, for each file that is not named after it.
    private static let otherExportFiles: [String: String] = [
        ExportSelection.deletions: "Bundle", ExportSelection.doubts: "OperationOutcome",
    ]
    /// Most clients cannot resume a download, so it waits for a node that is briefly overloaded.
    private static let exportRetriesMax = 20
    private static let exportRetryInterval: Duration = .milliseconds(250)

    /// Bulk Data Access 2.0, "Bulk Data Status Request" and "Bulk Data Delete Request".
    func exportStatus(_ call: OperationCall) async throws -> FHIRAnswer {
        try call.allow(only: ["_jobId"])
        let isCancellation = call.request.method == .delete
        let (job, expiry) = try await exportJob(call, needsHistory: !isCancellation)
        if isCancellation {
            var answer = Self.accepted("The export was cancelled")
            answer.warning = try await Exports(db).cancel(job.id)
            return answer
        }
        if job.views != nil {
            var answer = FHIRAnswer(status: 303)
            answer.location = "$sql-export-result?_jobId=\(job.id)"
            return answer
        }
        func entry(_ file: String) -> JSONValue {
            [
                "type": .string(Self.otherExportFiles[file] ?? file),
                "url": .string("\(call.request.base)/$export-file?_jobId=\(job.id)&_file=\(file)"),
            ]
        }
        var manifest = JSONObject([
            "transactionTime": .string(Moment.instant(microseconds: job.time)),
            "request": .string(job.request),
            "requiresAccessToken": .bool(!access.grant.isUnrestricted),
        ])
        let types = job.files.filter {
            Self.otherExportFiles[$0] == nil && access.allowsSome(.search, of: $0)
        }
        manifest["output"] = .array(types.map(entry))
        if job.firstRevision != nil {
            manifest["deleted"] = .array(
                job.files.filter { $0 == ExportSelection.deletions }.map(entry))
        }
        manifest["error"] = .array(job.files.filter { $0 == ExportSelection.doubts }.map(entry))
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
        if Self.otherExportFiles[file] == nil { try access.require(.some(.search, of: file)) }
        let after = call.values("_after").last?.string
        var start = try Exports(db).open(file, of: job, after: after)
        // The first chunk is read now, while a failure can still be reported with its cause.
        var text = try await db.withDocuments(nextChunk(of: &start))
        let first = try await text.begin(db)
        let download = Download((start, text, first))
        var answer = FHIRAnswer(status: 200)
        answer.stream = FHIRStream(contentType: ExportParameters.mediaType) {
            download.state.withLock { $0.1.memoryBytes }
        } next: {
            var (file, text, lines) = download.state.withLock { $0 }
            while lines.isEmpty, !text.isAtEnd || !file.isFinished {
                try Task.checkCancellation()
                do {
                    if text.isAtEnd { text = try await db.withDocuments(nextChunk(of: &file)) }
                    lines = Bytes(try await text.next(db) ?? [])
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
            download.state.withLock { [file, text] in $0 = (file, text, []) }
            if call.request.prefer.checkpoints, text.isAtEnd, let checkpoint = file.checkpoint {
                lines += "{\"checkpoint\":\"\(checkpoint)\"}\n".utf8
            }
            return lines.isEmpty ? nil : lines
        }
        return answer
    }

    private final class Download: Sendable {
        /// The bytes have been read but not sent. The text is the rest of their chunk.
        let state: Mutex<(ExportFile, DocumentText, Bytes)>

        init(_ first: (ExportFile, DocumentText, Bytes)) { state = Mutex(first) }
    }

    func nextChunk(of file: inout ExportFile) async throws -> Bytes {
        try await retryingForDownload { try await file.read(db) }
    }

    func retryingForDownload<Value>(_ read: () async throws -> Value) async throws -> Value {
        for _ in 0..<Self.exportRetriesMax {
            do { return try await read() } catch let error as FHIRFailure where error.status == 503
            {
                try await Task.sleep(for: Self.exportRetryInterval)
            }
        }
        return try await read()
    }

    /// The job that `_jobId` names, and when it expires. Another caller's job is unknown.
    func exportJob(_ call: OperationCall, needsHistory: Bool) async throws(FHIRFailure) -> (
        job: ExportJob, expiry: UInt64
    ) {
        guard let id = call.values("_jobId").last?.string, ResourceID.isValid(id) else {
            throw ExportJob.unknown
        }
        return try await Exports(db).job(id, needsHistory: needsHistory)
    }

}
