import Logging
import NIOCore
import NIOPosix
import RPC
import RecordModel
import RecordStore
import SnapshotArchive
import SpineClient
import SwiftProtobuf
import Testing
import WireProtocol

@testable import AdminAPI
@testable import NodeRuntime

/// What the clients of etcd do not look at; `Tests/Process/Clients/etcd_snapshot_test.py` has them restore it.
@Suite(.serialized) struct EtcdSnapshotTests {
    private static func snapshot(
        of node: Node, bytesMax: Int
    ) async throws -> [Etcdserverpb_SnapshotResponse] {
        let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
        let service = RecoveryService(
            store: NodeStore(node), logger: logger, etcdSnapshotBytesMax: bytesMax)
        let server = RPCServer(
            methods: service.methods, group: MultiThreadedEventLoopGroup.singleton, logger: logger)
        let client = server.makeLocalClient()
        var responses: [Etcdserverpb_SnapshotResponse] = []
        do {
            for try await message in client.serverStreaming(
                MethodPath.Maintenance.snapshot, ByteBuffer())
            {
                responses.append(
                    try Etcdserverpb_SnapshotResponse(
                        serializedBytes: Array(message.readableBytesView)))
            }
        } catch {
            await client.close()
            await service.drained()
            throw error
        }
        await client.close()
        await service.drained()
        await server.stop(within: .seconds(1))
        return responses
    }

    @Test func theLastMemberGivesWhatItHas() async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            let client = try cluster.client()
            for number in 0..<5 { _ = try await client.put(Array("k\(number)".utf8), [1]) }
            await client.close()
            let node = try #require(cluster.running["n1"]?.node)
            _ = try await node.reads.read(.default) { reader in reader.revision }.get()
            for name in ["n2", "n3"] { await cluster.stop(name) }
            let responses = try await Self.snapshot(of: node, bytesMax: 1 << 20)
            #expect(responses.first?.header.revision == 6)
            #expect(responses.last?.blob.count == 32)
        }
    }

    @Test func theBytesThatRemainAreThoseThatCome() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let client = try cluster.client()
            for number in 0..<40 {
                let value = [UInt8](repeating: 1, count: number == 7 ? 1_000_000 : 5_000)
                _ = try await client.put(Array("k\(number)".utf8), value)
            }
            await client.close()
            let node = try #require(cluster.running["n1"]?.node)
            let responses = try await Self.snapshot(of: node, bytesMax: 2 << 20)
            #expect(responses.first?.header.revision == 41)
            let file = responses.dropLast().flatMap { Array($0.blob) }
            var remaining = file.count
            for response in responses.dropLast() {
                remaining -= response.blob.count
                #expect(response.remainingBytes == UInt64(remaining))
            }
            #expect(responses.last?.remainingBytes == 0)
            let digest = try SHA256Digest(of: file)
            #expect(responses.last.map { Array($0.blob) } == digest.bytes)

            // One page less than it takes.
            _ = try await Self.snapshot(of: node, bytesMax: file.count)
            do {
                _ = try await Self.snapshot(of: node, bytesMax: file.count - 1)
                Issue.record("a database above the limit was sent")
            } catch let error as RPCClientError {
                #expect(error.status.code == .failedPrecondition)
                #expect(error.status.message.contains("spinectl backup create"))
            }
        }
    }
}
