import FHIRSearch
import Primitives
import RecordModel

/// One file of an export, during its download: the lines of one partition after another.
package struct ExportFile: Sendable {
    private var call: ExportChunkCall
    private var partitions: Range<Int>
    /// Records in several partitions may share a resource. nil if no line can be repeated.
    private var written: Set<Bytes>?
    /// Where a later download can continue; nil if it cannot continue here.
    package private(set) var checkpoint: String?

    package var isFinished: Bool { partitions.isEmpty }

    private var identity: Bytes { Bytes("\(call.id) \(call.file)".utf8) }

    /// - Parameter after: seals a partition's number, a dot, and its own checkpoint or nothing.
    init(_ file: String, of job: ExportJob, after: String?, _ db: Database) throws {
        call = ExportChunkCall(
            id: job.id, file: file, namesPatients: db.audit?.admission.auditsReads == true)
        partitions = Range(db.layout.all)
        if db.hasWholeViews {
            call.job = job
        } else if RecordTypes.isLinked(file), job.listsPatients {
            written = []
        }
        guard let after else { return }
        let place = Base64.url.decode(after.utf8).flatMap {
            ContinuationToken.open($0, for: identity)
        }
        let text: String? = place.map { String(decoding: $0, as: UTF8.self) }
        let parts = (text ?? Self.place(ofEarlier: after, db)).split(
            separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 2, let first = Int(parts[0]), partitions.contains(first) else {
            throw ExportJob.badCheckpoint
        }
        (partitions, call.checkpoint) = (
            first..<partitions.upperBound, parts[1].isEmpty ? nil : String(parts[1])
        )
    }

    /// The next lines, which are noted for the audit log. There may be none although the file has not ended.
    package mutating func read(_ db: Database) async throws(FHIRFailure) -> Bytes {
        let reply = try await db.call(call, in: partitions.lowerBound)
        db.audit?.note(patients: reply.patients, resources: reply.keys)
        db.audit?.noteExported(reply.keys, lines: reply.lines, omission: reply.omission)
        (call.place, call.cursor, call.checkpoint) = (reply.place, reply.cursor, nil)
        call.increment = reply.place == nil ? nil : reply.increment
        if reply.place == nil { partitions.removeFirst() }
        guard written != nil else {
            let within: String? = reply.place == nil ? "" : reply.checkpoint
            checkpoint = isFinished ? nil : within.map { sealed($0, db) }
            return reply.lines
        }
        let newline = UInt8(ascii: "\n")
        return zip(reply.keys, reply.lines.split(separator: newline)).flatMap {
            (key, line) -> Bytes in
            written?.insert(key).inserted == true ? Bytes(line) + [newline] : []
        }
    }

    private func sealed(_ within: String, _ db: Database) -> String {
        Self.earlierCheckpoint(within, db)
            ?? Base64.url.encode(
                ContinuationToken.seal(
                    Bytes("\(partitions.lowerBound).\(within)".utf8), for: identity))
    }
}
