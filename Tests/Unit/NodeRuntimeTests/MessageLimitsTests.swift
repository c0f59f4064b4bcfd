import Logging
import NIOCore
import NIOPosix
import RPC
import Testing
import WireProtocol

@testable import EtcdAPI
@testable import NodeRuntime
@testable import Routing

/// Requests that would take many times their bytes once decoded, on threads that others wait for.
@Suite(.serialized) struct MessageLimitsTests {
    /// - Returns: nil: there was an answer.
    private static func refusal(
        of message: ByteBuffer, _ path: String, _ client: RPCClient
    ) async -> RPCStatus? {
        var answers = client.serverStreaming(path, message).makeAsyncIterator()
        do throws(RPCClientError) {
            _ = try await answers.next()
            return nil
        } catch {
            return error.status
        }
    }

    /// An empty message, as often as asked.
    private static func empties(_ count: Int) -> [UInt8] {
        (0..<2 * count).map { $0 % 2 == 0 ? 0x0A : 0 }
    }

    /// Of each kind of method that decodes for itself. The bytes are no message: who looks into them says so.
    @Test func whatEtcdsTransportRefusesIsNotDecoded() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let node = try #require(cluster.running["n1"]?.node)
            let local = LocalClient(limits: node.configuration.storeLimits)
            let methods = EtcdService(store: NodeStore(node)).methods
                .merging(LockService(client: local).methods) { first, _ in first }
                .merging(ElectionService(client: local).methods) { first, _ in first }
            let server = RPCServer(
                methods: methods, group: MultiThreadedEventLoopGroup.singleton,
                logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
            let client = server.makeLocalClient()
            let bytesMax = 2 << 20
            for path in [
                MethodPath.KV.put, MethodPath.KV.txn, MethodPath.Watch.watch,
                MethodPath.Lease.keepAlive, MethodPath.Lock.lock, MethodPath.Election.observe,
            ] {
                let tooLarge = ByteBuffer(repeating: 0, count: bytesMax + 1)
                let refusal = await Self.refusal(of: tooLarge, path, client)
                #expect(refusal == RPCStatus(EtcdError.requestTooLarge), "\(path)")
            }
            let largest = ByteBuffer(repeating: 0, count: bytesMax)
            let refusal = await Self.refusal(of: largest, MethodPath.KV.put, client)
            #expect(refusal?.code == .internalError)
            await client.close()
            await server.stop(within: .seconds(1))
        }
    }

    /// The end of the message is missing, which a decoder would find after all the others.
    @Test func aTransactionWithTooManyMessagesIsNotDecoded() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let server = try #require(cluster.running["n1"]?.server)
            let client = server.makeLocalClient()
            let txn = ByteBuffer(bytes: Self.empties(5_000) + [0x0A, 9])
            let refusal = await Self.refusal(of: txn, MethodPath.KV.txn, client)
            #expect(refusal == RPCStatus(EtcdError.tooManyOperations))
            await client.close()
        }
    }

    /// The same in JSON.
    @Test func aTransactionWithTooManyObjectsIsNotRead() async throws {
        let configuration = try TestCluster(nodes: 1).configuration("n1")
        let gateway = JSONGateway(client: LocalClient(limits: configuration.storeLimits))
        let text = "{\"compare\":[" + String(repeating: "{},", count: 5_000)
        let request = HTTP1Request(
            method: "POST", path: "/v3/kv/txn", body: ByteBuffer(string: text))
        let response: HTTP1Response = await withCheckedContinuation { continuation in
            let isTaken = gateway.answer(request) { continuation.resume(returning: $0) }
            #expect(isTaken)
        }
        #expect(response.status == 400)
        #expect(String(buffer: response.body).contains(EtcdError.tooManyOperations.message))
    }
}
