import Primitives
import NIOCore
import SwiftProtobuf
import Testing
import WireProtocol

@testable import RPC
@testable import Routing

@Suite struct ForwardingRuleTests {
    struct Row: Sendable {
        let error: RPCClientError
        let cause: ErrorCause?
        /// For a relayed write, a relayed read, a shard's write, a shard's read, a watch, a feed and a transfer.
        let steps: [Failover.Step]

        init(
            _ code: RPCStatusCode, _ message: String, wasSent: Bool = true,
            _ cause: ErrorCause?, _ steps: [Failover.Step]
        ) {
            error = RPCClientError(
                status: RPCStatus(
                    code, message, cause: ErrorCause(received: nil, message: message)),
                wasSent: wasSent)
            (self.cause, self.steps) = (cause, steps)
        }
    }

    /// The texts are spelled out because released members send them.
    static let rows: [Row] = {
        let (next, wait, stop): (Failover.Step, Failover.Step, Failover.Step) = (
            .nextMember, .waitAndRetry, .giveUp
        )
        return [
            Row(
                .unavailable, "connection refused", wasSent: false, nil,
                [next, next, next, next, next, wait, next]),
            Row(
                .unavailable, "the server does not answer", wasSent: false, .connectionLost,
                [next, next, next, next, next, wait, next]),
            Row(
                .unavailable, "the server does not answer", .connectionLost,
                [stop, next, stop, next, next, wait, next]),
            Row(
                .unavailable, "the connection was lost", .connectionLost,
                [stop, next, stop, next, next, wait, next]),
            Row(
                .unavailable, "spine: not applied: this member serves no replica of the keyspace",
                .noReplica, [next, next, next, next, next, wait, next]),
            Row(
                .unavailable,
                "spine: this member's copy of the keyspace is damaged, or differs from the others', "
                    + "and is not read: ask another member",
                .untrustedReplica, [next, next, next, next, next, wait, next]),
            Row(
                .unavailable,
                "spine: not applied: the keyspace is closed here, as the source or the target of a "
                    + "mirror; see spinectl mirror status",
                .closed, [stop, stop, wait, wait, next, wait, next]),
            Row(
                .unavailable, "etcdserver: no leader", .noLeader,
                [stop, stop, stop, stop, next, stop, next]),
            Row(
                .unavailable, "etcdserver: request timed out", .timedOut,
                [stop, stop, stop, stop, next, wait, next]),
            Row(
                .resourceExhausted, "etcdserver: mvcc: database space exceeded", .noSpace,
                [stop, stop, stop, stop, stop, stop, stop]),
            Row(
                .resourceExhausted, "etcdserver: too many requests", .overloaded,
                [stop, stop, stop, stop, stop, stop, next]),
            Row(
                .failedPrecondition, "etcdserver: lease already exists", .leaseExists,
                [stop, stop, stop, stop, stop, stop, stop]),
            Row(
                .invalidArgument, "etcdserver: key is not provided", nil,
                [stop, stop, stop, stop, stop, stop, stop]),
            Row(
                .outOfRange, "etcdserver: mvcc: required revision has been compacted", nil,
                [stop, stop, stop, stop, stop, stop, stop]),
            Row(.deadlineExceeded, "", nil, [stop, stop, stop, stop, stop, stop, next]),
            Row(
                .deadlineExceeded, "", wasSent: false, nil,
                [next, next, next, next, next, stop, next]),
        ]
    }()

    private let lost = MemberFailure(RPCClientError(status: .serverSilent, wasSent: true))

    @Test(arguments: rows)
    func eachPolicyDecidesByTheTypedFailure(row: Row) {
        let (put, range) = (MethodPath.KV.put, MethodPath.KV.range)
        let policies: [FailoverPolicy] = [
            .relay(path: put, request: ByteBuffer()), .relay(path: range, request: ByteBuffer()),
            .shard(path: put, request: ByteBuffer()), .shard(path: range, request: ByteBuffer()),
            .watch, .feed, .transfer,
        ]
        let failure = MemberFailure(row.error)
        #expect(failure.cause == row.cause)
        #expect(policies.map { $0.step(after: failure) } == row.steps)
    }

    @Test(arguments: [
        MethodPath.KV.put, MethodPath.KV.deleteRange, MethodPath.KV.txn, MethodPath.Records.write,
        MethodPath.Records.pipeline, MethodPath.Records.openSession, MethodPath.Lease.grant,
        MethodPath.Lock.lock,
    ])
    func aWriteGoesElsewhereOnlyIfItWasNotSent(path: String) {
        let policy = FailoverPolicy.relay(path: path, request: nil)
        let unsent = MemberFailure(RPCClientError(status: .serverSilent, wasSent: false))
        #expect(policy.step(after: lost) == .giveUp)
        #expect(policy.step(after: unsent) == .nextMember)
    }

    @Test func aTransactionIsRepeatedOnlyIfItOnlyReads() throws {
        func step(_ request: ByteBuffer) -> Failover.Step {
            FailoverPolicy.relay(path: MethodPath.KV.txn, request: request).step(after: lost)
        }
        var txn = Etcdserverpb_TxnRequest.with {
            $0.success = [.with { $0.requestRange = .init() }]
        }
        #expect(step(try txn.buffer()) == .nextMember)
        txn.failure = [.with { $0.requestTxn.success = [.with { $0.requestPut = .init() }] }]
        #expect(step(try txn.buffer()) == .giveUp)
        #expect(step(ByteBuffer(bytes: [0xff])) == .giveUp)
    }

    private struct Refusal: Error {
        let member: Int
        let step: Failover.Step
    }

    /// Each member fails and leads to its step, or serves the call if it has none.
    @Test(
        arguments: [
            ([], 0, "unserved []"),
            ([nil, nil], 1, "served by 0"),
            ([.nextMember, nil, nil], 2, "served by 1"),
            ([.nextMember, .nextMember], 2, "unserved [0, 1]"),
            ([.nextMember, .waitAndRetry, nil], 2, "unserved [0, 1]"),
            ([.nextMember, .giveUp, nil], 2, "failed at 1"),
        ] as [([Failover.Step?], Int, String)])
    func theLoopGoesOnOnlyIfTheDecisionAllowsIt(
        members: [Failover.Step?], attempts: Int, expected: String
    ) async {
        var tried: [Int] = []
        let outcome = await Failover.run(over: members.indices) { member throws(Refusal) in
            tried.append(member)
            if let step = members[member] { throw Refusal(member: member, step: step) }
            return member
        } decide: {
            $0.step
        }
        let result =
            switch outcome {
            case .served(let member): "served by \(member)"
            case .failed(let refusal): "failed at \(refusal.member)"
            case .unserved(let refusals): "unserved \(refusals.map(\.member))"
            }
        #expect(result == expected)
        #expect(tried == Array(0..<attempts))
    }

    @Test func aWatchContinuesAfterItsLastWholeRevision() {
        var progress = WatchProgress(.init(), id: 7, header: .init())
        func events(_ revision: Int64, isFragment: Bool) -> Etcdserverpb_WatchResponse {
            .with {
                ($0.events, $0.fragment) = ([.with { $0.kv.modRevision = revision }], isFragment)
            }
        }
        let created = Etcdserverpb_WatchResponse.with {
            ($0.created, $0.header.revision) = (true, 10)
        }
        #expect(!progress.canWait && progress.cancellation(reason: "x").watchID == -1)
        let first = progress.received(created)
        #expect(first?.watchID == 7 && progress.request.startRevision == 11)
        _ = progress.received(events(12, isFragment: true))
        #expect(!progress.canResume)
        _ = progress.received(events(12, isFragment: false))
        // The next replica is behind, and its confirmation is not the client's business.
        let second = progress.received(created)
        #expect(second == nil && progress.canResume && progress.request.startRevision == 13)
        #expect(progress.cancellation(reason: "x").watchID == 7)
    }
}
