import BackupRepository
import ObjectStorage
import OutgoingHTTP
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Threading
import WireProtocol

/// Seals the rows of this member's replicas, and stores them in the repository.
final class GroupUploader: Sendable {
    private static let cancellationPoll: Duration = .milliseconds(100)
    private static let readsMax = 3

    private let store: any Store
    /// Kept for its connections and credentials.
    private let opened = Mutex<(location: String, repository: any ObjectStore)?>(nil)
    private let bytes = Atomic(0)

    /// - Parameter store: without access control.
    init(store: any Store) { self.store = store }

    var uploadedBytes: Int { bytes.load(ordering: .relaxed) }

    func repository(at location: String) throws -> any ObjectStore {
        try opened.withLock { opened in
            if let opened, opened.location == location { return opened.repository }
            let repository = try RepositoryLocation(parsing: location).openExisting()
            opened = (location, repository)
            return repository
        }
    }

    /// - Parameter context: names the group. Its cancellation ends the upload.
    func upload(_ request: GroupUpload.Request, _ context: RequestContext) async throws
        -> GroupUpload.Result
    {
        try await withThrowingTaskGroup { group in
            group.addTask {
                try await TaskScope.run {
                    guard request.isPoint else { return try await self.changes(request, context) }
                    return try await self.point(request, context)
                }
            }
            group.addTask {
                while !context.isCancelled { try await Task.sleep(for: Self.cancellationPoll) }
                throw CancellationError()
            }
            defer { group.cancelAll() }
            return try await group.next() ?? GroupUpload.Result.compacted
        }
    }

    private func writer(
        _ kind: ChainManifest.Kind, _ settings: BackupSettings, isWhole: Bool = false
    )
        throws -> PartWriter
    {
        let repository = try repository(at: settings.repository)
        // A segment that fails is made again at once, but a point would lose all that the group has uploaded.
        return PartWriter(
            kind, origin: .scheduled,
            store: kind == .point || isWhole ? repository.retrying(.patient) : repository,
            policy: try settings.policy(), now: store.now)
    }

    private func documents(
        _ request: GroupUpload.Request, isWhole: Bool, _ hold: PointHold?, _ context: RequestContext
    ) throws -> GroupDocuments {
        try GroupDocuments(
            request, isWhole: isWhole, in: try repository(at: request.settings.repository), hold,
            store, context)
    }

    private func counting(_ part: ManifestPart, nextWrite: UTCTime? = nil) -> GroupUpload.Result {
        bytes.add(part.bytes, ordering: .relaxed)
        return .uploaded(part, nextWrite: nextWrite)
    }

    private func reader(_ request: GroupUpload.Request, _ context: RequestContext) async throws
        -> RecordReader
    {
        if context.keyspace.isPlaced {
            return try await store.reader(of: request.incarnation, linearizable: true, context).0
        }
        let reader = try await store.value(.linearizable, context) { $0 }.get()
        if request.settings.awaited?.contains(context.keyspace.name) == true { return reader }
        // The scheduler is about to pause the backups.
        guard !reader.restoreProgress.isClosed,
            reader.restoreMark.rawValue <= request.settings.restoreMark
        else {
            throw BackupProblem(.refused, "a restore has replaced keyspace \(context.keyspace)")
        }
        return reader
    }

    private func work<Value: Sendable>(
        on reader: RecordReader, _ body: @escaping @Sendable () throws -> Value
    ) async throws -> Value {
        try Task.checkCancellation()
        return try await offload(isBackground: true) { [store] in try store.reporting(reader, body)
        }
    }

    private func point(_ request: GroupUpload.Request, _ context: RequestContext) async throws
        -> GroupUpload.Result
    {
        let hold = await PointHold(store, context)
        defer { Task { await hold.release() } }
        if request.after != nil,
            case .uploaded(let part, _) = try await changes(request, context, hold)
        {
            return .uploaded(part, nextWrite: nil)
        }
        let reader = try await reader(request, context)
        if reader.restoreProgress.isClosed {
            return try await closed(after: .none, request, context)
        }
        return try await point(of: reader, hold, request, context)
    }

    /// The part of a group that waits for its restore. The linearizable read has confirmed that.
    private func closed(after: Revision, _ request: GroupUpload.Request, _ context: RequestContext)
        async throws -> GroupUpload.Result
    {
        var writer = try writer(request.isPoint ? .point : .segment, request.settings)
        let head = ManifestPart(
            context.keyspace.name, RestoreCommand.Point(revision: .initial, compactRevision: .none),
            after: after, newest: UTCTime(microseconds: 0), metadata: .closed)
        return counting(
            try await writer.finish(
                head, rowCount: 0, digest: LogicalDigest(), agreeing: 1, voters: 1))
    }

    private func changes(
        _ request: GroupUpload.Request, _ context: RequestContext, _ hold: PointHold? = nil
    )
        async throws -> GroupUpload.Result
    {
        for _ in 0..<Self.readsMax {
            let reader = try await reader(request, context)
            if reader.restoreProgress.isClosed {
                return try await closed(after: .initial, request, context)
            }
            if request.after == .initial, reader.restoreMark > .none {
                return request.isPoint ? .compacted : try await restoredRows(request, context)
            }
            if let result = try await changes(of: reader, request, context, hold) { return result }
        }
        throw BackupProblem(
            .refused,
            "expunges in keyspace \(context.keyspace) keep its changes from being confirmed")
    }

    /// A restore's rows are no changes since revision 1, so the group's first part in the archive has all its rows.
    private func restoredRows(_ request: GroupUpload.Request, _ context: RequestContext)
        async throws -> GroupUpload.Result
    {
        let hold = await PointHold(store, context)
        defer { Task { await hold.release() } }
        let reader = try await reader(request, context)
        guard reader.historyFloor <= reader.restoreMark,
            case .uploaded(var part, _) = try await point(of: reader, hold, request, context)
        else { return .compacted }
        part.markRestored()
        return .uploaded(part, nextWrite: nil)
    }

    func point(
        of reader: RecordReader, _ hold: PointHold, _ request: GroupUpload.Request,
        _ context: RequestContext
    ) async throws -> GroupUpload.Result {
        var writer = try writer(
            request.isPoint ? .point : .segment, request.settings, isWhole: true)
        var documents = try documents(request, isWhole: true, hold, context)
        let (export, metadata) = try await work(on: reader) { [store] in
            (
                try ConfirmedExport(
                    reader, holds: [hold], isPaced: request.isPoint, store, context),
                try reader.metadata()
            )
        }
        while let rows = try await work(on: reader, { try export.next() }) {
            try await writer.append(rows)
            try await documents.add(rows)
        }
        while request.isPoint, let rows = try await work(on: reader, { export.nextIndexRows() }) {
            try await writer.appendIndex(rows)
        }
        let head = ManifestPart(
            reader.keyspace.name, reader.restorePoint,
            newest: UTCTime(microseconds: reader.newestTimestamp.microseconds), metadata: metadata)
        let part = try await writer.finish(
            head, rowCount: export.count, digest: export.digest,
            agreeing: export.agreement?.agreeing ?? 0, voters: export.agreement?.voters ?? 0)
        defer { bytes.add(documents.copiedBytes, ordering: .relaxed) }
        return counting(try await documents.completing(part))
    }

    /// - Returns: nil if an expunge has kept the other replicas from confirming the changes. They must be read again.
    func changes(
        of reader: RecordReader, _ request: GroupUpload.Request, _ context: RequestContext,
        _ hold: PointHold? = nil
    ) async throws -> GroupUpload.Result? {
        guard let after = request.after,
            let export = SegmentExport(
                reader, after: after, archived: request.archived, isWhole: request.isPoint)
        else {
            // The new point that follows would wait for this group, while the archive of the others was broken.
            _ = try await repository(at: request.settings.repository).size(of: ChainManifest.key(1))
            return .compacted
        }
        var writer = try writer(request.isPoint ? .point : .segment, request.settings)
        var documents = try documents(request, isWhole: false, hold, context)
        var changes = ConfirmedChanges(export, store, context)
        do {
            while let next = try await work(
                on: reader,
                { [changes] in
                    var next = changes
                    return try next.advance(isPaced: request.isPoint) ? next : nil
                })
            {
                changes = next
                hold?.renew()
                for rows in changes.chunks {
                    try await writer.append(rows)
                    try await documents.add(rows)
                }
            }
        } catch let error as UnconfirmedRows {
            if await hasExpunge(since: reader, context) { return nil }
            throw error
        }
        let done = changes.export
        let (metadata, hasAllLeases) = try store.reporting(reader, done.metadata)
        let head = ManifestPart(
            reader.keyspace.name, done.point, after: after,
            newest: UTCTime(microseconds: reader.newestTimestamp.microseconds), metadata: metadata,
            hasAllLeases: hasAllLeases)
        var part = try await writer.finish(
            head, rowCount: done.count, digest: done.digest,
            agreeing: changes.agreement?.agreeing ?? 0, voters: changes.agreement?.voters ?? 0)
        if !request.isPoint, done.nextTimestamp == nil {
            // Later entries have later timestamps, and a prepared transaction commits after its prepare.
            let prepared: [UInt64] = reader.transactionStatus.prepared.map(\.time)
            part.keyspace.settled = UTCTime(
                microseconds: prepared.reduce(reader.newestTimestamp.microseconds, min))
        }
        defer { bytes.add(documents.copiedBytes, ordering: .relaxed) }
        return counting(
            try await documents.completing(part),
            nextWrite: done.nextTimestamp.map { UTCTime(microseconds: $0.microseconds) })
    }

    private func hasExpunge(since old: RecordReader, _ context: RequestContext) async -> Bool {
        let found = await store.value(.linearizable, context) { $0 }
        guard case .success(let reader) = found else { return false }
        return (try? await work(on: reader) { try reader.hasExpunge(after: old.revision) }) == true
    }
}
