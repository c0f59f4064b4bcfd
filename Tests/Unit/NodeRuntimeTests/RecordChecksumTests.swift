import Foundation
import NIOCore
import RPC
import RecordModel
import SpineClient
import SwiftProtobuf
import Testing
import WireProtocol

/// The checksum of a record from its writer through a real node to a reader, by the protocol itself.
@Suite(.serialized) struct RecordChecksumTests {
    private func ask<Response: SwiftProtobuf.Message>(
        _ client: RPCClient, _ path: String, _ request: some SwiftProtobuf.Message
    ) async throws -> Response {
        let bytes: [UInt8] = try request.serializedBytes()
        let answer = try await client.unary(path, ByteBuffer(bytes: bytes), timeout: .seconds(60))
        return try Response(serializedBytes: Array(answer.readableBytesView))
    }

    private func request(_ value: String, checksum: UInt32) -> Spine_V1_WriteRequest {
        var write = Spine_V1_Write()
        write.key = Data("p1".utf8)
        write.put.value = Data(value.utf8)
        write.put.checksum = checksum
        var request = Spine_V1_WriteRequest()
        request.writes = [write]
        return request
    }

    @Test func whatWasChangedIsNotWrittenAndWhatWasNotIsToldAsItWas() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let client = try cluster.client()
            // There is a leader then.
            let before = try await client.put(Array("other".utf8), [1]).revision
            let server = try #require(cluster.running["n1"]).server
            let direct = server.makeLocalClient()
            let checksum = RecordChecksum.of(
                key: "p1".utf8, value: "hello".utf8, contentType: "".utf8, terms: [])

            do {
                let _: Spine_V1_WriteResponse = try await ask(
                    direct, MethodPath.Records.write, request("hallo", checksum: checksum))
                Issue.record("a put was written that is not what its checksum says")
            } catch let error as RPCClientError {
                #expect(error.status.code == .dataLoss)
                #expect(error.status.message.hasPrefix("spine: not applied: write 0"))
            }
            let now = try await client.get(.all)
            #expect(now.count == 1 && now.revision == before)

            let _: Spine_V1_WriteResponse = try await ask(
                direct, MethodPath.Records.write, request("hello", checksum: checksum))
            var get = Spine_V1_GetRequest()
            get.key = Data("p1".utf8)
            let found: Spine_V1_GetResponse = try await ask(direct, MethodPath.Records.get, get)
            #expect(found.record.hasChecksum && found.record.checksum == checksum)

            // With what was there before it is etcd's call, which has none to give.
            let replaced = try await client.put(
                Array("p1".utf8), [2], returningPrevious: true)
            #expect(replaced.previous?.value == Array("hello".utf8))
            let plain: Spine_V1_GetResponse = try await ask(direct, MethodPath.Records.get, get)
            #expect(plain.record.version == 2 && !plain.record.hasChecksum)
            await direct.close()
            await client.close()
        }
    }
}
