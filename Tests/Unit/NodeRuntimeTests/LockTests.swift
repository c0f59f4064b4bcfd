import Coordination
import Logging
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import StoreAPI
import Testing
import Transactions
import WireProtocol

@testable import AdminAPI
@testable import NodeRuntime
@testable import Routing

/// A member with two shards. The test is the coordinator: it prepares in shard 2, and shard 1 decides.
@Suite(.serialized, .timeLimit(.minutes(2))) struct LockTests {
    private struct Member: Sendable {
        let store: NodeStore
        var map: ShardMap

        init(_ cluster: TestCluster) async throws {
            _ = try await cluster.leader()
            store = NodeStore(try #require(cluster.running["n1"]?.node))
            map = try ShardMap(
                keyspace: try #require(KeyspaceID(name: "bank")), incarnation: 7, replicas: 1,
                partition: .wholeKey, splitBytes: 0
            ).presplit(at: [[2]])
            try #require(await store.awaitLevel(cluster.levelMax, context))
            try await store.change(.createSharded(map, allowsFewer: true), context).get()
            try await until { [store, map] in
                map.groups.allSatisfy { store.location(of: $0) == .here }
            }
        }

        var context: RequestContext {
            RequestContext(
                HTTPRequestOrigin(peer: nil, requestID: nil), keyspace: map.keyspace.shard(2))
        }

        func send(_ command: TransactionCommand, to group: UInt32 = 2) async -> TransactionResponse
        {
            await KeyspaceGroups(map, store: store, connections: { _ in nil })
                .send(GroupCall(group, .apply(command)))
        }

        func put(_ key: UInt8, _ value: UInt8) -> TransactionPart {
            .batch(
                RecordBatch([
                    RecordWrite(
                        key: [key], change: .put(value: [value], contentType: [], terms: []))
                ]))
        }

        func prepare(_ key: UInt8, _ value: UInt8, decider: UInt32 = 1) async throws -> (
            id: TransactionID, time: UInt64
        ) {
            let id = TransactionID.random(at: 1)
            let vote = await send(
                .prepare(id, put(key, value), decider: decider, patience: 2_000, after: 0))
            guard case .prepared(_, let time, _, _) = vote else {
                throw ConfigurationError("\(vote)")
            }
            return (id, time)
        }

        func finish(_ prepared: (id: TransactionID, time: UInt64)) async {
            _ = await send(
                .finish(prepared.id, TransactionCommit(time: prepared.time + 1, versions: 2)))
        }

        func values(_ range: KeyRange = .everything, at moment: UInt64? = nil) async -> Result<
            Bytes, NodeError
        > {
            var context = context
            (context.moment, context.readsOneKey) = (moment, range.end == .single)
            return await withCheckedContinuation { done in
                store.scan(
                    mode: .linearizable, context,
                    { reader throws(RecordReadFailure) -> Bytes in
                        try reader.range(RangeRequest(range: range)).records.flatMap(\.value)
                    }, completion: { done.resume(returning: $0) })
            }
        }

        func until(_ holds: () -> Bool) async throws {
            while !holds() { try await Task.sleep(for: .milliseconds(5)) }
        }

        func waits(_ count: Int) async throws {
            try await until { store.node.locks.waits.value >= count }
        }
    }

    @Test func aReplacedShardSendsLaterPagesToItsSuccessors() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let member = try await Member(cluster)
            func failure(reaching revision: Int64) async -> NodeError? {
                await withCheckedContinuation { done in
                    member.store.read(.reaching(Revision(revision)), member.context) {
                        if case .failure(let error) = $0 { return done.resume(returning: error) }
                        done.resume(returning: nil)
                    }
                }
            }
            let prepared = try await member.prepare(2, 10)
            await member.finish(prepared)
            #expect(await failure(reaching: 3) == nil)
            let fence = TransferCommand(id: "t", sequence: 0, .fence)
            _ = try await member.store.submit(.transfer(fence), member.context).get().result.get()
            #expect(await failure(reaching: 2) == nil)
            #expect(await failure(reaching: 3) == .refused(.closed))
            #expect(await member.values(at: prepared.time * 2) == .failure(.refused(.closed)))
        }
    }

    @Test func requestsWaitForLocksAndDoNotStarve() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let member = try await Member(cluster)
            let first = try await member.prepare(2, 10)
            #expect(await member.values(.key([3])) == .success([]))
            async let all = member.values()
            async let one = member.values(.key([2]))
            try await member.waits(2)
            // Some key of the range is locked at every instant.
            let second = try await member.prepare(3, 20)
            await member.finish(first)
            try await member.waits(3)
            let third = try await member.prepare(4, 30)
            await member.finish(second)
            #expect(await one == .success([10]))
            #expect(await all == .success([10, 20]))

            async let write = member.store.submit(member.put(4, 40).body, member.context)
            try await member.waits(4)
            await member.finish(third)
            _ = try await write.get().result.get()
            #expect(await member.values() == .success([10, 20, 40]))
            #expect(await member.values(at: third.time + 1) == .success([10, 20, 30]))
            let future = await member.values(at: third.time * 2)
            #expect(future == .failure(.refused(.futureRevision(current: Revision(5)))))

            var deleted = member
            deleted.map.incarnation = 6
            #expect(await deleted.send(.close(through: 1)) == .unserved)
        }
    }

    @Test func theLeaderEndsAbandonedTransactionsAndReportsTheOthers() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let member = try await Member(cluster)
            let node = member.store.node
            let stuck = try await member.prepare(2, 10, decider: 9)
            _ = try await member.prepare(3, 20)
            let (id, time) = try await member.prepare(4, 30)
            let votes = TransactionCommand.Votes(groups: [2], times: time...time, versions: 1)
            _ = await member.send(.decide(id, member.put(1, 30), votes, nil), to: 1)
            let settler = TransactionSettler(
                store: member.store, connections: { _ in nil }, unsettled: { node.unsettledGroups },
                logger: node.context.logger)
            settler.round(at: .zero)
            settler.round(at: .seconds(3))
            #expect(await member.values(KeyRange(key: [3], rangeEnd: [9])) == .success([30]))
            #expect(!settler.metrics().contains("decider="))
            settler.round(at: .seconds(30))
            try await member.until { node.unsettledGroups.count == 1 }
            #expect(settler.metrics().contains(#"{keyspace="bank.2",decider="bank.9"} 30"#))

            let waits = node.locks.waits.value
            async let read = member.values()
            try await member.waits(waits + 1)
            node.endWatches()
            #expect(await read == .failure(.refused(.locked(by: stuck.id))))
        }
    }

    /// Only a minority of shard 1 responds.
    private struct Survivors: GroupTransport {
        let groups: KeyspaceGroups
        var isSearchable = true

        func send(_ call: GroupCall) async -> TransactionResponse {
            if case .read(.commits) = call.request, !isSearchable { return .unserved }
            return call.group == 1 && !call.request.isLocal
                ? .unserved : await groups.send(call)
        }
    }

    @Test func aDoubtIsSettledOnlyAsTheGroupsAllow() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let member = try await Member(cluster)
            let (open, decided) = (try await member.prepare(2, 10), try await member.prepare(3, 20))
            let votes = TransactionCommand.Votes(
                groups: [2], times: decided.time...decided.time, versions: 1)
            _ = await member.send(.decide(decided.id, member.put(1, 20), votes, nil), to: 1)
            let all = KeyspaceGroups(member.map, store: member.store, connections: { _ in nil })
            func settle(
                _ id: TransactionID, _ action: Spine_V1_SettleDoubtRequest.Action,
                _ groups: any GroupTransport, hasMajority: Bool = false
            ) async -> String {
                let doubts = KeyspaceDoubts(map: member.map, groups: groups, now: 0) { _ in
                    hasMajority
                }
                do throws(EtcdError) { _ = try await doubts.settle("\(id)", action) } catch {
                    return error.message
                }
                return "settled"
            }
            let (lost, blind) = (
                Survivors(groups: all), Survivors(groups: all, isSearchable: false)
            )
            #expect(await settle(open.id, .abortUnverified, all).contains("can still decide"))
            #expect(
                await settle(open.id, .abort, lost, hasMajority: true).contains("can still decide"))
            #expect(await settle(open.id, .commit, lost).contains("can only be aborted"))
            #expect(
                await settle(open.id, .abort, blind).contains("may have been applied in bank.2"))
            #expect(await settle(open.id, .unspecified, lost).contains("no known action"))
            #expect(await settle(decided.id, .abortUnverified, blind).contains("has committed"))
            #expect(member.store.node.unsettledGroups[member.context.keyspace]?.prepared.count == 2)
            #expect(await settle(open.id, .abortUnverified, blind) == "settled")
            #expect(await settle(decided.id, .commit, lost) == "settled")
            #expect(await member.values() == .success([20]))
        }
    }

    @Test func aDecideGoesToASecondMemberOnlyIfTheFirstDidNotTakeIt() async throws {
        typealias Attempt = Result<TransactionResponse, RPCClientError>
        func failure(_ error: EtcdError, wasSent: Bool = true) -> Attempt {
            .failure(RPCClientError(status: RPCStatus(error), wasSent: wasSent))
        }
        func send(_ command: TransactionCommand, _ attempts: [Attempt]) async -> TransactionResponse
        {
            await KeyspaceGroups.firstResponse(to: .apply(command), from: attempts) {
                attempt throws(RPCClientError) in ByteBuffer(bytes: try attempt.get().encoded)
            }
        }
        let decide = TransactionCommand.decide(
            .random(at: 1), .batch(RecordBatch([])), .init(groups: [2], times: 1...1, versions: 1),
            nil)
        let harmless: [Attempt] = [
            failure(KeyspaceRouter.notHere), failure(.timedOut, wasSent: false), failure(.noLeader),
            failure(.tooManyRequests), .success(.unserved),
        ]
        #expect(await send(decide, harmless) == .unserved)
        #expect(await send(decide, harmless + [.success(.done)]) == .done)
        for lost in [failure(.timedOut), .success(.unknown)] {
            #expect(await send(decide, [lost, .success(.done)]) == .unknown)
            #expect(await send(.forget([]), [lost, .success(.done)]) == .done)
            #expect(await send(.forget([]), [lost] + harmless) == .unknown)
        }
        let bodies: [TransactionRequest] = [
            .apply(decide), .read(.cut(time: 9)), .read(.changes(.everything, after: 9)),
            .read(.decision(.random(at: 1))),
            .apply(.lock(.random(at: 1), Footprint(KeyRange.key([1])), group: 2, patience: 500)),
        ]
        for body in bodies {
            let request = GroupRequest(
                body, incarnation: 7, actor: Authorship(author: "Zoë", .revert).stored)
            let bytes = request.encoded
            #expect(try GroupRequest(decoding: bytes) == request)
            #expect(
                bytes.indices.allSatisfy {
                    (try? GroupRequest(decoding: Bytes(bytes[..<$0]))) == nil
                })
        }
    }
}
