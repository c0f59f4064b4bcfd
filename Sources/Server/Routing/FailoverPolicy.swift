import Primitives
import NIOCore
import RPC
import WireProtocol

/// Decides what follows a failed attempt, for each kind of call between members.
package enum FailoverPolicy: Sendable {
    /// A client's call that has given no response yet. The request is nil for a streaming call.
    case relay(path: String, request: ByteBuffer?)
    /// A unary call for one shard.
    case shard(path: String, request: ByteBuffer)
    /// A watch of one shard, which resumes after its last revision.
    case watch
    /// A feed of one shard. The feeds of all shards are opened again together.
    case feed
    /// A step of a split or merge. Every step may be repeated.
    case transfer

    package func step(after failure: MemberFailure) -> Failover.Step {
        switch self {
        case .relay(let path, let request):
            guard failure.mayHaveHadEffect else { return .nextMember }
            let isSafe = failure.cause == .connectionLost && Self.isIdempotent(path, request)
            return isSafe ? .nextMember : .giveUp
        case .shard(let path, let request):
            if failure.cause == .closed { return .waitAndRetry }
            return Self.relay(path: path, request: request).step(after: failure)
        case .watch:
            if failure.code == .unavailable { return .nextMember }
            return Self.relay(path: MethodPath.Watch.watch, request: nil).step(after: failure)
        case .feed:
            // Without a leader here, the client must go to another member.
            let isTransient = failure.code == .unavailable && failure.cause != .noLeader
            return isTransient ? .waitAndRetry : .giveUp
        case .transfer:
            let isRefused =
                failure.cause == .noSpace
                || [.failedPrecondition, .invalidArgument, .outOfRange].contains(failure.code)
            return isRefused ? .giveUp : .nextMember
        }
    }

    /// Whether the call changes nothing, or the same however often it is made.
    private static func isIdempotent(_ path: String, _ request: ByteBuffer?) -> Bool {
        guard path == MethodPath.KV.txn else { return idempotentMethods.contains(path) }
        return request.flatMap { try? Etcdserverpb_TxnRequest($0) }?.onlyReads ?? false
    }

    private static let idempotentMethods: Set = [
        MethodPath.KV.range, MethodPath.Watch.watch, MethodPath.Lease.keepAlive,
        MethodPath.Lease.timeToLive,
        MethodPath.Lease.leases, MethodPath.Election.leader, MethodPath.Election.observe,
        MethodPath.Cluster.memberList, MethodPath.Records.get, MethodPath.Records.query,
        MethodPath.Records.history, MethodPath.Records.feed, MethodPath.Records.retention,
        MethodPath.Records.keepSession, MethodPath.trusted(MethodPath.Records.keepSession),
        MethodPath.Transfer.read, MethodPath.Backup.status, MethodPath.Recovery.status,
        MethodPath.Reconcile.replay, MethodPath.Records.readSnapshot,
        // A repeated open may leave an unused hold, which expires.
        MethodPath.Records.openSnapshot, MethodPath.trusted(MethodPath.Records.openSnapshot),
        MethodPath.Records.closeSnapshot, MethodPath.trusted(MethodPath.Records.closeSnapshot),
    ]
}

extension Etcdserverpb_TxnRequest {
    fileprivate var onlyReads: Bool {
        (success + failure).allSatisfy { operation in
            switch operation.request {
            case .requestRange: true
            case .requestTxn(let nested): nested.onlyReads
            case .requestPut, .requestDeleteRange, nil: false
            }
        }
    }
}
