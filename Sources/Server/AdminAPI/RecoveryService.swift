import BackupRepository
import struct Foundation.Data
import Logging
import NIOCore
import OutgoingHTTP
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
import TransportSecurity
import WireProtocol

/// `spine.v1.Recovery`: streams a recovery point out of a running cluster, and takes one into an
/// empty one (recovery-point.md). Serves etcd's snapshots as well.
package struct RecoveryService: StoreService {
    /// The built-in keyspaces that a backup has: group 0 describes this cluster, not its records.
    static let keyspaces: [KeyspaceID] = [.default, .fhir]
    /// A client that does not read for this long has its stream ended. The reader of a recovery point stops while it
    /// retries an upload, for up to `RetryPolicy.patient`.
    private static let pointStallSeconds = 330
    static let etcdStallSeconds = 60

    package let store: any Store
    /// The largest database of etcd that is made of a keyspace.
    let etcdSnapshotBytesMax: Int
    let archive: ArchiveClient
    /// Whether this member or its cluster is encrypted at rest.
    package var isEncrypted: @Sendable () -> Bool = { false }
    private let logger: Logger
    private let running: SnapshotCount

    package init(
        store: any Store, archive: ArchiveClient? = nil,
        streamsMax: Int = RequestLimits.concurrentSnapshots, logger: Logger,
        etcdSnapshotBytesMax: Int = RequestLimits.etcdSnapshotBytes
    ) {
        self.store = store
        self.logger = logger
        self.etcdSnapshotBytesMax = etcdSnapshotBytesMax
        self.archive = archive ?? ArchiveClient(store: store)
        running = SnapshotCount(limit: streamsMax)
    }

    /// Streams under way; at the limit another is refused.
    private final class SnapshotCount: Sendable {
        let limit: Int
        private let count = Mutex(0)
        init(limit: Int) { self.limit = limit }
        func begin() -> Bool {
            count.withLock { count in
                guard count < limit else { return false }
                count += 1
                return true
            }
        }
        func end() { count.withLock { $0 -= 1 } }
        var isIdle: Bool { count.withLock { $0 == 0 } }
    }

    /// Waits until no stream reads the node's state any more; then the node may be stopped. To be
    /// called when the clients' connections are closed, which ends the streams.
    package func drained() async {
        while !running.isIdle { try? await Task.sleep(for: .milliseconds(20)) }
    }

    package var methods: [String: RPCMethod] {
        let streams: [String: RPCMethod] = [
            MethodPath.Recovery.createSnapshot: .serverStreaming { message, call, writer in
                do throws(EtcdError) {
                    createSnapshot(try messageLimits.decode(message), call, writer)
                } catch {
                    writer.finish(Self.status(error))
                }
            },
            MethodPath.Maintenance.snapshot: .serverStreaming { message, context, writer in
                do throws(EtcdError) {
                    try saveSnapshot(try messageLimits.decode(message), context, writer)
                } catch {
                    writer.finish(Self.status(error))
                }
            },
        ]
        return streams.merging(restoreMethods) { first, _ in first }.merging(standbyMethods) {
            first, _ in first
        }
    }

    // MARK: - Create

    /// Each keyspace is cut by one view of the engine, at the revision that a linearizable read
    /// found or later; later writes do not show. The built-in keyspaces' cuts are moments apart, and a
    /// created keyspace is cut when its turn comes, all its shards at one moment.
    private func createSnapshot(
        _ request: Spine_V1_CreateSnapshotRequest, _ call: RPCCallContext, _ writer: RPCStreamWriter
    ) {
        guard !(request.stale && request.confirm) else {
            return writer.finish(Self.status(.malformed("a stale stream cannot be confirmed")))
        }
        if request.unlessEncrypted, isEncrypted() {
            return writer.finish(Self.status(.precondition(ClusterSettings.clearPointRefusal)))
        }
        var context = RequestContext(call, keyspace: .system)
        context.readsWhileClosed = true
        begin(writer) { [context] in
            do throws(NodeError) {
                let cut = try await SnapshotCut(
                    store, context, archive: archive, linearizable: !request.stale,
                    isHeld: request.confirm)
                return .success {
                    stream(cut, request, context, to: writer)
                    Task { [holds = cut.holds] in for hold in holds { await hold.release() } }
                }
            } catch {
                return .failure(error)
            }
        }
    }

    /// Answers on a thread of its own, unless this node has enough of these.
    ///
    /// - Parameter prepare: makes what the thread is to do.
    func begin(
        _ writer: RPCStreamWriter,
        _ prepare: @escaping @Sendable () async -> Result<@Sendable () -> Void, NodeError>
    ) {
        guard running.begin() else {
            return writer.finish(
                RPCStatus(
                    .resourceExhausted,
                    "spine: this node is at its limit of \(running.limit) recovery point "
                        + "streams; retry later or at another node"))
        }
        Task {
            switch await prepare() {
            case .success(let answer):
                _ = DedicatedThread(name: "spine-snapshot") {
                    answer()
                    running.end()
                }
            case .failure(let error):
                running.end()
                writer.finish(Self.status(EtcdError(error)))
            }
        }
    }

    private func stream(
        _ cut: SnapshotCut, _ request: Spine_V1_CreateSnapshotRequest,
        _ context: RequestContext,
        to writer: RPCStreamWriter
    ) {
        for reader in cut.readers {
            guard
                stream(
                    reader, nil, covered: request.stale ? nil : cut.covered, holds: cut.holds,
                    request, context, to: writer)
            else { return }
        }
        var end = Spine_V1_SnapshotChunk()
        end.end = Spine_V1_SnapshotChunk.End()
        let moments = PointMoments(archive, holdsHistory: true)
        let holding = Task { await moments.keepHolds() }
        defer { holding.cancel() }
        for keyspace in cut.created {
            var hasBegun = false
            do {
                var moment: PointMoment?
                if !request.stale, let map = archive.mapForMoment(of: keyspace) {
                    moment = try waitFor { try await moments.moment(of: keyspace) }
                    // The first shard decides, so that the point states one moment for all.
                    if end.end.momentsUs[map.identity] == nil {
                        end.end.momentsUs[map.identity] = moment?.time.microseconds ?? 0
                    }
                }
                guard try relay(keyspace, request, at: moment, to: writer, hasBegun: &hasBegun)
                else { return }
            } catch {
                // A stale point is for an emergency, in which the other keyspaces are better than nothing.
                guard request.stale, !hasBegun else {
                    return writer.finish(RPCStatus(.unavailable, "spine: \(error)"))
                }
                end.end.missingKeyspaces.append(keyspace.id.name)
            }
        }
        if request.withMetadata, let policy = cut.policy { end.end.policy = Data(policy.encoded) }
        if request.withMetadata { end.end.settings = Data(archive.settings().text.utf8) }
        guard send(end, to: writer) else { return }
        writer.finish()
    }

    /// - Parameter moment: later versions are left out, unless it is 0.
    /// - Returns: false if the stream has ended.
    func stream(
        _ reader: RecordReader, _ created: KeyspaceCreation?, covered: UTCTime?, moment: UInt64 = 0,
        holds: [PointHold],
        _ request: Spine_V1_CreateSnapshotRequest, _ context: RequestContext,
        to writer: RPCStreamWriter
    ) -> Bool {
        do {
            let reader = try moment == 0 ? reader : reader.exporting(at: moment)
            let isClosed = request.withMetadata && reader.restoreProgress.isClosed
            var start = start(of: reader)
            if request.withMetadata {
                start.metadata = Data(try (isClosed ? .closed : reader.metadata()).encoded)
            }
            start.coveredUs = covered?.microseconds ?? 0
            (start.replicas, start.incarnation) = (
                UInt32(created?.replicas ?? 0), created?.incarnation ?? 0
            )
            if isClosed { return streamClosed(start, to: writer) }
            return try stream(
                try ConfirmedExport(reader, holds: holds, store, context), from: start,
                withIndex: request.withPostings, to: writer)
        } catch {
            finish(writer, after: error, of: reader)
            return false
        }
    }

    /// A group that waits for its restore has no rows yet, whatever it has loaded.
    private func streamClosed(
        _ loaded: Spine_V1_SnapshotChunk.KeyspaceStart, to writer: RPCStreamWriter
    ) -> Bool {
        var (start, end) = (loaded, Spine_V1_SnapshotChunk.KeyspaceEnd())
        (start.revision, start.compactRevision, start.skippedRevisions) = (1, 0, [])
        start.clearHistoryFloor()
        (end.digest, end.agreeing, end.voters) = (Data(LogicalDigest().bytes), 1, 1)
        return send(Spine_V1_SnapshotChunk.with { $0.keyspaceStart = start }, to: writer)
            && send(Spine_V1_SnapshotChunk.with { $0.keyspaceEnd = end }, to: writer)
    }

    func finish(_ writer: RPCStreamWriter, after error: any Error, of reader: RecordReader) {
        switch error {
        case let error as RecordReadFailure:
            writer.finish(Self.status(EtcdError(store.failed(error, of: reader))))
        case let error as RecordStoreError:
            writer.finish(Self.status(EtcdError(store.failed(.store(error), of: reader))))
        case let error as UnconfirmedRows: writer.finish(RPCStatus(.unavailable, "spine: \(error)"))
        default:
            writer.finish(
                RPCStatus(
                    .internalError, "spine: the stream ended early: \(ErrorText.describe(error))"))
        }
    }

    func start(of reader: RecordReader) -> Spine_V1_SnapshotChunk.KeyspaceStart {
        var start = Spine_V1_SnapshotChunk.KeyspaceStart()
        start.keyspace = reader.keyspace.name
        let point = reader.restorePoint
        start.revision = UInt64(point.revision.rawValue)
        start.compactRevision = UInt64(clamping: point.compactRevision.rawValue)
        if let floor = point.historyFloor {
            start.historyFloor = UInt64(clamping: floor.rawValue)
        }
        start.skippedRevisions = reader.skippedRevisions.wire
        start.timestampUs = reader.moment ?? reader.newestTimestamp.microseconds
        start.clusterID = store.cluster.rawValue
        return start
    }

    /// False when the client has gone.
    private func stream(
        _ export: ConfirmedExport, from start: Spine_V1_SnapshotChunk.KeyspaceStart,
        withIndex: Bool,
        to writer: RPCStreamWriter
    ) throws -> Bool {
        var chunk = Spine_V1_SnapshotChunk()
        chunk.keyspaceStart = start
        guard send(chunk, to: writer) else { return false }

        var sent: UInt64 = 0
        while let rows = try export.next() {
            var part = Spine_V1_SnapshotChunk.Rows()
            part.encodedRows = Data(rows)
            part.count = UInt32(export.count - sent)
            sent = export.count
            chunk.rows = part
            guard send(chunk, to: writer) else { return false }
        }
        while withIndex, let rows = export.nextIndexRows() {
            chunk.indexRows = Data(rows)
            guard send(chunk, to: writer) else { return false }
        }
        var end = Spine_V1_SnapshotChunk.KeyspaceEnd()
        end.rowCount = export.count
        end.digest = Data(export.digest.bytes)
        end.agreeing = UInt32(export.agreement?.agreeing ?? 0)
        end.voters = UInt32(export.agreement?.voters ?? 0)
        chunk.keyspaceEnd = end
        return send(chunk, to: writer)
    }

    /// Waits until the client has room, so that a slow one costs the node one window.
    func send(
        _ chunk: some SwiftProtobuf.Message, to writer: RPCStreamWriter,
        stallSeconds: Int = pointStallSeconds
    ) -> Bool {
        switch writer.waitUntilWritable(timeout: .seconds(stallSeconds)) {
        case .writable: break
        case .closed: return false
        case .timedOut:
            writer.finish(
                RPCStatus(
                    .deadlineExceeded, "spine: the client has not read for \(stallSeconds) seconds")
            )
            return false
        }
        do {
            let bytes: [UInt8] = try chunk.serializedBytes()
            return writer.write(ByteBuffer(bytes: bytes))
        } catch {
            writer.finish(RPCStatus(.internalError, "spine: a chunk cannot be encoded"))
            return false
        }
    }

    static func status(_ error: EtcdError) -> RPCStatus {
        RPCStatus(error)
    }
}
