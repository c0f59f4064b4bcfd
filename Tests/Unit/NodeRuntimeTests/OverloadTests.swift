import struct Foundation.Data
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import StoreAPI
import SwiftProtobuf
import Synchronization
import Testing
import Threading
import WireProtocol

@testable import EtcdAPI
@testable import NodeRuntime

/// What a node does whose backlog has reached its limit: one that the tests make, of requests that nobody sent.
@Suite(.serialized) struct OverloadTests {
    /// In an hour, so that no real answer changes the limit meanwhile.
    private static let later = monotonicNanoseconds() + 3_600_000_000_000

    private static let put = Etcdserverpb_PutRequest.with { $0.key = Data([1]) }
    private static let get = Etcdserverpb_RangeRequest.with { $0.key = Data([1]) }

    /// - Returns: nil: it was answered.
    private static func refusal(
        of request: some SwiftProtobuf.Message, _ path: String, _ client: RPCClient
    ) async throws -> RPCStatus? {
        let bytes: [UInt8] = try request.serializedBytes()
        do throws(RPCClientError) {
            _ = try await client.unary(path, ByteBuffer(bytes: bytes))
            return nil
        } catch {
            return error.status
        }
    }

    /// As operations of a pipeline come.
    private static func submitTogether(_ node: Node) async -> Result<CommandOutcome, NodeError> {
        await withCheckedContinuation { continuation in
            let completion: ProposalCompletion = { continuation.resume(returning: $0) }
            node.proposer.submit(
                together: [(.compact(through: Revision(1)), completion)], to: .default)
        }
    }

    private static let tooMany = RPCStatus(
        .resourceExhausted, "etcdserver: too many requests", cause: .overloaded)

    @Test func writesAreRefusedAndNothingElse() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let running = try #require(cluster.running["n1"])
            let node = running.node
            let client = running.server.makeLocalClient()
            // The first answer ends a period in which many waited, the next one another.
            let waiting = UInt64(2 * Backlog.harmless)
            for sequence in 0..<waiting {
                let isTaken = node.proposer.completions.insert(
                    { _ in }, sequence: sequence, bytes: 1)
                #expect(isTaken)
                if sequence == waiting - 10 {
                    _ = node.proposer.completions.take(0, appliedAt: Self.later)
                }
            }
            _ = node.proposer.completions.take(1, appliedAt: Self.later + Backlog.period)
            #expect(node.proposer.completions.backlog.limit == Backlog.harmless)

            let put = try await Self.refusal(of: Self.put, MethodPath.KV.put, client)
            #expect(put == Self.tooMany)
            let operation = await Self.submitTogether(node)
            #expect(operation == .failure(.overloaded))
            let get = try await Self.refusal(of: Self.get, MethodPath.KV.range, client)
            #expect(get == nil)
            let lease = Etcdserverpb_LeaseGrantRequest.with { $0.ttl = 60 }
            let grant = try await Self.refusal(of: lease, MethodPath.Lease.grant, client)
            #expect(grant == nil)

            for sequence in 2..<waiting { _ = node.proposer.completions.take(sequence) }
            let again = try await Self.refusal(of: Self.put, MethodPath.KV.put, client)
            #expect(again == nil)
            await client.close()
        }
    }

    @Test func readsOfClientsAreRefusedAndNothingElse() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let running = try #require(cluster.running["n1"])
            let node = running.node
            let client = running.server.makeLocalClient()
            let waiting = 2 * Backlog.harmless
            node.reads.waitingReads.withLock { reads in
                for _ in 0..<waiting { reads.add() }
                reads.remove(answeredAt: Self.later)
                for _ in 0..<10 { reads.add() }
                reads.remove(answeredAt: Self.later + Backlog.period)
            }
            #expect(!node.reads.takesReads)

            let get = try await Self.refusal(of: Self.get, MethodPath.KV.range, client)
            #expect(get == Self.tooMany)
            let reading = Etcdserverpb_TxnRequest.with {
                $0.success = [.with { $0.requestRange = Self.get }]
            }
            let txn = try await Self.refusal(of: reading, MethodPath.KV.txn, client)
            #expect(txn == Self.tooMany)
            let put = try await Self.refusal(of: Self.put, MethodPath.KV.put, client)
            #expect(put == nil)
            // As probes and members read.
            let own = await node.reads.read(.default) { reader in reader.revision }
            #expect(own == .success(Revision(2)))

            node.reads.waitingReads.withLock { reads in
                for _ in 0..<waiting + 8 { reads.remove(answeredAt: nil) }
            }
            let again = try await Self.refusal(of: Self.get, MethodPath.KV.range, client)
            #expect(again == nil)
            await client.close()
        }
    }

    @Test func metricsTellOfEveryQueueAndItsLimit() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let running = try #require(cluster.running["n1"])
            running.node.clientsAreServed(by: [running.server])
            for sequence in 0..<7 {
                let isTaken = running.node.proposer.completions.insert(
                    { _ in }, sequence: UInt64(sequence), bytes: 1)
                #expect(isTaken)
            }
            let handler = HTTPStatusService(store: NodeStore(running.node)).handler
            let response: HTTP1Response = await withCheckedContinuation { continuation in
                handler(HTTP1Request(method: "GET", path: "/metrics")) {
                    continuation.resume(returning: $0)
                }
            }
            let lines = String(buffer: response.body).split(separator: "\n")
            func value(_ metric: String, of queue: String) -> Int? {
                let start = "\(metric){queue=\"\(queue)\"} "
                let line = lines.first { $0.hasPrefix(start) }
                return line.flatMap { Int($0.dropFirst(start.count)) }
            }
            for queue in [
                "proposals", "proposal_bytes", "reads", "raft", "log", "apply", "apply_entries",
                "read_batches", "trials", "scans", "feeds", "fetch", "leases", "snapshots_out",
                "snapshots_in", "digests", "removal", "peer_bytes", "watch", "watch_reads",
                "watch_event_bytes", "answer_bytes", "answer_bytes_all",
            ] {
                guard let length = value("spine_queue_length", of: queue),
                    let limit = value("spine_queue_limit", of: queue)
                else {
                    Issue.record("nothing is said of \(queue)")
                    continue
                }
                #expect(length >= 0 && length <= limit, "\(queue)")
            }
            let proposals = value("spine_queue_length", of: "proposals") ?? 0
            #expect(proposals >= 7)
        }
    }
}
