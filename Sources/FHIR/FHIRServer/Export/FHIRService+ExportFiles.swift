import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore
import Synchronization

extension FHIRService {
    static let exportChunkBytesMax = 1 << 20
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
            answer.warning = try await cancelExport(job.id)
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
        let after = call.values("_after").last?.string
        var start: any ExportFile =
            try await settings.partitioned == nil
            ? PlainExportFile(file, of: job, after: after, self)
            : PartitionedExportFile(file, of: job, after: after, self)
        // The first chunk is read now, while a failure can still be reported with its cause.
        let first = try await nextChunk(of: &start)
        let download = Download((start, first))
        var answer = FHIRAnswer(status: 200)
        answer.stream = FHIRStream(contentType: ExportParameters.mediaType) {
            var (file, lines) = download.state.withLock { $0 }
            while lines.isEmpty, !file.isFinished {
                try Task.checkCancellation()
                do {
                    lines = try await nextChunk(of: &file)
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
            download.state.withLock { [file] in $0 = (file, []) }
            // A member of release 0.2.0 could not continue from one.
            if call.request.prefer.checkpoints, records.status.clusterLevel >= .three,
                let checkpoint = file.checkpoint
            {
                lines += "{\"checkpoint\":\"\(checkpoint)\"}\n".utf8
            }
            return lines.isEmpty ? nil : lines
        }
        return answer
    }

    private final class Download: Sendable {
        /// The lines have been read but not sent.
        let state: Mutex<(any ExportFile, Bytes)>

        init(_ first: (any ExportFile, Bytes)) { state = Mutex(first) }
    }

    private func nextChunk(of file: inout any ExportFile) async throws -> Bytes {
        for _ in 0..<Self.exportRetriesMax {
            do { return try await file.read(self) } catch {
                guard error.status == 503 else { throw error }
            }
            try await Task.sleep(for: Self.exportRetryInterval)
        }
        return try await file.read(self)
    }

    /// - Returns: a warning for the client.
    func cancelExport(_ id: String) async throws(FHIRFailure) -> String? {
        guard let all = settings.partitioned?.layout.all else {
            _ = try await execute(
                TxnRequest(success: [Self.deletion(ExportJob.keyPrefix + id.utf8)]))
            return await updateExportHold()
        }
        // The first partition comes last, so that the client can try again.
        let others = try await call(CancelExportCall(id: id), inEach: all.dropFirst())
        return try await call(CancelExportCall(id: id), in: PartitionLayout.first)
            ?? others.values.compactMap(\.self).first
    }

    /// The job that `_jobId` names, and when it expires. Another caller's job is unknown.
    private func exportJob(_ call: OperationCall, needsHistory: Bool) async throws(FHIRFailure) -> (
        job: ExportJob, expiry: UInt64
    ) {
        guard let id = call.values("_jobId").last?.string, ResourceID.isValid(id) else {
            throw ExportJob.unknown
        }
        guard settings.partitioned != nil else {
            return try await exportJob(id, needsHistory: needsHistory)
        }
        let reply = try await self.call(
            ExportJobCall(id: id, needsHistory: needsHistory), in: PartitionLayout.first)
        return (reply.job, UInt64(reply.expiry))
    }

    func exportJob(_ id: String, needsHistory: Bool) async throws(FHIRFailure) -> (
        job: ExportJob, expiry: UInt64
    ) {
        try await withView { view in
            guard let record = try view.reader.record(ExportJob.keyPrefix + id.utf8),
                try exportExpiry(record) > view.reader.newestTimestamp.microseconds,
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
