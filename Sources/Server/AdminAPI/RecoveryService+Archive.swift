import MultiRaft
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import SwiftProtobuf
import Synchronization
import Threading
import Transfers
import WireProtocol
import struct Foundation.Data

/// `spine.v1.Archive`: this member's replicas, for the member that makes a backup.
extension RecoveryService {
    /// They check no credentials, so only members may reach them.
    package func archiveMethods(of scheduler: BackupScheduler) -> [String: RPCMethod] {
        [
            MethodPath.Archive.position: unary(Spine_V1_ArchivePositionRequest.self) {
                _, call throws(EtcdError) in
                store.read(
                    .linearizable, try served(call.context(try call.metadata.keyspaceOrShard()))
                ) { result in
                    switch result {
                    case .success(let reader): call.succeed(Spine_V1_ArchivePosition(reader))
                    case .failure(let error): call.fail(error)
                    }
                }
            },
            MethodPath.Archive.hold: unary(Spine_V1_ArchiveHoldRequest.self) {
                request, call throws(EtcdError) in
                let context = try served(call.context(try call.metadata.keyspaceOrShard()))
                Task {
                    do {
                        try await ArchiveHold.set(
                            Revision(request.revision), seconds: request.seconds,
                            point: request.point, store, context)
                        call.succeed(Spine_V1_ArchiveHoldResponse())
                    } catch {
                        call.fail(error as? NodeError ?? .storage("\(error)"))
                    }
                }
            },
            MethodPath.Archive.point: streaming(exportPoint),
            MethodPath.Archive.upload: streaming { upload($0, $1, $2, with: scheduler.uploader) },
            MethodPath.Archive.stage: unary(
                Spine_V1_IngestRestoreRowsRequest.self, limits: .command(), stage),
            MethodPath.Archive.documents: unary(Spine_V1_ArchiveDocumentsRequest.self) {
                request, call throws(EtcdError) in try listDocuments(request, call)
            },
            MethodPath.Archive.wake: unary(Spine_V1_ArchivePositionRequest.self) { request, call in
                scheduler.wokenAt.withLock { $0 = .now }
                if request.settles { scheduler.settleAskedAt.withLock { $0 = .now } }
                call.succeed(Spine_V1_ArchiveHoldResponse())
            },
        ]
    }

    private func stage(_ part: Spine_V1_IngestRestoreRowsRequest, _ call: ServiceCall)
        throws(EtcdError)
    {
        let context = call.context(try call.metadata.keyspaceOrShard())
        // A joining replica serves nothing yet, but needs the rows too.
        guard store.status(of: context.keyspace) != nil else { throw KeyspaceRouter.notHere }
        Task {
            switch await store.stage(part, context) {
            case .success(let receipt):
                call.succeed(Spine_V1_TransferMessage(receipt?.encoded ?? []))
            case .failure(let error): call.fail(error)
            }
        }
    }

    private func listDocuments(_ request: Spine_V1_ArchiveDocumentsRequest, _ call: ServiceCall)
        throws(EtcdError)
    {
        var context = try served(call.context(try call.metadata.keyspaceOrShard()))
        context.readsWhileClosed = true
        Task { [context] in
            do {
                let reader: RecordReader =
                    context.keyspace.isPlaced
                    ? try await store.reader(of: request.incarnation, linearizable: true, context).0
                    : try await store.value(.linearizable, context) { $0 }.get()
                store.scan(
                    .success(reader), context,
                    { reader throws(RecordReadFailure) in
                        try reader.documents(from: Bytes(request.firstKey))
                    }
                ) { (result: Result<DocumentPage, NodeError>) in
                    switch result {
                    case .success(let page): call.succeed(Spine_V1_TransferMessage(page.encoded))
                    case .failure(let error): call.fail(error)
                    }
                }
            } catch {
                call.fail(error as? NodeError ?? .storage("\(error)"))
            }
        }
    }

    private func served(_ context: RequestContext) throws(EtcdError) -> RequestContext {
        guard store.location(of: context.keyspace) == .here else { throw KeyspaceRouter.notHere }
        return context
    }

    private func streaming<Request: SwiftProtobuf.Message>(
        _ handle: @escaping @Sendable (Request, RequestContext, RPCStreamWriter) -> Void
    ) -> RPCMethod {
        .serverStreaming { message, call, writer in
            do throws(EtcdError) {
                handle(
                    try messageLimits.decode(message),
                    try served(RequestContext(call, keyspace: try call.metadata.keyspaceOrShard())),
                    writer
                )
            } catch {
                writer.finish(Self.status(error))
            }
        }
    }

    private func upload(
        _ message: Spine_V1_TransferMessage, _ context: RequestContext, _ writer: RPCStreamWriter,
        with uploader: GroupUploader
    ) {
        begin(writer) {
            .success {
                do {
                    let request = try GroupUpload.Request(decoding: Bytes(message.encoded))
                    let result = try waitFor { try await uploader.upload(request, context) }
                    if send(Spine_V1_TransferMessage(try result.encoded), to: writer) {
                        writer.finish()
                    }
                } catch {
                    writer.finish(RPCStatus(.unavailable, Archiver.describe(error)))
                }
            }
        }
    }

    private func exportPoint(
        _ request: Spine_V1_ArchivePointRequest, _ context: RequestContext,
        _ writer: RPCStreamWriter
    ) {
        begin(writer) {
            let holds = request.options.confirm ? [await PointHold(store, context)] : []
            let release: @Sendable () -> Void = {
                Task { for hold in holds { await hold.release() } }
            }
            do throws(NodeError) {
                let covered = request.options.stale ? nil : store.now
                let (reader, created) = try await store.reader(
                    of: request.incarnation, linearizable: !request.options.stale, context)
                return .success {
                    if stream(
                        reader, created, covered: covered, moment: request.momentUs, holds: holds,
                        request.options, context,
                        to: writer)
                    {
                        writer.finish()
                    }
                    release()
                }
            } catch {
                release()
                return .failure(error)
            }
        }
    }

    /// Passes a created keyspace's part of a recovery point on. Blocks.
    ///
    /// - Parameter hasBegun: set once a replica has responded.
    /// - Returns: false if the client has gone.
    func relay(
        _ keyspace: ArchiveGroup, _ options: Spine_V1_CreateSnapshotRequest,
        at moment: PointMoment?,
        to writer: RPCStreamWriter, hasBegun: inout Bool
    )
        throws -> Bool
    {
        // The archive continues a confirmed point from its revisions, so that keeps its later rows.
        let stream = try waitFor {
            try await archive.point(of: keyspace, options, at: options.confirm ? nil : moment?.time)
        }
        hasBegun = true
        while let chunk = try waitFor(stream.next) {
            if let moment, case .keyspaceStart(let start) = chunk.part {
                let implied = keyspace.id.retainsAllVersions ? 0 : start.compactRevision
                let floor = Revision(
                    Int64(clamping: start.hasHistoryFloor ? start.historyFloor : implied))
                guard moment.isKept(by: keyspace, floor: floor) else {
                    throw ArchiveClient.Failure(
                        keyspace: keyspace.id,
                        reason: "it was compacted or replaced while the point was taken")
                }
            }
            guard send(try keyspace.completing(chunk), to: writer) else { return false }
        }
        return true
    }
}

extension Store {
    /// The placement is read after the records, so they are not those of a later keyspace with the same name.
    func reader(of incarnation: UInt64, linearizable: Bool, _ context: RequestContext)
        async throws(NodeError)
        -> (RecordReader, KeyspaceCreation)
    {
        func check() async throws(NodeError) -> KeyspaceCreation {
            let report = try await keyspaces(
                linearizable: linearizable, context.with(.system)
            ).get()
            guard
                let placement = report.placements.first(where: {
                    $0.group == context.keyspace.group
                }),
                placement.incarnation == incarnation, location(of: context.keyspace) == .here
            else { throw .untrusted }
            return KeyspaceCreation(replicas: placement.replicasWanted, incarnation: incarnation)
        }
        _ = try await check()
        let reader = try await value(ReadMode(linearizable: linearizable), context, { $0.latest })
            .get()
        let checked = try await check()
        return (reader, checked)
    }
}

extension Spine_V1_ArchivePosition {
    init(_ reader: RecordReader) {
        self.init()
        (revision, historyFloor) = (reader.revision.rawValue, reader.historyFloor.rawValue)
        if reader.restoreProgress.isClosed {
            (revision, historyFloor) = (Revision.initial.rawValue, 0)
        }
        hasRestore_p = reader.restoreProgress.phase != .none
    }
}
