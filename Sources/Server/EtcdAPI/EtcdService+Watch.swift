import AccessModel
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import Routing
import StoreAPI
import WireProtocol

/// `etcdserverpb.Watch`: any number of watchers on a stream. Each node serves them from what it has
/// applied itself; the loss of the leader ends no watch, unless the client asked for that.
extension EtcdService {
    var watchMethods: [String: RPCMethod] {
        [
            MethodPath.Watch.watch: .bidirectional {
                [limits = messageLimits] context, writer in
                do throws(EtcdError) {
                    return WatchStreamHandler(
                        store: store, context: try context.request(),
                        needsLeader: context.metadata.needsLeader, limits: limits,
                        writer: writer, eventLoop: context.eventLoop)
                } catch {
                    return RefusedStream(error, writer)
                }
            }
        ]
    }
}

extension WatchStreamRequest {
    /// nil for a request without content, which etcd passes over.
    init?(_ wire: Etcdserverpb_WatchRequest) {
        switch wire.requestUnion {
        case .createRequest(let create): self = .create(WatchRequest(create))
        case .cancelRequest(let cancel): self = .cancel(cancel.watchID)
        case .progressRequest: self = .progress
        case nil: return nil
        }
    }
}

extension WatchRequest {
    /// An empty key stands for the first one there can be (etcd `recvLoop`).
    init(_ wire: Etcdserverpb_WatchCreateRequest) {
        self.init(
            range: KeyRange(
                key: wire.key.isEmpty ? [0] : Bytes(wire.key), rangeEnd: Bytes(wire.rangeEnd)),
            start: wire.startRevision == 0 ? nil : Revision(wire.startRevision),
            id: wire.watchID == 0 ? nil : wire.watchID,
            leavesOutPuts: wire.filters.contains(.noput),
            leavesOutDeletions: wire.filters.contains(.nodelete), wantsPrevious: wire.prevKv,
            wantsProgress: wire.progressNotify, takesFragments: wire.fragment)
    }
}

extension Etcdserverpb_WatchResponse {
    /// etcd's `clientv3.InvalidWatchID`: no watcher, or all of them.
    private static let noWatch: Int64 = -1

    init(created watch: Int64) {
        self.init()
        watchID = watch
        created = true
    }

    init(refused refusal: WatchRefusal) {
        self.init(created: Self.noWatch)
        canceled = true
        // The texts of etcd's `mvcc.ErrEmptyWatcherRange` and `ErrWatcherDuplicateID`, which it
        // sends as they are, and of `rpctypes.ErrCompacted`.
        cancelReason =
            switch refusal {
            case .emptyRange: "mvcc: watcher range is empty"
            case .duplicateID: "mvcc: duplicate watch ID provided on the WatchStream"
            case .negativeStart: EtcdError.compacted.message
            }
    }

    /// - Parameter watch: nil if the watcher was never created.
    init(denied watch: Int64?, _ denial: AccessDenial) {
        self.init(cancelled: watch ?? Self.noWatch)
        created = watch == nil
        // etcd sends the text of its gRPC error.
        let prefix =
            if case .permissionDenied = denial { "rpc error: code = PermissionDenied desc = " } else
            { "" }
        cancelReason = prefix + EtcdError(denial).message
    }

    init(cancelled watch: Int64, compactRevision floor: Int64 = 0) {
        self.init()
        watchID = watch
        canceled = true
        compactRevision = floor
    }

    init(progressOf watch: Int64?) {
        self.init()
        watchID = watch ?? Self.noWatch
    }
}
