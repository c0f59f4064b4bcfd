import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// A position in one file of an export. The file is read in chunks of bounded cost, each from a
/// view of its own, so a slow client holds no snapshot of the store.
struct ExportCursor: Sendable {
    enum Source: Sendable {
        case records(Walk)
        /// The patients that are still to be read.
        case patients(ArraySlice<String>)
        /// The search index, for the records of a few patients or the scopes of a confined caller.
        case index(after: VersionPosition?)
        case scan(Scan)
        case finished
    }

    /// Reads a type in key order.
    ///
    /// Only live keys can be listed, and a resource may be deleted before the scan reaches it. So
    /// the scan takes only resources that are unchanged since the job's revision. Before it goes
    /// on, it follows the change log to its end and takes the old version of each resource that
    /// was changed ahead of it. Each resource is thus taken once, and no keys are remembered.
    struct Scan: Sendable {
        var nextKey: Bytes
        var nextChange: VersionPosition
        /// The index has supplied the versions up to this position.
        var suppliedThrough: VersionPosition?
        /// Whether `nextKey` names a resource that the file, and so the audit log, does not have.
        var followsOmitted = false
    }

    /// Reads the resources that are linked to each patient's record, such as its practitioners and letters.
    struct Walk: Sendable {
        /// The first is the one whose `keys` are being read.
        var patients: ArraySlice<String>
        var keys: ArraySlice<Bytes>?
        /// Several records may share a resource.
        var written: Set<Bytes> = []
    }

    /// Keys or index matches that are fetched at a time.
    private static let batchSize = 500
    /// A search reads all changes since its revision. Beyond this many revisions, a scan is used.
    private static let indexLagMax: Int64 = 10_000

    let selection: ExportSelection
    let file: String
    var source = Source.finished

    var isFinished: Bool { if case .finished = source { true } else { false } }
    var prefix: Bytes { Bytes("\(file)/".utf8) }

    init(_ selection: ExportSelection, file: String) {
        self.selection = selection
        self.file = file
        source =
            selection.walksRecords(for: file)
            ? .records(Walk(patients: selection.ownPatients[...])) : directSource
    }

    private var directSource: Source {
        if selection.patients != nil {
            return file == "Patient" ? .patients(selection.ownPatients[...]) : .index(after: nil)
        }
        return selection.confinedTypes.contains(file) ? .index(after: nil) : scan(after: nil)
    }

    private func scan(after position: VersionPosition?) -> Source {
        .scan(
            Scan(
                nextKey: prefix, nextChange: .first(of: selection.job.revision.next),
                suppliedThrough: position))
    }

    /// The next lines. There may be none although the file has not ended.
    ///
    /// - Parameters:
    ///   - view: at the job's revision.
    ///   - workMax: in the units of `SearchLimits.workMax`.
    ///   - bytesMax: the chunk ends with the line that reaches it.
    ///   - note: called once for each line.
    mutating func read(
        _ view: SearchView, workMax: Int, bytesMax: Int,
        note: @escaping ExportChunk.Note = { _, _ in }
    )
        throws -> Bytes
    {
        try selection.job.checkHistory(view.reader)
        view.now = Int64(clamping: selection.job.time)
        let chunk = try ExportChunk(
            selection, file: file, view, workMax: workMax, bytesMax: bytesMax, note: note)
        switch source {
        case .records(let walk): source = try readRecords(walk, view, chunk)
        case .patients(let ids): source = try readPatients(ids, view, chunk)
        case .index(let after): source = try readIndex(after: after, view, chunk)
        case .scan(let scan): source = try readKeys(scan, view, chunk)
        case .finished: break
        }
        return chunk.bytes
    }

    private func readRecords(_ start: Walk, _ view: SearchView, _ chunk: ExportChunk) throws
        -> Source
    {
        var walk = start
        let (records, all) = (view.patientRecords, selection.patients ?? [])
        while let id = walk.patients.first {
            var keys = try walk.keys ?? records.linkedKeys(of: file, for: id)[...]
            while let key = keys.popFirst() {
                guard !walk.written.contains(key), let resource = try view.resource(key) else {
                    continue
                }
                if try records.isLinked(resource, to: id, among: all) {
                    walk.written.insert(key)
                    try chunk.addMember(resource)
                }
                if chunk.isFullAfterRow() {
                    walk.keys = keys
                    return .records(walk)
                }
            }
            (walk.patients, walk.keys) = (walk.patients.dropFirst(), nil)
            if chunk.isFullAfterRow() { return .records(walk) }
        }
        return selection.members(file, in: view) == nil ? .finished : directSource
    }

    private func readPatients(_ ids: ArraySlice<String>, _ view: SearchView, _ chunk: ExportChunk)
        throws -> Source
    {
        var ids = ids
        while let id = ids.popFirst() {
            if let patient = try view.resource(prefix + id.utf8) { try chunk.add(patient) }
            if chunk.isFullAfterRow() { return .patients(ids) }
        }
        return .finished
    }

    private func readIndex(after: VersionPosition?, _ view: SearchView, _ chunk: ExportChunk) throws
        -> Source
    {
        guard view.isIndexed, (selection.patients?.count ?? 0) <= view.limits.innerMatchesMax,
            try view.reader.revision.rawValue - view.revision.rawValue <= Self.indexLagMax
        else { return scan(after: after) }
        guard let criteria = selection.members(file, in: view) else { return .finished }
        let found: Found
        do {
            found = try view.find(
                file, criteria + [.inOwnPartition], after: after, limit: Self.batchSize)
        } catch let error as SearchError where error.kind != .damaged {
            // A scan has none of the limits of a search.
            return scan(after: after)
        }
        chunk.resetWork()
        for hit in found.hits {
            try chunk.add(hit.resource(in: view))
            if chunk.isFullAfterRow() { return .index(after: hit.position) }
        }
        if let stoppedAt = found.stoppedAt { return .index(after: stoppedAt) }
        return found.hits.count < Self.batchSize
            ? .finished : .index(after: found.hits.last?.position)
    }

    private func readKeys(_ start: Scan, _ view: SearchView, _ chunk: ExportChunk) throws -> Source
    {
        var scan = start
        let (reader, prefix) = (try view.reader.latest, prefix)
        func add(_ resource: Resource?) throws {
            guard let resource,
                resource.record.modRevision <= view.cut.revision(of: resource.record.key)
            else { return }
            if let supplied = start.suppliedThrough, resource.position <= supplied { return }
            try chunk.add(resource)
        }

        let end = VersionPosition.first(of: reader.revision.next)
        let log = try reader.changeLog(in: min(scan.nextChange, end)..<end, descending: false)
        while let change = try log.next() {
            scan.nextChange = change.position.successor
            let shown = view.cut.revision(of: change.key)
            if change.previousRevision > .none, change.previousRevision <= shown,
                change.position.revision > shown,
                change.key.starts(with: prefix), !change.key.lexicographicallyPrecedes(scan.nextKey)
            {
                try add(view.resource(change.key, at: view.revision))
            }
            if chunk.isFullAfterRow() { return .scan(scan) }
        }
        while true {
            let rest = KeyRange(lower: scan.nextKey, end: KeyRange.prefix(prefix).end)
            let keys = try reader.keys(in: rest, limit: Self.batchSize)
            for key in keys {
                scan.nextKey = key + [0]
                let length = chunk.bytes.count
                // At a moment, the view gives the old version of a resource that has changed since.
                if try !selection.job.isAtMoment
                    || reader.record(key)?.modRevision ?? .none <= view.cut.revision(of: key)
                {
                    try add(view.resource(key, at: reader.revision))
                }
                scan.followsOmitted = chunk.bytes.count == length
                if chunk.isFullAfterRow() { return .scan(scan) }
            }
            if keys.count < Self.batchSize { return .finished }
        }
    }
}
