import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// One file of an export, during its download.
package protocol ExportFile: Sendable {
    var isFinished: Bool { get }
    /// Where a later download can continue; nil if it cannot continue here.
    var checkpoint: String? { get }
    /// The next lines, which are noted for the audit log. There may be none although the file has not ended.
    mutating func read(_ db: Database) async throws(FHIRFailure) -> Bytes
}

/// This node has seen the job, and so its revision: reads need no quorum.
struct PlainExportFile: ExportFile {
    private var cursor: ExportCursor

    var isFinished: Bool { cursor.isFinished }
    var checkpoint: String? { cursor.checkpoint }

    init(_ file: String, of job: ExportJob, after checkpoint: String?, _ db: Database)
        async throws
    {
        cursor = try await db.replica.withView(
            base: job.base, at: job.revision, linearizable: false
        ) {
            view in
            var cursor = ExportCursor(try ExportSelection(job, db, in: view), file: file)
            if let checkpoint { try cursor.resume(at: checkpoint, view.reader) }
            return cursor
        }
    }

    mutating func read(_ db: Database) async throws(FHIRFailure) -> Bytes {
        let job = cursor.selection.job
        let (next, lines, patients) = try await db.replica.withView(
            base: job.base, at: job.revision, linearizable: false
        ) { [cursor] view in
            guard try !view.reader.keys(in: .key(job.key), limit: 1).isEmpty else {
                throw ExportJob.unknown
            }
            var (cursor, patients) = (cursor, [Set<String>]())
            let lines = try cursor.read(
                view, workMax: db.limits.exportChunkWorkMax,
                bytesMax: Exports.chunkBytesMax
            ) { key, content in
                db.audit?.noteRead(key, content)
                patients.append(content.map(Database.patients(of:)) ?? [])
            }
            return (cursor, lines, patients)
        }
        let tagged: Bytes = await db.tagging(lines: lines, of: patients)
        cursor = next
        return tagged
    }
}

/// The lines of one partition after another.
struct PartitionedExportFile: ExportFile {
    private var call: ExportChunkCall
    private var partitions: Range<Int>
    /// Records in several partitions may share a resource. nil for a file that does not walk records.
    private var written: Set<Bytes>?
    private(set) var checkpoint: String?

    var isFinished: Bool { partitions.isEmpty }

    private var identity: Bytes { Bytes("\(call.id) \(call.file)".utf8) }

    /// - Parameter after: seals a partition's number, a dot, and its own checkpoint or nothing.
    init(_ file: String, of job: ExportJob, after: String?, _ db: Database) throws {
        call = ExportChunkCall(
            id: job.id, file: file, namesPatients: db.audit?.admission.auditsReads == true)
        partitions = Range(db.layout.all)
        if RecordTypes.isLinked(file),
            job.group != nil || job.items.contains(where: { $0.name == "patient" })
        {
            written = []
        }
        guard let after else { return }
        let place = Base64.url.decode(after.utf8).flatMap {
            ContinuationToken.open($0, for: identity)
        }
        let parts = String(decoding: place ?? [], as: UTF8.self).split(
            separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 2, let first = Int(parts[0]), partitions.contains(first) else {
            throw FHIRFailure(.invalidRequest, .value, "_after is not a checkpoint of this file")
        }
        (partitions, call.checkpoint) = (
            first..<partitions.upperBound, parts[1].isEmpty ? nil : String(parts[1])
        )
    }

    mutating func read(_ db: Database) async throws(FHIRFailure) -> Bytes {
        let reply = try await db.call(call, in: partitions.lowerBound)
        db.audit?.note(patients: reply.patients, resources: reply.keys)
        db.audit?.noteExported(reply.keys, lines: reply.lines, omission: reply.omission)
        (call.place, call.checkpoint) = (reply.place, nil)
        if reply.place == nil { partitions.removeFirst() }
        guard written != nil else {
            let within: String? = reply.place == nil ? "" : reply.checkpoint
            checkpoint =
                isFinished
                ? nil
                : within.map {
                    Base64.url.encode(
                        ContinuationToken.seal(
                            Bytes("\(partitions.lowerBound).\($0)".utf8), for: identity))
                }
            return reply.lines
        }
        let newline = UInt8(ascii: "\n")
        return zip(reply.keys, reply.lines.split(separator: newline)).flatMap {
            (key, line) -> Bytes in
            written?.insert(key).inserted == true ? Bytes(line) + [newline] : []
        }
    }
}
