import NIOCore
import RecordModel
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// What a message may be to be decoded: that takes many times its bytes, on an event loop that carries the
/// members' heartbeats, too.
package struct MessageLimits: Sendable {
    var bytesMax: Int
    /// Where other messages are in it; nil: they are not counted.
    var nested: NestedMessages?
    package var nestedMax = RequestLimits.nestedMessages
    /// Of one that holds more of them.
    package var refusal = EtcdError.tooMuchNested

    /// - Parameter failure: of bytes that are not the message; it is given what they should have been.
    package func decode<Message: SwiftProtobuf.Message>(
        _ message: ByteBuffer, failure: (String) -> EtcdError = EtcdError.undecodable
    ) throws(EtcdError) -> Message {
        guard message.readableBytes <= bytesMax else { throw .requestTooLarge }
        let bytes = Array(buffer: message)
        if nested?.areAtMost(nestedMax, in: bytes) == false { throw refusal }
        do {
            return try Message(serializedBytes: bytes)
        } catch {
            throw failure("not a \(Message.protoMessageName)")
        }
    }
}

extension MessageLimits {
    /// What etcd's server leaves for all that is not keys and values (`grpcOverheadBytes`).
    private static let overheadBytes = 512 << 10

    /// Those that etcd's server gives gRPC.
    package static func etcd(_ configuration: StoreLimits) -> MessageLimits {
        MessageLimits(bytesMax: configuration.requestBytesMax + overheadBytes)
    }

    /// Of a transaction: room for as many operations as it may have, each with its request.
    package static func txn(_ configuration: StoreLimits) -> MessageLimits {
        var limits = etcd(configuration)
        limits.nested = .txnRequest
        limits.nestedMax = 2 * TxnRequest.nestedOperationsFactor * configuration.txnOperationsMax
        limits.refusal = .tooManyOperations
        return limits
    }

    /// A request of reflection has only a host and a name.
    package static let reflection = MessageLimits(bytesMax: 4 << 10)

    /// Of requests that may be as large as a command.
    package static func command(_ nested: NestedMessages? = nil) -> MessageLimits {
        MessageLimits(bytesMax: RequestLimits.requestBytes, nested: nested)
    }
}
