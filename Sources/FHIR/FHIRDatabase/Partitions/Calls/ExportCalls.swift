import AccessModel
import FHIRSearch
import Primitives
import RecordModel
import RecordStore

extension Partition {
    fileprivate func reading(asOf job: ExportJob) -> Partition {
        var replica = self
        replica.snapshot = PartitionSnapshot(
            revisions: Dictionary(uniqueKeysWithValues: zip(1..., job.revisions)), isPast: true,
            moments: job.isAtMoment ? .init(ofOthers: Int(clamping: job.time)) : nil)
        return replica
    }
}

struct StartExportCall: PartitionCall {
    struct Reply: WireValue {
        var files: [String]
        var warning: String?
    }

    static let kind = PartitionCallKind.startExport

    var job: ExportJob

    func run(on partition: Partition) async throws -> Reply {
        let replica = partition.reading(asOf: job)
        var own = job
        own.revision = replica.snapshot.revisions[partition.number] ?? job.revision
        return try await ExportStore(partition: replica).store(own)
    }
}

struct ExportJobCall: PartitionCall {
    struct Reply: WireValue {
        var job: ExportJob
        var expiry: Int
    }

    static let kind = PartitionCallKind.exportJob

    var id: String
    var needsHistory: Bool

    func run(on partition: Partition) async throws -> Reply {
        let (job, expiry) = try await ExportStore(partition: partition).exportJob(
            id, needsHistory: needsHistory)
        return Reply(job: job, expiry: Int(clamping: expiry))
    }
}

struct CancelExportCall: PartitionCall {
    static let kind = PartitionCallKind.cancelExport

    var id: String

    func run(on partition: Partition) async throws -> String? {
        try await ExportStore(partition: partition).cancel(id)
    }
}

struct ExportChunkCall: PartitionCall {
    struct Reply: WireValue {
        var lines: Bytes = []
        /// One for each line.
        var keys: [Bytes] = []
        var patients: [String] = []
        /// nil after the partition's last line.
        var place: Bytes?
        var checkpoint: String?
        /// Why there may be more patients.
        var omission: String?
        /// Only for a call with a `job`, so it is not sent.
        var cursor: ExportCursor?
        /// It is not sent either. It saves a partition on the same member from finding the changed links again.
        var increment: ExportIncrement?
    }

    static let kind = PartitionCallKind.exportChunk

    var id: String
    var file: String
    var namesPatients: Bool
    /// From the last reply, or else the client's checkpoint. Neither starts the file.
    var place: Bytes?
    var checkpoint: String?
    /// Only a plain base sets these, so they are not sent. The replica that has shown the job reads all chunks, and
    /// needs no quorum for them.
    var job: ExportJob?
    var cursor: ExportCursor?
    var increment: ExportIncrement?

    func run(on partition: Partition) async throws -> Reply {
        let (db, isKnown): (Database, Bool) = (partition.db, job != nil)
        let job: ExportJob =
            if let job { job } else {
                try await ExportStore(partition: partition).exportJob(id, needsHistory: true).job
            }
        guard job.files.contains(file) else { return Reply() }
        var increment: ExportIncrement? = try resumedIncrement(job, in: partition)
        let changes: [ChangeReader.Change] = try await increment?.read() ?? []
        let (read, patients): (Reply, [Set<String>]) = try await partition.reading(asOf: job)
            .withView(base: job.base, at: job.revision, linearizable: false) { [increment] view in
                if isKnown, try view.reader.keys(in: .key(job.key), limit: 1).isEmpty {
                    throw ExportJob.unknown
                }
                var (keys, clues, subjects) = ([Bytes](), PatientClues(), [Set<String>]())
                let note: ExportChunk.Note = { key, content in
                    subjects.append(content.map(Database.patients(of:)) ?? [])
                    // The request's own audit takes the content, which then needs no second parse.
                    guard !isKnown else { return db.audit?.noteRead(key, content) ?? () }
                    keys.append(key)
                    guard namesPatients else { return }
                    if let content {
                        clues.add(content, key: key)
                    } else {
                        clues.add(resource: String(decoding: key, as: UTF8.self))
                    }
                }
                var reply = Reply(increment: increment)
                if let increment {
                    try job.checkHistory(view.reader)
                    reply.lines = increment.lines(of: changes, in: file, note: note)
                    reply.place = increment.encodedPosition
                    reply.checkpoint = reply.place.map { job.checkpoint(at: $0, in: file) }
                } else if file == ExportSelection.doubts {
                    let selection = try ExportSelection(job, db, in: view)
                    reply.lines = try ExportDoubts(selection, db, in: view).lines(note: note)
                } else {
                    var cursor: ExportCursor = try self.cursor ?? resumed(job, db, in: view)
                    reply.lines = try cursor.read(
                        view, workMax: db.limits.exportChunkWorkMax,
                        bytesMax: Exports.chunkBytesMax, note: note)
                    (reply.place, reply.checkpoint) = (cursor.place, cursor.checkpoint)
                    reply.cursor = isKnown ? cursor : nil
                }
                let found = try view.patientRecords.patients(from: clues)
                (reply.keys, reply.patients, reply.omission) = (keys, found.ids, found.omission)
                return (reply, subjects)
            }
        guard file != ExportSelection.doubts else { return read }
        var reply: Reply = read
        reply.lines = await db.tagging(lines: read.lines, of: patients)
        return reply
    }

    /// nil if the file comes from a cursor.
    private func resumedIncrement(_ job: ExportJob, in partition: Partition) throws
        -> ExportIncrement?
    {
        guard job.readsChanges, increment == nil, file != ExportSelection.doubts else {
            return increment
        }
        var types: [String] = [file]
        if file == ExportSelection.deletions {
            let (db, items) = (partition.db, job.items)
            types = try ExportParameters(
                items, isSystemLevel: job.isSystemLevel, zone: db.settings.zone
            )
            .types.filter { db.access.allowsSome(.search, of: $0) }
        }
        let start: Bytes? = try place ?? checkpoint.map { try job.place(of: $0, in: file) }
        return try ExportIncrement(
            job, types: types, in: partition, from: start.map(ExportIncrement.position))
    }

    private func resumed(_ job: ExportJob, _ db: Database, in view: SearchView) throws
        -> ExportCursor
    {
        var cursor = ExportCursor(try ExportSelection(job, db, in: view), file: file)
        if let place { try cursor.resume(atPlace: place) }
        if let checkpoint { try cursor.resume(at: checkpoint, view.reader) }
        return cursor
    }
}

extension ExportJob: WireValue {
    func write(to wire: inout ByteWriter) { wire.put(id, encoded) }

    init(from wire: inout ByteReader) throws {
        guard let job = ExportJob(id: try wire.take(), decoding: try wire.take()) else {
            throw wire.invalid
        }
        self = job
    }
}

extension StartExportCall {
    func write(to wire: inout ByteWriter) { wire.put(job) }

    init(from wire: inout ByteReader) throws {
        self.init(job: try wire.take())
    }
}

extension StartExportCall.Reply {
    func write(to wire: inout ByteWriter) { wire.put(files, warning) }

    init(from wire: inout ByteReader) throws {
        self.init(files: try wire.take(), warning: try wire.takeOptional())
    }
}

extension ExportJobCall {
    func write(to wire: inout ByteWriter) { wire.put(id, needsHistory) }

    init(from wire: inout ByteReader) throws {
        self.init(id: try wire.take(), needsHistory: try wire.take())
    }
}

extension ExportJobCall.Reply {
    func write(to wire: inout ByteWriter) { wire.put(job, expiry) }

    init(from wire: inout ByteReader) throws {
        self.init(job: try wire.take(), expiry: try wire.take())
    }
}

extension CancelExportCall {
    func write(to wire: inout ByteWriter) { wire.put(id) }

    init(from wire: inout ByteReader) throws {
        self.init(id: try wire.take())
    }
}

extension ExportChunkCall {
    func write(to wire: inout ByteWriter) { wire.put(id, file, namesPatients, place, checkpoint) }

    init(from wire: inout ByteReader) throws {
        self.init(
            id: try wire.take(), file: try wire.take(), namesPatients: try wire.take(),
            place: try wire.takeOptional(), checkpoint: try wire.takeOptional())
    }
}

extension ExportChunkCall.Reply {
    func write(to wire: inout ByteWriter) {
        wire.put(lines, keys, patients, place, checkpoint)
        omission?.write(to: &wire)
    }

    init(from wire: inout ByteReader) throws {
        self.init(
            lines: try wire.take(), keys: try wire.take(), patients: try wire.take(),
            place: try wire.takeOptional(), checkpoint: try wire.takeOptional())
        if wire.remaining > 0 { omission = try String(from: &wire) }
    }
}
