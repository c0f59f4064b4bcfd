import Foundation
import SwiftProtobuf
import Testing
import WireProtocol

@Suite struct NestedMessagesTests {
    /// One operation, its request, two writes, a put with three terms, and two conditions: ten.
    @Test func everyMessageCounts() throws {
        var put = Spine_V1_Write()
        put.key = Data("key".utf8)
        put.put.value = Data(repeating: 0x0A, count: 400)
        put.put.terms = Array(repeating: Spine_V1_Term(), count: 3)
        put.conditions = Array(repeating: Spine_V1_Condition(), count: 2)
        var delete = Spine_V1_Write()
        delete.key = Data("other".utf8)
        var operation = Spine_V1_PipelineOperation()
        operation.number = 1 << 40
        operation.write.writes = [put, delete]
        var request = Spine_V1_PipelineRequest()
        request.operations = [operation]
        let bytes: [UInt8] = try request.serializedBytes()
        #expect(NestedMessages.pipelineRequest.areAtMost(10, in: bytes))
        #expect(!NestedMessages.pipelineRequest.areAtMost(9, in: bytes))
        let write: [UInt8] = try operation.write.serializedBytes()
        #expect(NestedMessages.writeRequest.areAtMost(8, in: write))
        #expect(!NestedMessages.writeRequest.areAtMost(7, in: write))
    }

    /// A comparison, an operation with its put, and one with a transaction that has one with its range: seven.
    @Test func transactionsCountWithThoseInThem() throws {
        var inner = Etcdserverpb_TxnRequest()
        inner.failure = [.with { $0.requestRange.key = Data("key".utf8) }]
        var txn = Etcdserverpb_TxnRequest()
        txn.compare = [.with { $0.key = Data("key".utf8) }]
        txn.success = [.with { $0.requestPut.key = Data("key".utf8) }]
        txn.failure = [.with { $0.requestTxn = inner }]
        let bytes: [UInt8] = try txn.serializedBytes()
        #expect(NestedMessages.txnRequest.areAtMost(7, in: bytes))
        #expect(!NestedMessages.txnRequest.areAtMost(6, in: bytes))
    }

    private static func empties(_ count: Int) -> [UInt8] {
        (0..<2 * count).map { $0 % 2 == 0 ? 0x0A : 0 }
    }

    @Test func emptyOnesAreTwoBytesEach() {
        let bytes = Self.empties(1_000)
        #expect(NestedMessages.pipelineRequest.areAtMost(1_000, in: bytes))
        #expect(!NestedMessages.pipelineRequest.areAtMost(999, in: bytes))
    }

    /// The decoder says what is wrong with it.
    @Test func whatCannotBeReadIsNotRefusedHere() {
        for bytes: [UInt8] in [[0x0A], [0x0A, 9, 0], [0xFF], [0x0F, 1], []] {
            #expect(NestedMessages.pipelineRequest.areAtMost(1, in: bytes))
        }
        // A group, which decoders pass over, and what follows it.
        let hidden = [0x7B, 0x7C] + Self.empties(10)
        #expect(!NestedMessages.pipelineRequest.areAtMost(9, in: hidden))
    }
}
