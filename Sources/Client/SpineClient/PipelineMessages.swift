import Primitives
import NIOCore
import RPC
import SwiftProtobuf
import WireProtocol

/// The messages of `spine.v1.Records/Pipeline` around those of single calls, which go in and come out as
/// they are: whoever asks has encoded them, and decodes them, on a thread of its own.
enum PipelineMessages {
    /// What goes through a pipeline. The value is the field of both `PipelineOperation` and
    /// `PipelineResult`.
    enum Kind: UInt64, Sendable {
        case get = 2
        case write = 3

        init?(path: String) {
            switch path {
            case MethodPath.Records.get: self = .get
            case MethodPath.Records.write: self = .write
            default: return nil
            }
        }
    }

    private static let errorField: UInt64 = 4
    private static let bytesType: UInt64 = 2

    /// One of `PipelineRequest.operations`, with its key.
    static func append(
        _ kind: Kind, _ number: UInt64, _ message: ByteBuffer, to request: inout ByteBuffer
    ) {
        let head = 1 + varintBytes(number) + 1 + varintBytes(UInt64(message.readableBytes))
        request.writeVarint(1 << 3 | bytesType)
        request.writeVarint(UInt64(head + message.readableBytes))
        request.writeVarint(1 << 3)
        request.writeVarint(number)
        request.writeVarint(kind.rawValue << 3 | bytesType)
        request.writeVarint(UInt64(message.readableBytes))
        request.writeImmutableBuffer(message)
    }

    struct Answer {
        var number: UInt64 = 0
        /// Nil: of a kind that is not known here.
        var result: Result<(kind: Kind, message: ByteBuffer), RPCStatus>?
    }

    /// The results of a `PipelineResponse`; nil when it is none.
    static func answers(_ message: ByteBuffer) -> [Answer]? {
        var message = message
        var answers: [Answer] = []
        while message.readableBytes > 0 {
            guard let field = message.readField() else { return nil }
            guard case (1, .bytes(var result)) = field else { continue }
            var answer = Answer()
            while result.readableBytes > 0 {
                guard let field = result.readField() else { return nil }
                switch field {
                case (1, .number(let number)): answer.number = number
                case (Kind.get.rawValue, .bytes(let bytes)): answer.result = .success((.get, bytes))
                case (Kind.write.rawValue, .bytes(let bytes)):
                    answer.result = .success((.write, bytes))
                case (errorField, .bytes(let bytes)): answer.result = .failure(status(bytes))
                default: break
                }
            }
            answers.append(answer)
        }
        return answers
    }

    private static func status(_ bytes: ByteBuffer) -> RPCStatus {
        guard
            let error = try? Spine_V1_OperationError(
                serializedBytes: Array(bytes.readableBytesView)),
            let code = RPCStatusCode(rawValue: Int(error.code)), code != .ok
        else { return RPCStatus(.unknown, "the server returned an unknown error code") }
        return RPCStatus(
            code, error.message, detail: error.detail.isEmpty ? nil : error.detail,
            cause: ErrorCause(received: error.cause, message: error.message))
    }

    private static func varintBytes(_ value: UInt64) -> Int {
        max(1, (UInt64.bitWidth - value.leadingZeroBitCount + 6) / 7)
    }
}

/// Protocol Buffers' encoding (protobuf.dev, "Encoding").
extension ByteBuffer {
    fileprivate enum FieldValue {
        case number(UInt64)
        case bytes(ByteBuffer)
        /// Of a type that none of these messages has.
        case other
    }

    fileprivate mutating func writeVarint(_ value: UInt64) {
        var rest = value
        while rest > 0x7F {
            writeInteger(UInt8(truncatingIfNeeded: rest) | 0x80)
            rest >>= 7
        }
        writeInteger(UInt8(rest))
    }

    private mutating func readVarint() -> UInt64? {
        var value: UInt64 = 0
        for shift in stride(from: UInt64(0), to: 64, by: 7) {
            guard let byte = readInteger(as: UInt8.self) else { return nil }
            value |= UInt64(byte & 0x7F) << shift
            if byte & 0x80 == 0 { return value }
        }
        return nil
    }

    fileprivate mutating func readField() -> (UInt64, FieldValue)? {
        guard let key = readVarint() else { return nil }
        switch key & 7 {
        case 0:
            guard let number = readVarint() else { return nil }
            return (key >> 3, .number(number))
        case 1:
            guard readSlice(length: 8) != nil else { return nil }
            return (key >> 3, .other)
        case 2:
            guard let count = readVarint(), let length = Int(exactly: count),
                let bytes = readSlice(length: length)
            else { return nil }
            return (key >> 3, .bytes(bytes))
        case 5:
            guard readSlice(length: 4) != nil else { return nil }
            return (key >> 3, .other)
        default: return nil
        }
    }
}
