import FHIRSearch
import Primitives
import RecordModel

extension FHIRService {
    /// Stores a copy of the job in each partition. The first gets its copy last, with the files of all.
    ///
    /// - Returns: a warning for the client.
    func startInPartitions(_ draft: ExportJob, barrier: TxnRequest) async throws -> String? {
        let all = try partitioned.layout.all
        let cuts = try await call(WriteCall(txn: barrier), inEach: all).sorted { $0.key < $1.key }
            .map(\.value)
        var job = draft
        // The earliest, so that an export since this time misses nothing.
        job.time = cuts.map(\.timestamp.microseconds).min() ?? 0
        (job.revision, job.revisions) = (cuts[0].revision, cuts.map(\.revision))
        do {
            let others = try await call(StartExportCall(job: job), inEach: all.dropFirst()).values
            job.files = Set(others.flatMap(\.files)).sorted()
            return try await call(StartExportCall(job: job), in: PartitionLayout.first).warning
                ?? others.compactMap(\.warning).first
        } catch {
            // A copy that cannot be deleted now expires.
            _ = try? await cancelExport(job.id)
            throw error
        }
    }

    fileprivate func reading(asOf job: ExportJob) -> FHIRService {
        var service = self
        service.snapshot = PartitionSnapshot(
            revisions: Dictionary(uniqueKeysWithValues: zip(1..., job.revisions)), isPast: true)
        return service
    }
}

struct StartExportCall: PartitionCall {
    struct Reply: WireValue {
        var files: [String]
        var warning: String?
    }

    static let kind = PartitionCallKind.startExport

    var job: ExportJob

    func run(on partition: FHIRService) async throws -> Reply {
        let service = partition.reading(asOf: job)
        var own = job
        own.revision = service.snapshot.revisions[partition.settings.partition ?? 0] ?? .none
        return try await service.store(own)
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

    func run(on partition: FHIRService) async throws -> Reply {
        let (job, expiry) = try await partition.alone.exportJob(id, needsHistory: needsHistory)
        return Reply(job: job, expiry: Int(clamping: expiry))
    }
}

struct CancelExportCall: PartitionCall {
    static let kind = PartitionCallKind.cancelExport

    var id: String

    func run(on partition: FHIRService) async throws -> String? {
        try await partition.alone.cancelExport(id)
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
    }

    static let kind = PartitionCallKind.exportChunk

    var id: String
    var file: String
    var namesPatients: Bool
    /// From the last reply, or else the client's checkpoint. Neither starts the file.
    var place: Bytes?
    var checkpoint: String?

    func run(on partition: FHIRService) async throws -> Reply {
        let job = try await partition.alone.exportJob(id, needsHistory: true).job
        guard job.files.contains(file) else { return Reply() }
        return try await partition.reading(asOf: job).withView(base: job.base, linearizable: false)
        { view in
            var cursor = ExportCursor(try ExportSelection(job, in: view), file: file)
            if let place { try cursor.resume(atPlace: place) }
            if let checkpoint { try cursor.resume(at: checkpoint, view.reader) }
            var (keys, clues) = ([Bytes](), PatientClues())
            let lines = try cursor.read(
                view, workMax: partition.limits.exportChunkWorkMax,
                bytesMax: FHIRService.exportChunkBytesMax
            ) { key, content in
                keys.append(key)
                guard namesPatients else { return }
                if let content {
                    clues.add(content, key: key)
                } else {
                    clues.add(resource: String(decoding: key, as: UTF8.self))
                }
            }
            return Reply(
                lines: lines, keys: keys,
                patients: try view.patientRecords.patients(from: clues).ids, place: cursor.place,
                checkpoint: cursor.checkpoint)
        }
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
    func write(to wire: inout ByteWriter) { wire.put(lines, keys, patients, place, checkpoint) }

    init(from wire: inout ByteReader) throws {
        self.init(
            lines: try wire.take(), keys: try wire.take(), patients: try wire.take(),
            place: try wire.takeOptional(), checkpoint: try wire.takeOptional())
    }
}
